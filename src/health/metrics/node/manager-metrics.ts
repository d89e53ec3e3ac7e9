import type { Metrics } from '../../../base/io/metrics.ts';
import type { Manager } from '../../../control/index.ts';
import { PROTOCOL_VERSION } from '../../../model/protocol-version.ts';
import { byField, declareMetrics } from './declare.ts';

const NODE_STATES = ['unknown', 'down', 'ready', 'disconnected'] as const;

const STORAGE = ['segments', 'bytes', 'flushMsP50', 'flushMsMax'] as const;

/** Declares the metrics of managers, which have no samples on workers. */
export function addManagerMetrics(metrics: Metrics, manager: () => Manager | undefined): void {
  const { gauge, counter } = declareMetrics(metrics, () => {
    const current = manager();
    return current && { manager: current, ...current.stats() };
  });
  gauge('swarm_manager_nodes{state}', 'Nodes by state.', ({ manager }) => {
    const nodes = manager.nodes();
    return NODE_STATES.map((state) => [state, nodes.filter((node) => node.state === state).length]);
  });
  gauge('swarm_manager_leader', '1 while this manager is the leader.', ({ raft }) =>
    raft.role === 'leader' ? 1 : 0,
  );
  gauge(
    'swarm_manager_networks_total',
    'Networks in the swarm.',
    ({ manager }) => manager.networks().length,
  );
  gauge(
    'swarm_manager_secrets_total',
    'Secrets in the swarm.',
    ({ manager }) => manager.secrets().length,
  );
  gauge(
    'swarm_manager_configs_total',
    'Configs in the swarm.',
    ({ manager }) => manager.configs().length,
  );
  gauge('shoal_feature_level', 'Protocol version of this manager.', () => PROTOCOL_VERSION);
  gauge(
    'shoal_raft_state_differences',
    'Managers whose state differed from that of this one at the last check.',
    ({ stateCheck }) => stateCheck?.different.length ?? 0,
  );
  gauge('shoal_raft_term', 'Current raft term.', ({ raft }) => raft.term);
  gauge(
    'shoal_raft_index{of}',
    'Indexes in the raft log.',
    ({ raft: { lastIndex, commitIndex, appliedIndex } }) =>
      byField({ last: lastIndex, commit: commitIndex, applied: appliedIndex }),
  );
  gauge(
    'shoal_raft_members{kind}',
    'Members of the raft group, by kind.',
    ({ raft: { members } }) => {
      const voters = members.filter(({ voter }) => voter).length;
      return byField({ voter: voters, learner: members.length - voters });
    },
  );
  gauge('shoal_raft_read_only', '1 while the disk is full and writes are paused.', ({ raft }) =>
    raft.readOnly ? 1 : 0,
  );
  gauge(
    'shoal_raft_waiting{what}',
    'Proposals and reads in progress.',
    ({ raft: { proposals, reads } }) => byField({ proposals, reads }),
  );
  gauge(
    'shoal_raft_log{what}',
    'Raft log on disk: segments, bytes, duration of flushes in milliseconds.',
    ({ raft: { storage } }) =>
      byField(Object.fromEntries(STORAGE.map((field) => [field, storage[field]]))),
  );
  counter(
    'shoal_raft_flushes_total',
    'Flushes of the raft log.',
    ({ raft }) => raft.storage.flushes,
  );
  counter(
    'shoal_raft_drops_total{reason}',
    'Messages between managers dropped, by reason.',
    // The usual reason starts at 0, so that the metric exists before the first drop.
    ({ raft }) => byField({ unconnected: 0, ...raft.dropped }),
  );
  counter(
    'shoal_raft_stalls_total',
    'Event loop stalls of this manager while it was the leader.',
    ({ raft }) => raft.stalls,
  );
  gauge(
    'shoal_dispatch_sessions{kind}',
    'Sessions of agents with this manager.',
    ({ dispatcher }) =>
      byField({ open: dispatcher.sessions, provisional: dispatcher.provisionalSessions }),
  );
  counter(
    'shoal_control_peers_total{verdict}',
    'Connections of managers, by result of their authorization.',
    ({ peers }) => byField(peers),
  );
  counter(
    'shoal_control_refused_total{reason}',
    'Certificate requests refused, by reason.',
    ({ ca }) => byField(ca.refused),
  );
  counter(
    'shoal_control_port_total{reason}',
    'Connections to the control port dropped, by reason.',
    ({ listener: { failedHandshakes, overflows, strangers } }) =>
      byField({ failedHandshakes, overflows, strangers }),
  );
}
