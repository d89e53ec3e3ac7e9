/**
 * The state of a node's published ports: balancers, access limits and counters. It performs no I/O.
 *
 * One port's flows can take two paths, the userspace proxy and the eBPF programs. Separate balancers would each see
 * only part of the load and the failures, so both share one per port, and only keep separate counters.
 *
 * The proxy calls `accepted`, then `choose` for each connection attempt, then reports the outcome, and finally calls
 * `released` and `ended`. The eBPF path uses `offloadView`. `choose` also decides whether the proxy can connect from
 * the client's own address, which requires that the task's replies return through this node (ADR 23).
 *
 * Invariants:
 * - A port keeps its listener number while it belongs to the same service. Numbers are never reused.
 * - A closed listener stays until its last flow has ended, so that draining still sees those flows.
 * - Access limits are checked once per flow, not per attempt.
 * - Only a client on the node's loopback reaches a task's loopback, or appears with one of the task's own addresses.
 */

import ipaddr from 'ipaddr.js';
import { rangesInclude } from '../../../base/address-ranges.ts';
import { groupBy } from '../../../base/collections.ts';
import { compareFields } from '../../../base/compare-fields.ts';
import { formatHostPort } from '../../../base/host-port.ts';
import type { FlowItem } from '../../../model/listings.ts';
import {
  EXPECTED_MS,
  type FlowOutcome,
  OutcomeTable,
  type OutcomeTally,
  type PortOutcomes,
  packPort,
} from '../../../model/outcomes.ts';
import { hashText } from '../../core/hash.ts';
import { NO_BACKEND, type Ticket } from '../balance/backend-set.ts';
import { Balancer } from '../balance/balancer.ts';
import {
  type Backend,
  type BackendResponse,
  type ChosenBackend,
  FLOW_ENDS,
  type FlowEnd,
  type Frontend,
  type IngressLink,
  type OpenFlow,
  type PortName,
  type PublishedPort,
} from '../model.ts';
import { type BlockedClient, type FlowCounters, numberOfAddress } from '../offload.ts';
import {
  ATTEMPTS_MAX,
  choosePath,
  connectTimeoutMs,
  findLimit,
  IDLE_MS,
  keepsBackend,
} from '../policy.ts';
import { addressWords } from './client-address.ts';
import { ClientRates } from './client-rates.ts';
import {
  chooseHostRoute,
  type FindListeners,
  type HostRoute,
  isInside,
  isProvisional,
  routedBackend,
} from './host-routes.ts';
import type { TasksChange } from './ingress-tasks.ts';
import { backendsOf } from './published-ports.ts';
import { isOnLoopback, type RouteStandIn } from './stand-ins.ts';

/** Address ranges whose clients can keep their source IP. Loopback and link-local mean something else inside a task. */
const CLIENT_RANGES: ReadonlySet<string> = new Set([
  'unicast',
  'private',
  'uniqueLocal',
  'carrierGradeNat',
  'reserved',
  'benchmarking',
  'as112',
  'amt',
]);

/** Reasons for rejecting a client under a service's access limits: source allowlist, connection limit, rate limit. */
const REFUSALS = ['allow_from', 'connections_max', 'rate'] as const;
type Refusal = (typeof REFUSALS)[number];

/**
 * Maps each reason why a proxied flow can end without reaching a backend to the outcome counted in the port's
 * statistics. Clients rejected by access limits are not listed, because `choose` has already counted them.
 */
const UNOPENED: Partial<Record<FlowEnd, FlowOutcome>> = {
  no_backend: 'no_task',
  unreachable: 'unreachable',
  limit: 'limited',
};

/** Cumulative flow counters of one published port on one path, either the proxy or eBPF. */
class FlowTally {
  accepted = 0;
  active = 0;
  readonly ends = zeros(FLOW_ENDS);
  bytesUp = 0;
  bytesDown = 0;
  connectFailures = 0;
  connects = 0;
  connectMsTotal = 0;
}

