import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { addHousekeeping } from '../../../../base/io/housekeeping.ts';
import type { FlowItem } from '../../../../model/listings.ts';
import type { PortOutcomes } from '../../../../model/outcomes.ts';
import type { IngressLink, PortState, PublishedPort } from '../../model.ts';
import type { FindDetour, FlowOffload } from '../../offload.ts';
import { GONE_GRACE_MS } from '../../policy.ts';
import type { FindListeners } from '../../ports/host-routes.ts';
import type { TasksChange } from '../../ports/ingress-tasks.ts';
import { NodePorts, type NodePortsOptions } from '../../ports/node-ports.ts';
import { type PortStats, PortTable } from '../../ports/port-table.ts';
import { addPortStats, endedCounters } from '../../ports/port-totals.ts';
import type { RouteStandIn } from '../../ports/stand-ins.ts';
import { bindAddresses, type OwnAddress } from '../core/bind.ts';
import type { DetachedSocket, ProxyDriver, ProxyPolicy } from '../core/proxy-driver.ts';
import { listOwnAddresses } from './own-addresses.ts';

export interface IngressOptions extends NodePortsOptions {
  /** Random and specific to this node. */
  readonly seed: number;
  readonly driver: (policy: ProxyPolicy) => ProxyDriver;
  readonly findDetour?: FindDetour;
  readonly findListeners?: FindListeners;
  readonly routeStandIn?: RouteStandIn;
  readonly onFlowFailed?: (taskId: string) => void;
  /** Default: the addresses of the host's interfaces. */
  readonly ownAddresses?: () => readonly OwnAddress[];
  /** Schedules the retries of ports that failed to open, and the checks for changed addresses. */
  readonly repeat?: typeof addHousekeeping;
  readonly goneGraceMs?: number;
}

interface OpenPort {
  port: PublishedPort;
  addresses: readonly string[];
  omittedCount: number;
  /** `state` is absent until the first attempt to open the port has ended. */
  state?: PortState;
  isOpening: boolean;
  /** The addresses have changed while it was being opened. */
  isStale: boolean;
}

/** A UDP flow of a retired process. It has a `socket` if that process keeps one open for its successor. */
export type RetiredFlow = FlowItem & { readonly socket?: DetachedSocket };

export type IngressStats = ReturnType<Ingress['stats']>;

/**
 * Serves the published ports of one node: listens on them and balances their flows. It works without the agent.
 *
 * One `PortTable` decides for two executors: a `ProxyDriver`, and the kernel path behind `NodePorts`. A change of
 * backends takes these steps:
 *
 * 1. The driver returns the backends that it was given in advance, so that the balancer's turn is right.
 * 2. The table changes, and new flows of both executors follow it.
 * 3. UDP flows leave the backends that they may not keep.
 * 4. After `GONE_GRACE_MS` the connections to removed tasks are reset.
 */
export class Ingress {
  readonly ports: NodePorts;
  readonly #core: PortTable;
  readonly #driver: ProxyDriver;
  readonly #options: IngressOptions;
  /** The key is the listener. */
  readonly #ports = new Map<number, OpenPort>();
  #own: readonly OwnAddress[] = [];
  readonly #stopRetries: () => void;
  /** The kernel path's counters, after this process has left that path to another. */
  #endedCounters: readonly PortStats[] = [];
  #goneTimer: NodeJS.Timeout | undefined;
  #defersUdp = false;
  #isClosed = false;

