import type { Metrics } from '../../../base/io/metrics.js';
import { PATH_STATES, type PathStatus } from '../../../model/path-status.js';
import { declareMetrics, type MetricRow } from './declare.js';

const PER_PEER: readonly (readonly [string, string, (path: PathStatus) => number | undefined])[] = [
  ['rtt_seconds', 'Round-trip time of probes', ({ rttMs }) => rttMs && rttMs / 1000],
  ['loss_ratio', 'Share of recent probes without an answer', ({ loss }) => loss],
  ['mtu_bytes', 'Path MTU', ({ mtuBytes }) => mtuBytes],
];

export function addPathMetrics(metrics: Metrics, paths: () => readonly PathStatus[]): void {
  const { gauge } = declareMetrics(metrics, paths);
  gauge('shoal_paths{state}', 'Data paths to other nodes, by state.', (all) =>
    PATH_STATES.map((state) => [state, all.filter((path) => path.state === state).length]),
  );
  gauge(
    'shoal_path_changed_timestamp_seconds{peer,peer_id,state,transport,cause}',
    'Last change of the data path to each node, with its present state as labels.',
    (all) =>
      all.map(({ hostname, node, state, transport, cause, changedAt }) => {
        return [hostname, node, state, transport, cause, Date.parse(changedAt) / 1000];
      }),
  );
  for (const [name, help, read] of PER_PEER)
    gauge(`shoal_path_${name}{peer,peer_id}`, `${help}, for each other node.`, (all) =>
      all.flatMap((path): MetricRow[] => {
        const value = read(path);
        return value === undefined ? [] : [[path.hostname, path.node, value]];
      }),
    );
}
