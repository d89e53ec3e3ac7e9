import type { OwnNode } from '../../../agent/swarm/swarm-view.js';
import type { Metrics } from '../../../base/io/metrics.js';

export function addFlowMetrics(metrics: Metrics, node: OwnNode): void {
  metrics.add({
    name: 'shoal_policy_flows_total',
    help: 'New flows that this node has judged, by their ends and verdict. Beyond 512 series both ends are "(other)".',
    kind: 'counter',
    labelNames: ['source', 'destination', 'verdict'],
    read: () => node.active?.flows.totals.list() ?? [],
  });
  metrics.add({
    name: 'shoal_policy_flows_uncounted_total',
    help: 'New flows that are missing from shoal_policy_flows_total, because a table of counts was full.',
    kind: 'counter',
    read: () => [{ value: node.active?.flows.totals.uncounted ?? 0 }],
  });
}