/** Counters of a published port since it was opened. */
export interface PortStats extends Readonly<FlowTally>, PortName {
  readonly ejections: number;
  readonly refusedBackends: number;
  readonly refusals: Readonly<Record<Refusal, number>>;
  readonly backends: { readonly known: number; readonly ready: number; readonly ejected: number };
  readonly tasks: readonly BackendStats[];
}

/** Counters of a task since it became a backend of the port. */
export interface BackendStats extends Pick<PortStats, 'active' | 'connects' | 'connectFailures'> {
  readonly taskId: string;
}

type ListenerPort = { readonly listener: number; readonly port: PublishedPort };

/** Socket changes for the proxy. It must close `closed` before opening `opened`, which may reuse the same ports. */
export interface ListenerChanges {
  readonly closed: readonly number[];
  readonly opened: readonly ListenerPort[];
  readonly kept: readonly ListenerPort[];
}

class Listener {
  readonly number: number;
  port: PublishedPort;
  readonly balancer: Balancer;
  /** The current backends, including incremental changes. `port.backends` only reflects the last full update. */
  backends = new Map<string, Backend>();
  readonly proxy = new FlowTally();
  readonly kernel = new FlowTally();
  readonly refusals = zeros(REFUSALS);
  tasks = new Map<string, { connects: number; connectFailures: number }>();
  /**
   * How many backend choices the proxy has taken and not yet released: one per open flow, plus any made in advance for
   * future flows. The port's connection limit is checked against this number.
   */
  ticketCount = 0;
  rates: ClientRates | undefined;
  /** Whether the port has a source allowlist, connection limit or rate limit. Cached from its configuration. */
  isLimited = false;
  allowsKernel = false;
  /** Set in host mode. */
  route: HostRoute | undefined;
  /** Whether the task has its routes for the stand-in address. A failed flow clears this, so lost routes are restored. */
  hasStandInRoutes = false;
  /** When the eBPF path last opened a flow, which proves that the host's firewall allowed this port at that time. */
  admittedMs = Number.NEGATIVE_INFINITY;
  /**
   * UDP flows inherited from the previous process in an upgrade: the task for each client, and when the list expires.
   */
  resumable: { readonly tasks: Map<string, string>; readonly untilMs: number } | undefined;

  constructor(number: number, port: PublishedPort, balancer: Balancer) {
    this.number = number;
    this.port = port;
    this.balancer = balancer;
  }
}

/** Holds a node's published ports, each with its counters and a balancer that the proxy and the eBPF path share. */
export class PortTable {
  /**
   * eBPF passes a UDP flow's oversized datagrams to the userspace proxy. This looks up the backend that eBPF chose for
   * the flow, so that the proxy uses the same backend. Unset if eBPF is not in use.
   */
  findDetour:
    | ((client: number[], clientPort: number, port: number) => number | undefined)
    | undefined;
  findListeners: FindListeners | undefined;
  routeStandIn: RouteStandIn | undefined;
  readonly outcomes = new OutcomeTable('port');
  readonly #seed: number;
  readonly #onFailed: ((taskId: string) => void) | undefined;
  readonly #onEjected: ((listener: number) => void) | undefined;
  readonly #byKey = new Map<string, Listener>();
  readonly #byNumber = new Map<number, Listener>();
  readonly #client = new Int32Array(4);
  ingressLink: IngressLink | undefined;
  #subnets: readonly [ipaddr.IPv4 | ipaddr.IPv6, number][] | undefined;
  #clientText = '';
  #nextNumber = 1;
  offloadedCount = 0;

  /**
   * @param seed Random seed for the balancers, different on each node.
   * @param onFailed Called with the backend's task id whenever a flow fails.
   * @param onEjected Called during a backend's ejection, or a change of its route. Must not call back into this table.
   */
  constructor(
    seed: number,
    onFailed?: (taskId: string) => void,
    onEjected?: (listener: number) => void,
  ) {
    this.#seed = seed;
    this.#onFailed = onFailed;
    this.#onEjected = onEjected;
  }

