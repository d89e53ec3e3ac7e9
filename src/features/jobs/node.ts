import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import { json, readingRoute } from '../../api/index.ts';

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
