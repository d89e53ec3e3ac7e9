import { randomInt } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { mapInfo } from '../../../kernel/io/bpf.ts';
import type { KernelHost, KernelServices } from '../../../kernel/io/kernel-path.ts';
import type { Started } from '../../../kernel/io/start.ts';
import { decode, encode, type Fields, indexKey, MAPS } from '../../../kernel/wire/layout.ts';
import type { TablesUpdate } from '../../../overlay/index.ts';
import { formatAddress } from '../../../wire/address.ts';
import type { FlowOffload, FlowService, FrontendId, KernelFlow } from '../../offload.ts';
import { GONE_GRACE_MS, type KernelObstacle } from '../../policy.ts';
import { FlowAccounting } from '../core/flow-accounting.ts';
import { FlowSender } from '../core/flow-sender.ts';
import { FlowStore } from '../core/flow-store.ts';
import { FlowSweep } from '../core/flow-sweep.ts';
import type { FragmentQueue } from '../core/fragment-queue.ts';
import { KernelVips } from '../core/kernel-vips.ts';
import { ServiceTables } from '../core/service-tables.ts';
import { type FlowParts, Upcalls } from '../core/upcalls.ts';
import { BalancerTap } from './balancer-tap.ts';
import { EventRing } from './event-ring.ts';
import { EventWakeups } from './event-wakeups.ts';
import { ExternalDevices } from './external-devices.ts';
import { type FirewallOptions, PortsFirewall } from './firewall.ts';

/** The map is polled this often while fragments wait for their first one. */
const FRAGMENT_POLL_MS = 5;
const SWEEP_INTERVAL_MS = 60_000;
/** A timer may fire slightly early by the clock of `performance.now`. */
const TIMER_MARGIN_MS = 10;

/**
 * Runs the cores that serve VIPs and published ports on the kernel path:
 *
 *   `set`, `remove` ──► ServiceTables ──► maps of services
 *   ring of events ──► FlowAccounting ──► balancers, whose ejections return to ServiceTables
 *   TAP `shoal-flows` ──► Upcalls ──► FlowSender ──► the same TAP
 *   timers ──► FlowSweep ──► maps of flows
 *
 * Pending events are delivered before each upcall and each batch of a sweep, so that neither evaluates a flow by an
 * outdated account. Writes to the maps go through `KernelHost.guard`, so an error ends the kernel path and not the
 * process.
 */
export class KernelFlows implements FlowOffload, KernelServices {
  readonly vips = new KernelVips(randomInt(2 ** 32), this);
  isAdopting = false;
  readonly #programs: Started['programs'];
  readonly #host: KernelHost;
  readonly #externalDevices: ExternalDevices;
  readonly #firewall: PortsFirewall;
  readonly #parts: FlowParts;
  readonly #sweep: FlowSweep;
  #tap: BalancerTap;
  readonly #ring: EventRing;
  readonly #wakeups: EventWakeups;
  readonly #sweeps: NodeJS.Timeout;
  #setup: Fields<'flow_setup'>;
  #sweepTimer: NodeJS.Timeout | undefined;
  #fragmentTimer: NodeJS.Timeout | undefined;
  #isSweeping = false;
  #isClosed = false;

