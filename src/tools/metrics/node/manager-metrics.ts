import type { Metrics, Sample } from '../../../base/io/metrics.js';
import type { Manager, ManagerStats } from '../../../control/index.js';
import { levelOf } from '../../../model/feature-level.js';

const NODE_STATES = ['unknown', 'down', 'ready', 'disconnected'] as const;

const STORAGE = ['segments', 'bytes', 'flushMsP50', 'flushMsMax'] as const;

const snake = (name: string) => name.replace(/[A-Z]/g, (c) => `_${c.toLowerCase()}`);

function by(label: string, values: Readonly<Record<string, number | undefined>>): Sample[] {
  return Object.entries(values).map(([key, value]) => ({
    labels: { [label]: snake(key) },
    value: value ?? 0,
  }));
}

/** Declares the metrics of managers, which have no samples on workers. */
export function addManagerMetrics(metrics: Metrics, manager: () => Manager | undefined): void {
  const gauge = (
    name: string,
    help: string,
    read: (manager: Manager, stats: ManagerStats) => Iterable<Sample>,
    ...labelNames: readonly string[]
  ) => add('gauge', name, help, read, labelNames);
  const counter = (
    name: string,
    help: string,
    read: (manager: Manager, stats: ManagerStats) => Iterable<Sample>,
    ...labelNames: readonly string[]
  ) => add('counter', name, help, read, labelNames);
  const add = (
    kind: 'gauge' | 'counter',
    name: string,
    help: string,
    read: (manager: Manager, stats: ManagerStats) => Iterable<Sample>,
    labelNames: readonly string[],
  ) =>
    metrics.add({
      name,
      help,
      kind,
      labelNames,
      read: () => {
        const current = manager();
        return current === undefined ? [] : read(current, current.stats());
      },
    });

  gauge(
    'swarm_manager_nodes',
    'Nodes by state.',
    (manager) => {
      const nodes = manager.nodes();
      return NODE_STATES.map((state) => ({
        labels: { state },
        value: nodes.filter((node) => node.state === state).length,
      }));
    },
    'state',
  );
  gauge('swarm_manager_leader', '1 while this manager is the leader.', (_, { raft }) => [
    { value: raft.role === 'leader' ? 1 : 0 },
  ]);
  gauge('swarm_manager_networks_total', 'Networks in the swarm.', (manager) => [
    { value: manager.networks().length },
  ]);
  gauge('swarm_manager_secrets_total', 'Secrets in the swarm.', (manager) => [
    { value: manager.secrets().length },
  ]);
  gauge('swarm_manager_configs_total', 'Configs in the swarm.', (manager) => [
    { value: manager.configs().length },
  ]);
  gauge('shoal_feature_level', 'Feature level of the swarm.', (manager) => [
    { value: levelOf(manager.cluster()) },
  ]);
  gauge(
    'shoal_raft_state_differences',
    'Managers whose state differed from that of this one at the last check.',
    (_, { stateCheck }) => [{ value: stateCheck?.different.length ?? 0 }],
  );
  gauge('shoal_raft_term', 'Current raft term.', (_, { raft }) => [{ value: raft.term }]);
  gauge(
    'shoal_raft_index',
    'Indexes in the raft log.',
    (_, { raft: { lastIndex, commitIndex, appliedIndex } }) =>
      by('of', { last: lastIndex, commit: commitIndex, applied: appliedIndex }),
    'of',
  );
  gauge(
    'shoal_raft_members',
    'Members of the raft group, by kind.',
    (_, { raft: { members } }) => {
      const voters = members.filter(({ voter }) => voter).length;
      return by('kind', { voter: voters, learner: members.length - voters });
    },
    'kind',
  );
  gauge(
    'shoal_raft_read_only',
    '1 while the disk is full and writes are paused.',
    (_, { raft }) => [{ value: raft.readOnly ? 1 : 0 }],
  );
  gauge(
    'shoal_raft_waiting',
    'Proposals and reads in progress.',
    (_, { raft: { proposals, reads } }) => by('what', { proposals, reads }),
    'what',
  );
  gauge(
    'shoal_raft_log',
    'Raft log on disk: segments, bytes, duration of flushes in milliseconds.',
    (_, { raft: { storage } }) =>
      by('what', Object.fromEntries(STORAGE.map((field) => [field, storage[field]]))),
    'what',
  );
  counter('shoal_raft_flushes_total', 'Flushes of the raft log.', (_, { raft }) => [
    { value: raft.storage.flushes },
  ]);
  counter(
    'shoal_raft_drops_total',
    'Messages between managers dropped, by reason.',
    // The usual reason starts at 0, so that the metric exists before the first drop.
    (_, { raft }) => by('reason', { unconnected: 0, ...raft.dropped }),
    'reason',
  );
  counter(
    'shoal_raft_stalls_total',
    'Event loop stalls of this manager while it was the leader.',
    (_, { raft }) => [{ value: raft.stalls }],
  );
  gauge(
    'shoal_dispatch_sessions',
    'Sessions of agents with this manager.',
    (_, { dispatcher }) =>
      by('kind', {
        open: dispatcher.sessions,
        provisional: dispatcher.provisionalSessions,
      }),
    'kind',
  );
  counter(
    'shoal_control_peers_total',
    'Connections of managers, by result of their authorization.',
    (_, { peers }) => by('verdict', peers),
    'verdict',
  );
  counter(
    'shoal_control_refused_total',
    'Certificate requests refused, by reason.',
    (_, { ca }) => by('reason', ca.refused),
    'reason',
  );
  counter(
    'shoal_control_port_total',
    'Connections to the control port dropped, by reason.',
    (_, { listener: { failedHandshakes, overflows, strangers } }) =>
      by('reason', { failedHandshakes, overflows, strangers }),
    'reason',
  );
}
