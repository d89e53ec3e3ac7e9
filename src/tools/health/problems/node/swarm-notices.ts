import { setTimeout as delay } from 'node:timers/promises';
import { measureDisk } from '../../../../agent/host/disk.js';
import { findWarnings } from '../../../../agent/swarm/status.js';
import type { SwarmParts, SwarmView } from '../../../../agent/swarm/swarm-view.js';
import { statOf } from '../../../../base/io/process-stat.js';
import type { PortStats } from '../../../../dataplane/services/index.js';
import { SLOW_FLUSH_MS } from '../../diagnose/index.js';
import { formatSpan, GrowthWatch, type Notice } from '../index.js';
import { checkIdentity } from './certificates.js';
import { createNotice, splitNotice, toNotice } from './host-notices.js';
import { checkKernelTables } from './kernel-tables.js';

/** A report goes out with the previous counters after this time. */
const REFRESH_MS_MAX = 700;
/** A busy data process answers within this time. */
const FROZEN_MS = 5000;
const CRASHES = { count: 3, withinMs: 600_000 };
const FLUSH_MEMORY_MS = 10_000;
/** Refusals in a longer time may be long over. */
const RECENT_MS = 300_000;

const ageOf = (sinceMs: number, isFirstSeen = false) => ({
  since: { ageMs: performance.now() - sinceMs, isFirstSeen },
});

/** Finds what is wrong with this node's part of its swarm. */
export class SwarmNotices {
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
    if (leftMs > 0) await Promise.race([data.refresh(), delay(leftMs, undefined, { ref: false })]);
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

  find(ports: readonly PortStats[]): Notice[] {
    const swarm = this.#swarm;
    const { identity, session, ingress } = swarm;
    const { addressConflicts, macConflicts } = swarm.recordStats();
    return [
      ...this.#checkDataProcess(),
      ...checkManager(swarm),
      ...checkIdentity(identity, session.clock.nowMs()).map(toNotice),
      ...checkKernelPath(swarm),
      ...this.#checkTables(ports),
      ...(addressConflicts + macConflicts === 0
        ? []
        : [
            createNotice(
              'duplicate_address',
              'overlay endpoints share an address, and the newer ones are ignored',
              "compare 'shoal network attachments' on the nodes, and attach the newer endpoint again",
            ),
          ]),
      ...findWarnings(swarm).map(({ code, text }) => splitNotice(code, text)),
      ...ingress.problems().map(({ key, serviceName, message }) => {
        const cause = message.replace(': stop it, or publish another port', '');
        return createNotice(
          'port_taken',
          `${key} of ${serviceName} is not open: ${cause}`,
          `free the port, or publish another with 'shoal service update ${serviceName}'`,
          { object: { kind: 'port', name: key } },
        );
      }),
    ];
  }

  #checkDataProcess(): Notice[] {
    const { data, timeline } = this.#swarm;
    const notice = (text: string, remedy: string, more?: Partial<Notice>) => [
      createNotice('data_process_down', text, remedy, more),
    ];
    const readLog = "if that goes on, read the agent's log: 'journalctl -u shoal -p warning'";
    const current = data.processes().find(({ retired }) => !retired);
    if (current === undefined)
      return notice('the data process has ended, and the agent starts another', readLog);
    const { pid } = current;
    const askedMs = this.#askedMs;
    if (statOf(pid)[0] === 'T')
      return notice(
        `the data process (pid ${pid}) is stopped`,
        `run 'kill -CONT ${pid}' on that node; otherwise the agent replaces it within 30 s`,
      );
    if (askedMs !== undefined && performance.now() - askedMs > FROZEN_MS)
      return notice(
        `the data process (pid ${pid}) does not answer`,
        `the agent replaces it within 30 s; ${readLog}`,
        ageOf(askedMs, true),
      );
    const crashes = timeline.crashesMs.filter(
      (atMs) => performance.now() - atMs < CRASHES.withinMs,
    );
    if (crashes.length < CRASHES.count) return [];
    return notice(`the data process has crashed ${crashes.length} times in 10 min`, readLog, {
      severity: 'warning',
      ...ageOf(Math.min(...crashes), true),
    });
  }

  #checkTables(ports: readonly PortStats[]): Notice[] {
    const { drops, totals } = this.#swarm.dataplane.counters;
    const grown = (watch: GrowthWatch, count: number, what: string, remedy: string) => {
      const { amount, withinMs = 0 } = watch.update(count, performance.now()) ?? {};
      if (amount === undefined) return [];
      const text = `${what}: ${amount} in the last ${formatSpan(withinMs)}`;
      const severity = withinMs > RECENT_MS ? 'warning' : 'failure';
      return createNotice('table_full', text, remedy, { severity });
    };
    const { flows, entries, clients } = this.#growth;
    const split = 'put fewer endpoints on the networks of this node';
    const refused = this.#swarm.recordStats().refused;
    return [
      grown(
        flows,
        drops.flow_table_full,
        'the table of flows was full, and new ones were dropped',
        "spread the clients over more nodes; 'shoal flows --open' shows who has the flows",
      ),
      grown(entries, totals.tableRefusals, 'a table of the overlay refused entries', split),
      grown(
        clients,
        ports.reduce((sum, { ends }) => sum + ends.limit, 0),
        'the proxy was at its limit of flows, and refused clients',
        "spread the clients over more nodes, or raise the agent's limit of open files; 'shoal flows --open' shows who has the flows",
      ),
      refused === 0
        ? []
        : createNotice('table_full', `${refused} entries do not fit the overlay's tables`, split),
      ports
        .filter(({ refusedBackends }) => refusedBackends > 0)
        .map(({ key, serviceName, refusedBackends }) =>
          createNotice(
            'table_full',
            `${refusedBackends} tasks of ${serviceName} do not fit the backends of ${key}, and get no flows`,
            `run fewer tasks with 'shoal service scale ${serviceName}=N'`,
            { severity: 'warning', object: { kind: 'port', name: key } },
          ),
        ),
      checkKernelTables(),
    ].flat();
  }
}

function checkManager({ manager, assignments }: SwarmView): Notice[] {
  if (manager === undefined) return [];
  const { raft, stateCheck } = manager.stats();
  const different = (stateCheck?.different ?? []).flatMap(
    ({ node }) => assignments.nodes.find(({ id, role }) => id === node && role === 'manager') ?? [],
  );
  // A manager that agrees with another one is not the one that differs, which reports it itself.
  const isOdd = different.length > 0 && stateCheck?.equal.length === 0;
  const { nodeId } = manager.identity;
  return [
    raft.readOnly
      ? createNotice(
          'disk_full',
          "the manager's disk is full, and its writes are paused",
          'free space on the file system of the data folder; the manager then continues by itself',
        )
      : [],
    isOdd
      ? createNotice(
          'state_differs',
          `its state differs from that of ${different.map(({ hostname }) => hostname).join(', ')}`,
          `run 'shoal node demote ${nodeId}', and 'shoal node promote ${nodeId}' when it is a worker`,
        )
      : [],
  ].flat();
}

function checkKernelPath({
  timeline,
  dataplane: { driver, reason },
}: SwarmView<'dataplane' | 'timeline'>): Notice[] {
  if (!timeline.hadKernelPath || driver === 'kernel') return [];
  const isIpsec = reason.includes('IPsec');
  return [
    createNotice(
      'kernel_path_off',
      `packets take the slower ${driver} driver (${reason})`,
      isIpsec
        ? "remove the policies that 'ip xfrm policy' lists, if the host does not need them"
        : "run 'systemctl restart shoal' on that node",
      isIpsec ? { severity: 'note' } : {},
    ),
  ];
}