  constructor({ programs, balancer }: Started, host: KernelHost, options: FirewallOptions) {
    const { maps } = programs;
    const tables = new ServiceTables(maps, mapInfo(maps.frontends.fd).entriesMax);
    // Both clocks are CLOCK_MONOTONIC.
    const originMs = Number(process.hrtime.bigint()) / 1e6 - performance.now();
    this.#programs = programs;
    this.#host = host;
    this.#externalDevices = new ExternalDevices(programs, host.state);
    this.#firewall = new PortsFirewall(programs, host.state, options);
    this.#parts = {
      tables,
      store: new FlowStore(maps),
      accounting: new FlowAccounting(tables, originMs, {
        tcp: mapInfo(maps.new_flows.fd).entriesMax,
        udp: mapInfo(maps.udp_flows.fd).entriesMax,
      }),
      sender: new FlowSender((frame) => this.#tap.write(frame)),
    };
    this.#sweep = new FlowSweep(this.#parts, programs.flowsMax);
    this.#ring = new EventRing(maps.events.fd, MAPS.events.entriesMax);
    this.#wakeups = new EventWakeups(
      maps,
      () =>
        this.deliverEvents() || (this.#setup.is_current !== 0 && this.#parts.accounting.isWaiting),
    );
    const upcalls = new Upcalls(this.#parts);
    this.#tap = new BalancerTap(balancer.fd, (frame) => {
      this.deliverEvents();
      upcalls.answer(frame, performance.now());
      this.#pollSoon(upcalls.fragments);
    });
    this.#setup = decode('flow_setup', maps.flow_setup.get(indexKey(0)) as Buffer);
    this.isAdopting = this.#setup.balancer !== 0;
    if (this.isAdopting) this.#run(this.#sweep.flows(performance.now()));
    this.#parts.store.confineUdp(programs.flowsMax);
    this.#writeSetup({ balancer: balancer.index, is_current: 1 });
    this.#sweeps = setInterval(() => this.#run(this.#sweepAll()), SWEEP_INTERVAL_MS);
  }

  /** Returns the veth that outside clients enter through, or 0 without published ports. */
  get entry(): number {
    return this.#parts.tables.hasPublishedPorts ? this.#setup.entry : 0;
  }

  setEntry(veth: number): void {
    this.#writeSetup({ entry: veth });
    this.refreshLinks();
  }

  hasLink(index: number): boolean {
    return this.#externalDevices.has(index);
  }

  get tapFd(): number {
    return this.#tap.fd;
  }

  replaceTap(fd: number): void {
    this.#tap = this.#tap.replace(fd);
  }

  refreshLinks(): void {
    if (this.entry === 0) return;
    this.#host.queue(async (netlink) => {
      if (await this.#firewall.open()) await this.#externalDevices.update(netlink);
    });
  }

  apply(update: TablesUpdate): void {
    // Count pending flows while their backends are still known.
    this.deliverEvents();
    this.vips.apply(update, performance.now());
    // A network enters the tables together with all its VIPs.
    if (update.segmentsSet.length > 0)
      this.#parts.tables.settleNetworks(new Set(update.segmentsSet.map(({ vni }) => vni)));
  }

  retainPorts(ids: readonly FrontendId[]): void {
    this.#host.guard(() => this.#parts.tables.settleNetworks(new Set([0]), ids));
  }

  set(service: FlowService, changed?: readonly string[]): void {
    this.#change(service, () => this.#parts.tables.set(service, performance.now(), changed));
  }

  remove(id: FrontendId): void {
    this.#change(id, () => this.#parts.tables.remove(id));
  }

  findObstacle(id: FrontendId): KernelObstacle | undefined {
    const { addresses, published } = this.#parts.tables.get(id)?.service ?? {};
    if (addresses?.length === 0) return 'maps_full';
    if (addresses?.every((one) => this.#externalDevices.isProxied(one))) return 'no_ethernet';
    const port = published ? (published.protocol << 16) | published.port : id.number;
    return this.#firewall.findObstacle(port, performance.now());
  }

  get proxiedLinks(): readonly string[] {
    return this.#externalDevices.proxiedLinks;
  }

  blockedClients() {
    return this.#firewall.blockedClients();
  }

  blockedTargets(): readonly number[] {
    return this.#firewall.blockedTargets();
  }

  /** Passes the pending events to the accounting. @returns Whether there were any. */
  deliverEvents(): boolean {
    const { accounting } = this.#parts;
    const nowMs = performance.now();
    const result = this.#ring.read(accounting.handle);
    this.#host.guard(() => accounting.tick(nowMs, result === 'full'));
    if (result === 'full') this.#sweepSoon();
    if (result !== 'empty') this.#wakeups.startTimer();
    return result !== 'empty';
  }

  flows(isWanted: (service: FlowService) => boolean, countMax: number): KernelFlow[] {
    const { store, accounting } = this.#parts;
    const found = new Map<number, KernelFlow>();
    for (const batch of accounting.isEmpty || this.#isClosed ? [] : store.open())
      for (const { key, flow } of batch) {
        if (found.size >= countMax) return [...found.values()];
        const entry = accounting.get(flow.id);
        if (entry === undefined || !isWanted(entry.service)) continue;
        found.set(flow.id, {
          service: entry.service,
          ticket: entry.ticket,
          clientAddress: formatAddress(encode('address', { words: key.client })),
          clientPort: key.client_port,
          startedMs: accounting.msOf(flow.opened),
          bytesUp: flow.bytes_up,
          bytesDown: flow.bytes_down,
        });
      }
    return [...found.values()];
  }

  get detours(): number {
    return mapInfo(this.#programs.maps.oversize_udp_flows.fd).id;
  }

  /** Deletes the services of an earlier process that this one has not confirmed. */
  settle(): void {
    this.#parts.tables.settle();
    this.#host.queue(() => this.#firewall.settle());
    if (!this.#parts.accounting.isEmpty) this.#sweepSoon();
  }

  settleBackends(addresses: readonly (readonly number[])[]): void {
    this.#parts.tables.settleBackends(addresses);
  }

  /**
   * Tells the programs that the maps are no longer updated. Open flows continue, and new ones go to the packet thread
   * and the proxy.
   */
  abandon(): void {
    this.isAdopting = false;
    this.#writeSetup({ is_current: 0 });
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of [this.#sweeps, this.#sweepTimer, this.#fragmentTimer]) clearTimeout(timer);
    this.#firewall.close();
    this.#externalDevices.close();
    this.#wakeups.close();
    this.#ring.close();
    this.#tap.close();
    // The proxy goes on with the balancers, and the next process counts these flows.
    this.#parts.accounting.endAll();
  }

  #writeSetup(change: Partial<Fields<'flow_setup'>>): void {
    this.#setup = { ...this.#setup, ...change };
    this.#programs.maps.flow_setup.set(indexKey(0), encode('flow_setup', this.#setup));
  }

  /** @param write Returns the removed backends. */
  #change(id: FrontendId, write: () => number[]): void {
    this.#host.guard(() => {
      const { entry } = this;
      const removed = write();
      this.#parts.accounting.place(id);
      if (this.entry !== entry) this.refreshLinks();
      this.deliverEvents();
      if (removed.length === 0 || this.#parts.accounting.isEmpty) return;
      this.#sweep.removed(id, removed, performance.now());
      this.#sweepSoon();
    });
  }

  #pollSoon(fragments: FragmentQueue): void {
    if (fragments.isEmpty) return;
    this.#fragmentTimer ??= setTimeout(() => {
      this.#fragmentTimer = undefined;
      fragments.poll(performance.now());
      this.#pollSoon(fragments);
    }, FRAGMENT_POLL_MS);
  }

  #sweepSoon(): void {
    this.#sweepTimer ??= setTimeout(() => {
      this.#sweepTimer = undefined;
      this.#run(this.#sweep.flows(performance.now()));
    }, GONE_GRACE_MS + TIMER_MARGIN_MS);
  }

  *#sweepAll(): Generator<void> {
    this.#parts.tables.retryIpv6();
    if (!this.#parts.accounting.isEmpty) yield* this.#sweep.flows(performance.now());
    if (this.#setup.entry !== 0) yield* this.#sweep.returnPaths(performance.now());
  }

  /** Runs a sweep, with one batch in each turn of the event loop. It does nothing while another sweep runs. */
  #run(sweep: Generator<void>): void {
    if (this.#isSweeping) return;
    const step = () =>
      this.#host.guard(() => {
        this.deliverEvents();
        this.#isSweeping = !sweep.next().done;
        this.isAdopting &&= this.#isSweeping;
        if (this.#isSweeping) setImmediate(step);
        else if (this.#sweep.hasRemovals) this.#sweepSoon();
      });
    this.#isSweeping = true;
    setImmediate(step);
  }
}
