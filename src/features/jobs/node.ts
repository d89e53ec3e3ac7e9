import type { NodeFeature } from '../../agent/swarm/node-feature.js';
import { json } from '../../api/index.js';

/** Serves the route of `shoal service run`. */
export const jobsOnNode: NodeFeature = {
  open: ({ node }) => ({
    routes: [
      {
        method: 'POST',
        path: '/shoal/v1/services/:id/run',
        readsSwarm: true,
        handle: async (call) =>
          json({ iteration: await node.manager.runJob(call.param('id')) }, 201),
      },
    ],
  }),
};