  /**
   * Sets the subnets of the ingress overlay network. A client's source IP can be preserved only if there is a subnet of
   * its IP family, through which the task's replies return to this node.
   */
  setIngressSubnets(subnets: readonly string[] | undefined): void {
    this.#subnets = subnets?.flatMap((text) =>
      ipaddr.isValidCIDR(text) ? [ipaddr.parseCIDR(text)] : [],
    );
  }

  /** Replaces the published ports. */
  apply(ports: readonly PublishedPort[], nowMs: number): ListenerChanges {
    const wanted = new Map(ports.map((port) => [port.key, port]));
    const closed: number[] = [];
    const opened: ListenerPort[] = [];
    const kept: ListenerPort[] = [];
    for (const listener of [...this.#byKey.values()]) {
      const port = wanted.get(listener.port.key);
      if (port !== undefined && isSameListener(listener.port, port)) continue;
      this.#byKey.delete(listener.port.key);
      closed.push(listener.number);
      this.#deleteIfUnused(listener);
    }
    for (const port of wanted.values()) {
      let listener = this.#byKey.get(port.key);
      if (listener === undefined) {
        listener = this.#newListener(port);
        opened.push({ listener: listener.number, port });
      } else kept.push({ listener: listener.number, port });
      if (JSON.stringify(listener.port.access.allowFrom) !== JSON.stringify(port.access.allowFrom))
        this.#tally(listener).totals.admitted = 0;
      listener.port = port;
      listener.isLimited = findLimit(port.access) !== undefined;
      listener.allowsKernel = choosePath(port).path === 'kernel';
      listener.backends = new Map(port.backends.map((backend) => [backend.key, backend]));
      listener.hasStandInRoutes = false;
      this.#setRoute(listener);
      const { flowsPerSecondMax } = port.access;
      if (listener.rates?.perSecond !== flowsPerSecondMax)
        listener.rates =
          flowsPerSecondMax === 0
            ? undefined
            : new ClientRates(flowsPerSecondMax, hashText(port.key, this.#seed));
      listener.tasks = new Map(
        port.backends.map(({ key }) => [key, listener?.tasks.get(key) ?? newTaskCounts()]),
      );
      listener.balancer.configure(port.balance);
      listener.balancer.replace(port.backends, nowMs);
    }
    return { closed, opened, kept };
  }

  changeTasks({ serviceId, removed, set, refusedCount }: TasksChange, nowMs: number): void {
    for (const listener of this.#byKey.values()) {
      const { port, backends, tasks, balancer } = listener;
      if (port.serviceId !== serviceId || port.mode !== 'ingress') continue;
      listener.port = { ...port, refusedCount };
      const changed = backendsOf(set, port.balance);
      for (const key of removed) {
        backends.delete(key);
        tasks.delete(key);
      }
      for (const backend of changed) {
        backends.set(backend.key, backend);
        tasks.set(backend.key, tasks.get(backend.key) ?? newTaskCounts());
      }
      balancer.change(removed, changed, nowMs);
    }
  }

  /**
   * Registers a UDP flow inherited from the previous process, so that the client's next datagram gets the same task.
   *
   * @returns The port's listener, if it is still published.
   */
  resume(
    key: string,
    address: string,
    port: number,
    taskId: string,
    nowMs: number,
  ): number | undefined {
    const listener = this.#byKey.get(key);
    if (listener === undefined) return undefined;
    // Inherited flows expire after the UDP idle timeout, as they would have in the previous process.
    listener.resumable ??= { tasks: new Map(), untilMs: nowMs + IDLE_MS.proxiedUdp };
    listener.resumable.tasks.set(clientKey(addressWords(address), port), taskId);
    return listener.number;
  }

  accepted(number: number, nowMs: number): void {
    const listener = this.#byNumber.get(number);
    if (listener === undefined) return;
    listener.proxy.accepted += 1;
    listener.proxy.active += 1;
    if (listener.port.protocol === 'udp') this.#tally(listener).addDatagramFlow(nowMs);
  }

  choose(
    number: number,
    clientAddress: string,
    clientPort: number,
    tried: readonly Ticket[],
    nowMs: number,
  ): ChosenBackend | 'refused' | undefined {
    const listener = this.#byNumber.get(number);
    if (listener === undefined || tried.length >= ATTEMPTS_MAX) return undefined;
    this.#readClient(clientAddress);
    const { balancer, port } = listener;
    // Access is checked once, not again for each backend tried.
    const refusal = tried.length === 0 ? this.#refusalOf(listener, clientPort, nowMs) : undefined;
    if (port.access.allowFrom !== undefined && refusal !== 'allow_from')
      this.#tally(listener).add('admitted', nowMs);
    if (refusal !== undefined) {
      this.#tally(listener).add(refusal === 'allow_from' ? 'denied' : 'limited', nowMs);
      listener.refusals[refusal] += 1;
      return 'refused';
    }
    if (isProvisional(listener.route)) this.#checkRoute(listener);
    const ports = (clientPort << 16) | port.port;
    const ticket =
      this.#resumed(listener, clientPort, nowMs) ??
      (tried.length === 0 ? this.#detoured(listener, clientPort) : undefined) ??
      balancer.choose(this.#client, ports, nowMs, tried);
    if (ticket === NO_BACKEND) return undefined;
    const backend = listener.backends.get(balancer.keyOf(ticket) ?? '');
    if (backend === undefined) return undefined;
    // A client on the node's loopback is local, and programs such as Redis admit it only if it looks so.
    const inside = port.mode === 'host' && isOnLoopback(clientAddress) && port.backends[0];
    const { address, netns, source } = inside || backend;
    if (netns !== undefined && source !== undefined && !listener.hasStandInRoutes) {
      this.routeStandIn?.(netns, { source, destination: address });
      listener.hasStandInRoutes = true;
    }
    listener.ticketCount += 1;
    const connectMs = connectTimeoutMs(tried.length, balancer.usableCount);
    const proxyProtocol = proxyProtocolOf(port);
    const isOnIngress = !inside && !isInside(listener.route);
    const link = isOnIngress && netns === undefined ? this.ingressLink : undefined;
    const isPreserved = port.clientAddress === 'preserve' && isOnIngress;
    const targets = isPreserved && this.#clientTargets(clientAddress, port.protocol, backend);
    return {
      ticket,
      address,
      port: port.targetPort,
      connectMs,
      ...(netns !== undefined && { netns }),
      ...(source !== undefined && { source }),
      ...(link !== undefined && { link }),
      ...targets,
      ...(port.mode === 'host' && { isHostMode: true }),
      ...(proxyProtocol !== undefined && { proxyProtocol }),
    };
  }

  canPreselect(number: number, nowMs: number): boolean {
    const listener = this.#byNumber.get(number);
    if (listener === undefined || listener.isLimited) return false;
    if (this.#mayDetour(listener)) return false;
    // In host mode the route depends on the client.
    if (listener.route !== undefined) return false;
    return listener.resumable === undefined && listener.balancer.isPredictable(nowMs);
  }

  returned(number: number, ticket: Ticket): void {
    const listener = this.#byNumber.get(number);
    if (listener === undefined) return;
    listener.ticketCount -= 1;
    listener.balancer.withdraw(ticket);
  }

  /**
   * Whether an open flow may keep using its backend, instead of being reset or moved. Always true once the port is no
   * longer published: its backend list is then not updated, and its remaining flows are left to finish.
   */
  keepsBackend(number: number, ticket: Ticket, isTcp: boolean): boolean {
    const listener = this.#byNumber.get(number);
    if (listener === undefined) return false;
    return (
      this.#byKey.get(listener.port.key) !== listener ||
      keepsBackend(listener.balancer, ticket, isTcp)
    );
  }

  connected(number: number, ticket: Ticket, latencyMs: number, nowMs: number): void {
    const listener = this.#byNumber.get(number);
    if (listener === undefined) return;
    countConnect(listener, listener.proxy, ticket, latencyMs);
    listener.balancer.connected(ticket, latencyMs);
    this.#tally(listener).add('connected', nowMs);
  }

  responded(
    number: number,
    ticket: Ticket,
    nowMs: number,
    waitedMs?: number,
    response: BackendResponse = 'data',
  ): void {
    const listener = this.#byNumber.get(number);
    if (listener === undefined) return;
    const tally = this.#tally(listener);
    if (response === 'late' || listener.port.protocol === 'udp') tally.retract('silent');
    if (response !== 'none') tally.add('answered', nowMs);
    else if (waitedMs !== undefined) tally.add('closed', nowMs);
    // Do not report a late response as a success: the balancer has already counted that flow as a timeout.
    if (response !== 'late') listener.balancer.succeeded(ticket, nowMs, waitedMs);
  }

  timedOut(number: number, ticket: Ticket, nowMs: number): void {
    const listener = this.#byNumber.get(number);
    if (listener === undefined) return;
    listener.balancer.timedOut(ticket, nowMs);
    this.#tally(listener).add('silent', nowMs);
  }

  failed(number: number, ticket: Ticket, nowMs: number): void {
    const listener = this.#byNumber.get(number);
    if (listener === undefined) return;
    this.#countFailure(listener, listener.proxy, ticket);
    listener.balancer.failed(ticket, nowMs);
  }

  released(number: number, ticket: Ticket): void {
    const listener = this.#byNumber.get(number);
    if (listener === undefined) return;
    listener.ticketCount -= 1;
    listener.balancer.ended(ticket);
  }

  ended(number: number, end: FlowEnd, bytesUp: number, bytesDown: number, nowMs: number): void {
    const listener = this.#byNumber.get(number);
    if (listener === undefined) return;
    const tally = this.#tally(listener);
    const outcome = UNOPENED[end];
    if (outcome !== undefined) tally.add(outcome, nowMs);
    else if (end === 'backend_reset' && bytesDown === 0) tally.add('reset', nowMs);
    if (listener.port.protocol === 'udp' && (outcome !== undefined || end === 'refused')) {
      tally.retract('connected');
      tally.retract('silent');
    }
    this.#countEnd(listener, listener.proxy, end, bytesUp, bytesDown);
  }

  /**
   * Exposes a port's balancer, backends and counters to the eBPF path. `undefined` until this node has joined the
   * ingress network.
   */
  offloadView(number: number) {
    const listener = this.#byNumber.get(number);
    if (listener === undefined || this.#subnets === undefined) return undefined;
    const { port, balancer, backends, kernel } = listener;
    const adopted = () => {
      kernel.active += 1;
      this.offloadedCount += 1;
    };
    const counters: FlowCounters = {
      adopted,
      tally: () => this.#tally(listener),
      opened: (nowMs) => {
        listener.admittedMs = nowMs;
        if (listener.port.access.allowFrom) this.#tally(listener).add('admitted', nowMs);
      },
      connected: (ticket, latencyMs) => {
        adopted();
        kernel.accepted += 1;
        countConnect(listener, kernel, ticket, latencyMs);
      },
      failed: (ticket) => this.#countFailure(listener, kernel, ticket),
      ended: (end, bytesUp, bytesDown) => {
        this.offloadedCount -= 1;
        this.#countEnd(listener, kernel, end, bytesUp, bytesDown);
      },
    };
    return {
      port,
      balancer,
      backends: isInside(listener.route) ? new Map<string, Backend>() : backends,
      counters,
      needsProxy: !listener.allowsKernel || isInside(listener.route),
      targetsOf: (backend: Backend) => this.#clientTargets('', port.protocol, backend),
    };
  }

  /**
   * Counts connection attempts that the host's firewall blocked, per published port. A port is skipped if the firewall
   * has let no client through within `EXPECTED_MS`, on the assumption that the operator blocked it on purpose.
   */
  countBlocked(clients: readonly BlockedClient[], nowMs: number): PortOutcomes[] {
    const table = new OutcomeTable('port');
    const byPort = groupBy(
      clients.toSorted((a, b) => b.ageMs - a.ageMs),
      ({ port }) => port,
    );
    for (const { port, admittedMs } of this.#byKey.values()) {
      if (nowMs - admittedMs >= EXPECTED_MS) continue;
      const packed = packPort(port.protocol, port.port);
      for (const { ageMs } of byPort.get(packed) ?? [])
        table.tally(port.serviceId, packed).add('blocked', nowMs - ageMs);
    }
    return table.read(nowMs);
  }

  /**
   * Readmits the backends that were ejected during a fault injection test that began at `sinceMs`.
   * @returns The ids of the listeners that had ejected backends.
   */
  forgetFault(sinceMs: number): number[] {
    return [...this.#byNumber].flatMap(([number, { balancer }]) => {
      const { ejected } = balancer.counts;
      balancer.forgetFault(sinceMs);
      return ejected > 0 ? number : [];
    });
  }

  /** Counts the open and connecting TCP flows to a task, including those on ports that are no longer published. */
  flowsTo(taskId: string): number {
    let count = 0;
    // Count only TCP: a drain waits for this number to reach zero, and UDP flows never close.
    for (const { port, balancer } of this.#byNumber.values())
      if (port.protocol === 'tcp') count += balancer.activeOf(taskId);
    return count;
  }

  /**
   * Lists the open flows of one service (by id or name) or of all services, even on ports that are no longer published.
   *
   * @param find Fetches the flows of the given listeners, and may truncate its result.
   * @returns The fetched flows, and the `total` number of open flows regardless of truncation.
   */
  listFlows(
    service: string | undefined,
    find: (listeners: ReadonlySet<number>) => readonly OpenFlow[],
    nowMs: number,
  ): { total: number; flows: FlowItem[] } {
    const wanted = this.#byNumber
      .values()
      .filter(
        ({ port }) =>
          service === undefined || service === port.serviceId || service === port.serviceName,
      )
      .toArray();
    const flows = find(new Set(wanted.map(({ number }) => number))).flatMap((flow) => {
      const { listener, ticket, clientAddress, clientPort, startedMs, ...driverFields } = flow;
      const found = this.#byNumber.get(listener);
      if (found === undefined) return [];
      const { port, balancer, backends } = found;
      const taskId = ticket === undefined ? undefined : balancer.keyOf(ticket);
      const address = backends.get(taskId ?? '')?.address;
      return {
        client: clientAddress.replace(/^::ffff:/, ''),
        clientPort,
        port: port.key,
        serviceId: port.serviceId,
        serviceName: port.serviceName,
        ...(taskId !== undefined && { taskId }),
        ...(address !== undefined && {
          backend: formatHostPort({ address, port: port.targetPort }),
        }),
        ageMs: Math.round(nowMs - startedMs),
        ...driverFields,
      };
    });
    return { total: wanted.reduce((sum, listener) => sum + countOpen(listener), 0), flows };
  }

  findRoute(number: number): HostRoute | undefined {
    return this.#byNumber.get(number)?.route;
  }

  findPort(number: number): PublishedPort | undefined {
    return this.#byNumber.get(number)?.port;
  }

  /**
   * Returns per-port counters for the flows of either the userspace proxy or the eBPF programs (`kernel`). Callers add
   * the two results, so counters that cover both (ejections, per-task counts) are included only for the proxy.
   */
  stats(executor: 'proxy' | 'kernel' = 'proxy'): readonly PortStats[] {
    const isProxy = executor === 'proxy';
    return Array.from(
      this.#byKey.values(),
      ({ port, balancer, refusals, tasks, [executor]: tally }) => ({
        key: port.key,
        serviceId: port.serviceId,
        serviceName: port.serviceName,
        mode: port.mode,
        ...tally,
        ends: { ...tally.ends },
        refusals: isProxy ? { ...refusals } : zeros(REFUSALS),
        tasks: Array.from(tasks, ([taskId, counts]) =>
          isProxy
            ? { taskId, active: balancer.activeOf(taskId), ...counts }
            : { taskId, active: 0, ...newTaskCounts() },
        ),
        ejections: isProxy ? balancer.ejectionsTotal : 0,
        refusedBackends: port.refusedCount,
        backends: balancer.counts,
      }),
    );
  }

  #tally({ port }: Listener): OutcomeTally {
    return this.outcomes.tally(port.serviceId, packPort(port.protocol, port.port));
  }

  #setRoute(listener: Listener): void {
    const { port } = listener;
    if (port.mode !== 'host') return;
    const route = this.#subnets ? chooseHostRoute(port, this.findListeners) : 'no_link';
    listener.route = route;
    for (const task of port.backends) listener.backends.set(task.key, routedBackend(task, route));
  }

  #checkRoute(listener: Listener): void {
    const before = listener.route;
    this.#setRoute(listener);
    if (listener.route !== before) this.#onEjected?.(listener.number);
  }

  #countFailure(listener: Listener, tally: FlowTally, ticket: Ticket): void {
    const { balancer, tasks } = listener;
    this.#checkRoute(listener);
    listener.hasStandInRoutes = false;
    tally.connectFailures += 1;
    const taskId = balancer.keyOf(ticket) ?? '';
    const task = tasks.get(taskId);
    if (task === undefined) return;
    task.connectFailures += 1;
    this.#onFailed?.(taskId);
  }

  #countEnd(listener: Listener, tally: FlowTally, end: FlowEnd, up: number, down: number): void {
    tally.ends[end] += 1;
    tally.active -= 1;
    tally.bytesUp += up;
    tally.bytesDown += down;
    this.#deleteIfUnused(listener);
  }

  /** Deletes a closed listener once its last flow has ended. */
  #deleteIfUnused(listener: Listener): void {
    if (countOpen(listener) === 0 && this.#byKey.get(listener.port.key) !== listener)
      this.#byNumber.delete(listener.number);
  }

  #newListener(port: PublishedPort): Listener {
    const number = this.#nextNumber++;
    const nodeSeed = hashText(port.key, this.#seed) >>> 0;
    const sharedSeed = hashText(port.serviceId, 0);
    const onEjected = () => this.#onEjected?.(number);
    const balancer = new Balancer(port.balance, nodeSeed, sharedSeed, onEjected);
    const listener = new Listener(number, port, balancer);
    this.#byKey.set(port.key, listener);
    this.#byNumber.set(number, listener);
    return listener;
  }

  #resumed(listener: Listener, clientPort: number, nowMs: number): Ticket | undefined {
    if (listener.resumable === undefined) return undefined;
    const { tasks, untilMs } = listener.resumable;
    if (nowMs >= untilMs) tasks.clear();
    const key = clientKey(this.#client, clientPort);
    const ticket = resumeDatagrams(listener.balancer, tasks.get(key) ?? '');
    tasks.delete(key);
    if (tasks.size === 0) listener.resumable = undefined;
    return ticket;
  }

  #mayDetour({ port, allowsKernel }: Listener): boolean {
    return this.findDetour !== undefined && port.protocol === 'udp' && allowsKernel;
  }

  #detoured(listener: Listener, clientPort: number): Ticket | undefined {
    if (!this.#mayDetour(listener)) return undefined;
    const number = this.findDetour?.([...this.#client], clientPort, listener.port.port);
    for (const { key, address } of number === undefined ? [] : listener.backends.values())
      if (numberOfAddress([...addressWords(address)]) === number)
        return resumeDatagrams(listener.balancer, key);
    return undefined;
  }

  #refusalOf(listener: Listener, clientPort: number, nowMs: number): Refusal | undefined {
    const { port, rates, ticketCount, resumable } = listener;
    const { allowFrom, openFlowsMax } = port.access;
    if (allowFrom !== undefined && !rangesInclude(allowFrom, this.#client)) return 'allow_from';
    if (openFlowsMax > 0 && ticketCount >= openFlowsMax) return 'connections_max';
    // Inherited flows all arrive at once, but they are not new.
    if (resumable?.tasks.has(clientKey(this.#client, clientPort))) return undefined;
    return rates?.take(this.#client, nowMs) === false ? 'rate' : undefined;
  }

  /**
   * Decides whether the proxy may connect to the backend from the client's own IP address (`asClient`). If so, also
   * returns the backend's IPv6 address (`address6`) where IPv6 clients need it.
   */
  #clientTargets(
    clientAddress: string,
    protocol: PublishedPort['protocol'],
    { address, address6, answersDatagrams = false, answersDatagrams6 = false }: Backend,
  ): Pick<ChosenBackend, 'asClient' | 'address6'> {
    const isTcp = protocol === 'tcp';
    const accepts4 =
      !address.includes(':') && (isTcp || answersDatagrams) && this.#routesBack('ipv4');
    const target6 = address6 ?? (address.includes(':') ? address : undefined);
    const accepts6 =
      target6 !== undefined && (isTcp || answersDatagrams6) && this.#routesBack('ipv6');
    // One flag (`asClient`) makes the proxy keep the source IP of both IPv4 and IPv6 clients. So if that cannot work
    // for IPv4, leave it off for IPv6 too, unless the backend has only an IPv6 address.
    if (!accepts4 && !(accepts6 && target6 === address)) return {};
    const targets = {
      asClient: true,
      ...(accepts6 && target6 !== address && { address6: target6 }),
    };
    // The address is empty when a backend is chosen in advance for a future client. The proxy then decides for itself
    // whether that client's source IP can be preserved.
    if (clientAddress === '') return targets;
    if (!ipaddr.isValid(clientAddress)) return {};
    const client = ipaddr.process(clientAddress);
    const isAccepted = client.kind() === 'ipv6' ? accepts6 : accepts4;
    return isAccepted && this.#isRoutable(client) ? targets : {};
  }

  /** Returns whether responses to clients of this family are routed back through this node. */
  #routesBack(kind: 'ipv4' | 'ipv6'): boolean {
    return this.#subnets?.some(([subnet]) => subnet.kind() === kind) === true;
  }

  /** Whether a task could route replies to this client address, so that it can be preserved as the source. */
  #isRoutable(client: ipaddr.IPv4 | ipaddr.IPv6): boolean {
    if (!CLIENT_RANGES.has(client.range())) return false;
    // Exclude clients inside the ingress subnet: replies would go to the overlay endpoint with that address.
    return (
      this.#subnets?.some(
        ([subnet, bits]) => subnet.kind() === client.kind() && client.match(subnet, bits),
      ) !== true
    );
  }

  #readClient(address: string): void {
    // Skip parsing if the client address is the same as in the last call. That is common, because backends are chosen
    // in batches for future clients, always with an empty address.
    if (address === this.#clientText) return;
    this.#clientText = address;
    this.#client.set(addressWords(address));
  }
}

const clientKey = (words: Int32Array, port: number) => `${words.join()} ${port}`;

/**
 * Keeps an existing UDP flow on the task that eBPF or the previous process chose for it, and returns that backend's
 * handle. Returns `undefined` if the flow needs a new backend, for example because the task is draining.
 */
function resumeDatagrams(balancer: Balancer, taskId: string): Ticket | undefined {
  return keepsBackend(balancer, balancer.findTicket(taskId), false)
    ? balancer.resume(taskId)
    : undefined;
}

function countConnect({ tasks, balancer }: Listener, tally: FlowTally, ticket: Ticket, ms: number) {
  tally.connects += 1;
  tally.connectMsTotal += ms;
  const task = tasks.get(balancer.keyOf(ticket) ?? '');
  if (task !== undefined) task.connects += 1;
}

const countOpen = ({ proxy, kernel }: Listener) => proxy.active + kernel.active;

const newTaskCounts = () => ({ connects: 0, connectFailures: 0 });

function zeros<Word extends string>(words: readonly Word[]): Record<Word, number> {
  return Object.fromEntries(words.map((word) => [word, 0])) as Record<Word, number>;
}

function proxyProtocolOf({ clientAddress, protocol }: PublishedPort) {
  if (clientAddress === 'proxy-v2') return 'v2';
  return clientAddress === 'proxy-v1' && protocol === 'tcp' ? 'v1' : undefined;
}

/** The ports have the same key. Their policies change without a new listener. */
const isSameFrontend = compareFields<Frontend>({
  serviceId: 'value',
  mode: 'value',
  floating: (a, b) => a?.number === b?.number,
  key: 'ignored',
  protocol: 'ignored',
  port: 'ignored',
  targetPort: 'ignored',
  serviceName: 'ignored',
});

function isSameListener(a: PublishedPort, b: PublishedPort): boolean {
  if (!isSameFrontend(a, b)) return false;
  // A host-mode port belongs to one task, so a different task needs a new listener.
  return a.mode === 'ingress' || a.backends[0]?.key === b.backends[0]?.key;
}
