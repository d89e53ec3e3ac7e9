import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import type { OwnNode } from '../../agent/swarm/swarm-view.ts';
import { json, plainRoute, type Route, type SwarmNodes } from '../../api/index.ts';
import { NODE_FLOWS_PATH, SWARM_FLOWS_PATH } from './index.ts';
import { findFlowRecorder, NodePolicy } from './node/node-policy.ts';

const load = () => import('./node/swarm-flows.ts');

export const policyOnNode: NodeFeature = {
  open(agent) {
    const { node, nodes } = agent;
    const flows = () => node.active && findFlowRecorder(node.active);
    return {
      routes: flowRoutes(node, nodes),
      addMetrics(metrics) {
        metrics.add({
          name: 'shoal_policy_flows_total',
          help: 'New flows that this node has evaluated, by their ends and verdict. Beyond 512 series both ends are "(other)".',
          kind: 'counter',
          labelNames: ['source', 'destination', 'verdict'],
          read: () => flows()?.totals.list() ?? [],
        });
        metrics.add({
          name: 'shoal_policy_flows_uncounted_total',
          help: 'New flows that are missing from shoal_policy_flows_total, because a table of counts was full.',
          kind: 'counter',
          read: () => [{ value: flows()?.totals.uncounted ?? 0 }],
        });
      },
      beforeScrape: () => flows()?.refresh(),
      join: (swarm) => new NodePolicy(agent, swarm),
    };
  },
};

/** The POST changes nothing: its body holds a cursor for each node, which a URL could not. */
function flowRoutes(node: OwnNode, nodes: SwarmNodes): Route[] {
  const ofSwarm = (method: 'GET' | 'POST') =>
    plainRoute(method, SWARM_FLOWS_PATH, async ({ query, body }) => {
      const { gatherFlows, readCursors } = await load();
      const cursors = method === 'POST' ? readCursors(await body()) : undefined;
      return json(await gatherFlows(node.requireActive(), nodes, query, { cursors }));
    });
  return [
    ofSwarm('GET'),
    ofSwarm('POST'),
    plainRoute('GET', NODE_FLOWS_PATH, async ({ query }) =>
      json(await (await load()).readOwnFlows(node.requireActive(), query)),
    ),
  ];
}
