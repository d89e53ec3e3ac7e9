import { json, type Route } from '../../api/index.js';
import { SwarmError } from '../../base/swarm-error.js';
import type { SwarmNode } from '../swarm/swarm-node.js';

/** The routes from which `shoal top` and `shoal report` learn about one node. */
export function inspectRoutes(node: SwarmNode): Route[] {
  return [
    {
      method: 'GET',
      path: '/shoal/v1/usage',
      peers: 'managers',
      handle: async () => {
        const { tasks } = node.requireActive();
        if (tasks !== undefined) return json(await tasks.usage.sample());
        throw new SwarmError({ code: 'SWARM_INACTIVE' }, 'this node is starting: try again');
      },
    },
  ];
}
