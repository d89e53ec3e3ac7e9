import type { NodeFeature } from '../../agent/swarm/node-feature.js';
import { json, readingRoute } from '../../api/index.js';

/** Serves the route of `shoal service run`. */
export const jobsOnNode: NodeFeature = {
  open: ({ node }) => ({
    routes: [
      readingRoute('POST', '/shoal/v1/services/:id/run', async (call) =>
        json({ iteration: await node.manager.runJob(call.param('id')) }, 201),
      ),
    ],
  }),
};
