import type { OwnNode } from '../../../agent/swarm/swarm-view.js';
import { json, type Route } from '../../../api/index.js';

/** The route of `shoal service run`. */
export function jobRoutes(node: OwnNode): Route[] {
  return [
    {
      method: 'POST',
      path: '/shoal/v1/services/:id/run',
      readsSwarm: true,
      handle: async (call) => json({ iteration: await node.manager.runJob(call.param('id')) }, 201),
    },
  ];
}
