import type { Metrics } from '../../../base/io/metrics.js';
import { PATH_STATES, type PathStatus } from '../../../model/path-status.js';

const PER_PEER: readonly (readonly [string, string, (path: PathStatus) => number | undefined])[] = [
  ['rtt_seconds', 'Round-trip time of probes', ({ rttMs }) => rttMs && rttMs / 1000],
  ['loss_ratio', 'Share of recent probes without an answer', ({ loss }) => loss],
  ['mtu_bytes', 'Path MTU', ({ mtuBytes }) => mtuBytes],
];

export function addPathMetrics(metrics: Metrics, paths: () => readonly PathStatus[]): void {
  metrics.add({
    name: 'shoal_paths',
    help: 'Data paths to other nodes, by state.',
    kind: 'gauge',
    labelNames: ['state'],
    read: () => {
      const all = paths();
      return PATH_STATES.map((state) => ({
        labels: { state },
        value: all.filter((path) => path.state === state).length,
      }));
    },
  });
  metrics.add({
    name: 'shoal_path_changed_timestamp_seconds',
    help: 'Last change of the data path to each node, with its present state as labels.',
    kind: 'gauge',
    labelNames: ['peer', 'peer_id', 'state', 'transport', 'cause'],
    read: () =>
      paths().map(({ hostname, node, state, transport, cause, changedAt }) => ({
        labels: { peer: hostname, peer_id: node, state, transport, cause },
        value: Date.parse(changedAt) / 1000,
      })),
  });
  for (const [name, help, read] of PER_PEER)
    metrics.add({
      name: `shoal_path_${name}`,
      help: `${help}, for each other node.`,
      kind: 'gauge',
      labelNames: ['peer', 'peer_id'],
      read: () =>
        paths().flatMap((path) => {
          const value = read(path);
          return value === undefined
            ? []
            : [{ labels: { peer: path.hostname, peer_id: path.node }, value }];
        }),
    });
}
