import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import { json, readingRoute } from '../../api/index.ts';

export const exposureOnNode: NodeFeature = {
  open: ({ node }) => ({
    routes: [
      readingRoute('GET', '/shoal/v1/exposure/:node', async (call) => {
        const { reportExposure } = await import('./report.ts');
        return json(reportExposure(node.manager, call.param('node')));
      }),
    ],
    join: (swarm) => ({
      async facts() {
        const { listExposedRemovals } = await import('./report.ts');
        return { exposedRemovals: swarm.manager && listExposedRemovals(swarm.manager) };
      },
    }),
  }),
};