  constructor(options: IngressOptions) {
    this.#options = options;
    const core = new PortTable(options.seed, options.onFlowFailed, (listener) =>
      // The executor that has caused the ejection is still in the middle of its events.
      queueMicrotask(() => this.#onEjected(listener)),
    );
    core.findListeners = options.findListeners;
    core.routeStandIn = options.routeStandIn;
    this.#core = core;
    this.ports = new NodePorts(core, options);
    const now = () => performance.now();
    this.#driver = options.driver({
      accepted: (listener) => core.accepted(listener, now()),
      choose: (listener, address, port, tried) =>
        core.choose(listener, address, port, tried, now()),
      canPreselect: (listener) => core.canPreselect(listener, now()),
      returned: (listener, ticket) => core.returned(listener, ticket),
      isLive: (listener, ticket) => core.keepsBackend(listener, ticket, true),
      keepsDatagrams: (listener, ticket) => core.keepsBackend(listener, ticket, false),
      connected: (listener, ticket, latencyMs) =>
        core.connected(listener, ticket, latencyMs, now()),
      responded: (listener, ticket, waitedMs, response) =>
        core.responded(listener, ticket, now(), waitedMs, response),
      timedOut: (listener, ticket) => core.timedOut(listener, ticket, now()),
      failed: (listener, ticket) => core.failed(listener, ticket, now()),
      released: (listener, ticket) => core.released(listener, ticket),
      ended: (listener, end, up, down) => core.ended(listener, end, up, down, now()),
    });
    this.#stopRetries = (options.repeat ?? addHousekeeping)(() => this.#openPorts(true));
  }

  /** Call it before the first ports, and with `undefined` before the kernel path closes. */
  setOffload(offload: FlowOffload | undefined): void {
    this.#endedCounters = endedCounters(this.ports.stats().ports);
    this.ports.offload = offload;
  }

  /** New flows reach the tasks on the ingress network through this link. */
  setLink(link: IngressLink): void {
    if (this.#isClosed) return;
    this.#driver.returnPreselected();
    this.#core.ingressLink = link;
  }

  /** Applies the ports to all new flows. @param ingressSubnets As in `PortTable.setIngressSubnets`. */
  update(ports: readonly PublishedPort[], ingressSubnets?: readonly string[]): void {
    if (this.#isClosed) return;
    const { offload } = this.ports;
    // Count pending flows while their tasks are still known.
    offload?.deliverEvents();
    this.#driver.returnPreselected();
    this.#core.findDetour = offload && this.#options.findDetour?.bind(undefined, offload.detours);
    this.#core.setIngressSubnets(ingressSubnets);
    const changes = this.#core.apply(ports, performance.now());
    const { closed, opened, kept } = changes;
    this.#driver.moveGone?.();
    for (const listener of closed) this.#close(listener);
    for (const { listener, port } of kept) {
      const open = this.#ports.get(listener);
      if (open !== undefined) open.port = port;
    }
    for (const { listener, port } of opened)
      this.#ports.set(listener, {
        port,
        addresses: [],
        omittedCount: 0,
        isOpening: false,
        isStale: false,
      });
    this.#openPorts(false);
    this.ports.update(changes);
    this.#resetGoneLater();
  }

  /** Applies changes of endpoints alone, which is cheaper than `update`. */
  changeTasks(changes: readonly TasksChange[]): void {
    if (this.#isClosed || changes.length === 0) return;
    this.ports.offload?.deliverEvents();
    this.#driver.returnPreselected();
    for (const change of changes) this.#core.changeTasks(change, performance.now());
    this.#driver.moveGone?.();
    this.ports.changeTasks(changes);
    this.#resetGoneLater();
  }

  /** Both executors hold choices that were made in advance: the driver's queue, and the slots in the BPF maps. */
  #onEjected(listener: number): void {
    if (this.#isClosed) return;
    this.#driver.returnPreselected();
    this.ports.refresh(listener);
  }

  #resetGoneLater(): void {
    this.#goneTimer ??= setTimeout(() => {
      this.#goneTimer = undefined;
      this.#driver.resetGone();
    }, this.#options.goneGraceMs ?? GONE_GRACE_MS).unref();
  }

  /** Counts the open and connecting TCP flows to a task; at least 1 while those of an earlier process are unknown. */
  flowsTo(taskId: string): number {
    this.#deliverEvents();
    return Math.max(this.#core.flowsTo(taskId), this.ports.offload?.isAdopting ? 1 : 0);
  }

  /** Returns at most `countMax` open flows of one service (id or name) or of all. `total` counts all of them. */
  flows(service: string | undefined, countMax: number): { total: number; flows: FlowItem[] } {
    this.#deliverEvents();
    const find = (listeners: ReadonlySet<number>) => {
      const inKernel = this.ports.flows(listeners, countMax);
      return [...inKernel, ...this.#driver.flows(listeners, countMax - inKernel.length)];
    };
    return this.#core.listFlows(service, find, performance.now());
  }

  /** Returns only the proxy's flows, whose sockets are on this node. */
  proxiedFlows(service: string | undefined, countMax: number): FlowItem[] {
    this.#driver.deliverEvents();
    const find = (listeners: ReadonlySet<number>) => this.#driver.flows(listeners, countMax);
    return this.#core.listFlows(service, find, performance.now()).flows;
  }

  #deliverEvents(): void {
    this.#driver.deliverEvents();
    this.ports.offload?.deliverEvents();
  }

  portStates(): PortState[] {
    return [...this.#ports.values()].flatMap(({ state }) => state ?? []);
  }

  /** Returns the proxy's counters. `NodePorts.stats` has those of the kernel path. */
  stats() {
    // The balancers count a preselected backend as an active flow.
    this.#driver.returnPreselected();
    this.ports.offload?.deliverEvents();
    return {
      flows: this.#driver.flowCount,
      datagramDrops: this.#driver.datagramDrops?.() ?? {},
      ports: addPortStats(this.#core.stats(), this.#endedCounters),
    };
  }

  /** See `Balancer.forgetFault`. */
  forgetFault(sinceMs: number): void {
    this.#deliverEvents();
    for (const listener of this.#core.forgetFault(sinceMs)) this.ports.refresh(listener);
  }

  /** Returns the recent outcomes of clients, on the kernel path and through the proxy. */
  outcomes(): PortOutcomes[] {
    this.#deliverEvents();
    const blocked = this.ports.offload?.blockedClients() ?? [];
    const nowMs = performance.now();
    return [...this.#core.outcomes.read(nowMs), ...this.#core.countBlocked(blocked, nowMs)];
  }

  /** Resolves when each port is open or has failed to open. */
  async opened(): Promise<void> {
    for (const open of this.#ports.values()) while (open.isOpening) await setImmediate();
  }

  /**
   * Closes all listeners for good; TCP flows continue.
   *
   * @param keepsSockets Keeps the UDP flows' sockets open until `closeDetached`, if the driver can.
   * @returns The UDP flows, for a successor's `resume`.
   */
  retire(keepsSockets = false): readonly RetiredFlow[] {
    this.#driver.deliverEvents();
    const udp = this.#ports
      .entries()
      .filter(([, { port }]) => port.protocol === 'udp')
      .toArray();
    const listeners = udp.map(([listener]) => listener);
    const detach = keepsSockets ? this.#driver.detach?.bind(this.#driver) : undefined;
    const find = () =>
      detach ? listeners.flatMap(detach) : this.#driver.flows(new Set(listeners), Infinity);
    const { flows } = this.#core.listFlows(undefined, find, performance.now());
    this.#isClosed = true;
    for (const listener of [...this.#ports.keys()]) this.#close(listener);
    return flows;
  }

  closeDetached(): void {
    this.#driver.closeDetached?.();
  }

  /**
   * Keeps the UDP ports closed until `resume`. Two processes can accept on one TCP listener, but two that read one UDP
   * socket would split its flows between tasks.
   */
  deferUdp(): void {
    this.#defersUdp = true;
  }

  /**
   * Further datagrams of these flows go to the same tasks. After `deferUdp` they also use the same sockets, and the TCP
   * connections that the predecessor has left in the accept queues are served.
   */
  resume(flows: readonly RetiredFlow[]): void {
    const nowMs = performance.now();
    for (const { port, client, clientPort, taskId = '', socket } of flows) {
      const listener = this.#core.resume(port, client, clientPort, taskId, nowMs);
      if (listener !== undefined && socket !== undefined && this.#defersUdp)
        this.#driver.adopt?.(listener, client, clientPort, socket);
    }
    if (!this.#defersUdp) return;
    this.#defersUdp = false;
    this.#driver.acceptQueued?.();
    // Also retries a TCP port that the predecessor opened too late to pass it on.
    this.#openPorts(true);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopRetries();
    clearTimeout(this.#goneTimer);
    this.#ports.clear();
    await this.#driver.stop();
  }

  /** Opens or moves ports whose addresses have changed. With `isRetry` it also tries those that failed before. */
  #openPorts(isRetry: boolean): void {
    const isBound = this.#ports.values().some(({ port }) => port.bind && !port.floating);
    if (isBound) this.#own = (this.#options.ownAddresses ?? listOwnAddresses)();
    for (const [listener, open] of this.#ports) {
      if (this.#defersUdp && open.port.protocol === 'udp') continue;
      const { addresses, omitted } = this.#addressesOf(open.port);
      const before = isRetry ? (open.state?.openAt ?? []) : open.addresses;
      const isSame = addresses.join() === before.join() && omitted === open.omittedCount;
      if (!isSame || (open.state === undefined && !open.isOpening)) void this.#open(listener, open);
    }
  }

  async #open(listener: number, open: OpenPort): Promise<void> {
    open.isStale = open.isOpening;
    if (open.isOpening) return;
    open.isOpening = true;
    do {
      open.isStale = false;
      const { key, serviceId, protocol, port, bind } = open.port;
      const { addresses, omitted } = this.#addressesOf(open.port);
      open.addresses = addresses;
      open.omittedCount = omitted;
      const failures = await this.#driver.open(listener, protocol, port, addresses);
      // The port may have been removed meanwhile.
      if (this.#ports.get(listener) !== open) {
        this.#driver.close(listener);
        break;
      }
      const openAt = addresses.filter(
        (address) => !failures.some((failure) => failure.address === address),
      );
      // A missing address is no problem if the port is bound to some: the next check will omit or retry it.
      const failure = failures.find(({ errno }) => errno !== 'EADDRNOTAVAIL' || bind === undefined);
      const state = { key, serviceId, openAt, failure, omittedCount: omitted };
      if (isDeepStrictEqual(state, open.state)) continue;
      open.state = state;
      this.ports.setState(state);
    } while (open.isStale);
    open.isOpening = false;
  }

  #addressesOf({ floating, bind }: PublishedPort): ReturnType<typeof bindAddresses> {
    return floating
      ? { addresses: floating.addresses, omitted: 0 }
      : bindAddresses(bind, this.#own);
  }

  #close(listener: number): void {
    this.#ports.delete(listener);
    this.#driver.close(listener);
  }
}
