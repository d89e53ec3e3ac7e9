import { findWarnings } from '../../../agent/swarm/status.ts';
import type { SwarmParts, SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { statOf } from '../../../base/io/process-stat.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import type { PortStats } from '../../../dataplane/services/index.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { namePort } from '../../../model/sites.ts';
import { SLOW_FLUSH_MS } from '../../diagnose/index.ts';
import { measureDisk } from '../../diagnose/node/disk.ts';
import { formatSpan, GrowthWatch } from '../index.ts';
import { checkIdentity } from './certificates.ts';
import { checkKernelTables } from './kernel-tables.ts';

/** A report goes out with the previous counters after this time. */
const REFRESH_MS_MAX = 700;
/** A busy data process answers within this time. */
const FROZEN_MS = 5000;
const CRASHES = { count: 3, withinMs: 600_000 };
const FLUSH_MEMORY_MS = 10_000;
/** Refusals in a longer time may be long over. */
const RECENT_MS = 300_000;
/** A former manager that has proof of a recovery steps down within this time. */
const STEP_DOWN_MS = 10_000;

const firstSeenAt = (sinceMs: number) => ({
  ageMs: performance.now() - sinceMs,
  isFirstSeen: true,
});

/** Finds what is wrong with this node's part of its swarm. */
export class SwarmProblems {
  readonly #swarm: SwarmParts;
  readonly #growth: Record<'flows' | 'entries' | 'clients', GrowthWatch>;
  /** The data process has not answered a call that was sent at this time. */
  #askedMs: number | undefined;
  #flush: { readonly atMs: number; tookMs: number } | undefined;

  constructor(swarm: SwarmParts) {
    const watch = () => new GrowthWatch(swarm.timeline.startMs);
    this.#swarm = swarm;
    this.#growth = { flows: watch(), entries: watch(), clients: watch() };
  }

  /** Updates the counters of the data process, without waiting long for one that is frozen. */
  async refresh(): Promise<void> {
    const { data, routes } = this.#swarm;
    routes.refresh();
    if (this.#askedMs === undefined) {
      this.#askedMs = performance.now();
      const answered = () => {
        this.#askedMs = undefined;
      };
      data.call('facts').then(answered, answered);
    }
    const leftMs = this.#askedMs + REFRESH_MS_MAX - performance.now();
    if (leftMs > 0) await waitAtMost(leftMs, data.refresh());
  }

  /** The log's own figure stays high until more is written, so it only starts a measurement. */
  measureFlushMs(dataDir: string): number {
    const loggedMs = this.#swarm.manager?.stats().raft.storage.flushMsP50 ?? 0;
    if (loggedMs <= SLOW_FLUSH_MS) return 0;
    if (this.#flush === undefined || performance.now() - this.#flush.atMs > FLUSH_MEMORY_MS) {
      const flush = { atMs: performance.now(), tookMs: this.#flush?.tookMs ?? 0 };
      this.#flush = flush;
      measureDisk(dataDir).then(
        (disk) => {
          flush.tookMs = Number(disk.flush) || 0;
        },
        () => {},
      );
    }
    return this.#flush.tookMs;
  }

  find(ports: readonly PortStats[]): DetectedProblem[] {
    const swarm = this.#swarm;
    const { identity, session, ingress } = swarm;
    const { addressConflicts, macConflicts } = swarm.recordStats();
    return [
      this.#checkDataProcess() ?? [],
      checkManager(swarm),
      checkIdentity(identity, session.clock.nowMs()),
      this.#checkTables(ports),
      addressConflicts + macConflicts === 0 ? [] : createProblem('duplicate_address/endpoints'),
      findWarnings(swarm),
      ingress.problems().map((port) => createProblem('port_taken/published', this.#named(port))),
    ].flat();
  }

  #named<Port extends { readonly key: string; readonly serviceId: string }>(port: Port) {
    const service = this.#swarm.assignments.services.find(({ id }) => id === port.serviceId);
    return { ...port, name: namePort(port.key, service) };
  }

  #checkDataProcess(): DetectedProblem | undefined {
    const { data, timeline } = this.#swarm;
    const current = data.processes().find(({ retired }) => !retired);
    if (current === undefined) return createProblem('data_process_down/ended');
    const askedMs = this.#askedMs;
    if (statOf(current.pid)[0] === 'T') return createProblem('data_process_down/stopped', current);
    if (askedMs !== undefined && performance.now() - askedMs > FROZEN_MS)
      return { ...createProblem('data_process_down/frozen', current), since: firstSeenAt(askedMs) };
    const crashes = timeline.crashesMs.filter(
      (atMs) => performance.now() - atMs < CRASHES.withinMs,
    );
    if (crashes.length < CRASHES.count) return undefined;
    const problem = createProblem('data_process_down/crashing', { count: crashes.length });
    return { ...problem, since: firstSeenAt(Math.min(...crashes)) };
  }

  #checkTables(ports: readonly PortStats[]): DetectedProblem[] {
    const { drops, totals } = this.#swarm.dataplane.counters;
    const grown = (table: 'flows' | 'entries' | 'clients', count: number): DetectedProblem[] => {
      const { amount, withinMs = 0 } = this.#growth[table].update(count, performance.now()) ?? {};
      if (amount === undefined) return [];
      const problem = createProblem(`table_full/${table}`, { amount, span: formatSpan(withinMs) });
      return [{ ...problem, severity: withinMs > RECENT_MS ? 'warning' : 'failure' }];
    };
    const refusedClients = ports.reduce((sum, { ends }) => sum + ends.limit, 0);
    const { refused } = this.#swarm.recordStats();
    return [
      grown('flows', drops.flow_table_full),
      grown('entries', totals.tableRefusals),
      grown('clients', refusedClients),
      refused === 0 ? [] : createProblem('table_full/records', { count: refused }),
      ports
        .filter(({ refusedBackends }) => refusedBackends > 0)
        .map((port) => createProblem('table_full/backends', this.#named(port))),
      checkKernelTables(),
    ].flat();
  }
}

function checkManager({ manager, assignments }: SwarmView): DetectedProblem[] {
  if (manager === undefined) return [];
  const { raft, stateCheck } = manager.stats();
  const others = (stateCheck?.different ?? []).flatMap(
    ({ node }) =>
      assignments.nodes.find(({ id, role }) => id === node && role === 'manager')?.hostname ?? [],
  );
  // A manager that agrees with another one is not the one that differs, which reports it itself.
  const isOdd = others.length > 0 && stateCheck?.equal.length === 0;
  return [
    raft.readOnly ? createProblem('disk_full/paused') : [],
    isOdd ? createProblem('state_differs', { nodeId: manager.group.nodeId, others }) : [],
    manager.listCloneConflicts().map(({ nodeId, ...conflict }) => {
      const name = manager.node(nodeId)?.description.hostname ?? nodeId;
      return createProblem('node_cloned', { name, ...conflict });
    }),
    manager.eras.rivals
      .filter(({ sinceMs }) => performance.now() - sinceMs > STEP_DOWN_MS)
      .map(({ remote: { address }, era }) =>
        createProblem('state_differs/split', { address, isNewer: era > manager.group.member.era }),
      ),
  ].flat();
}
