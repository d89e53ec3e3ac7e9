import type { OwnNode } from '../../../agent/swarm/swarm-view.js';
import { json, type Route, type SwarmNodes } from '../../../api/index.js';
import { NODE_FLOWS_PATH, SWARM_FLOWS_PATH } from '../index.js';

const load = () => import('./swarm-flows.js');

/** The POST changes nothing: its body holds a cursor for each node, which a URL could not. */
export function flowRoutes(node: OwnNode, nodes: SwarmNodes): Route[] {
  const ofSwarm = (method: 'GET' | 'POST'): Route => ({
    method,
    path: SWARM_FLOWS_PATH,
    async handle({ query, body }) {
      const { gatherFlows, readCursors } = await load();
      const cursors = method === 'POST' ? readCursors(await body()) : undefined;
      return json(await gatherFlows(node.requireActive(), nodes, query, { cursors }));
    },
  });
  return [
    ofSwarm('GET'),
    ofSwarm('POST'),
    {
      method: 'GET',
      path: NODE_FLOWS_PATH,
      peers: 'managers',
      handle: async ({ query }) =>
        json(await (await load()).readOwnFlows(node.requireActive(), query)),
    },
  ];
}
