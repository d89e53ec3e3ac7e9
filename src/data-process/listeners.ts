import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { findPortHolder } from '../base/io/port-holder.ts';
import type { Logger } from '../base/logger.ts';
import {
  type InheritedSockets,
  probeTransparentSockets,
  StaleDnat,
} from '../dataplane/io/index.ts';
import { IngressTasks, withTasks } from '../dataplane/services/index.ts';
import { findDetour, type KernelFlows } from '../dataplane/services/kernel/index.ts';
import { Ingress, type RetiredFlow } from '../dataplane/services/proxy/index.ts';
import type { PortOutcomes } from '../model/outcomes.ts';
import type { FaultyResolvers } from './dns-faults.ts';
import { GuestGateways } from './guests/io/guest-gateways.ts';
import { type IngressDriverConfig, openIngressDriver } from './ingress-driver.ts';
import { NameRows } from './name-rows.ts';
import { type EgressWays, NameServers } from './name-servers.ts';
import { currentIdentityOf, identifyNamespace } from './namespaces.ts';
import { decodePorts } from './port-rows.ts';
import type { NotifyAgent, ProcessStats } from './protocol.ts';
import { ResolverSockets } from './resolver-sockets.ts';
import type { AppliedChange, DataRowChange, Rows } from './rows.ts';
import { routeStandIn } from './stand-in-routes.ts';
import { cachedTaskListeners } from './task-listeners.ts';

/** The host's resolvers are read again this long after a change. */
const REFRESH_MS = 5000;
const PROBE_DELAY_MS = 100;
/** The agent hears of at most one failed flow in this time. */
const FAILURE_INTERVAL_MS = 500;

/** Runs in the data process, and serves the published ports and names that the rows describe. */
export class Listeners {
  readonly ingress: Ingress;
  readonly resolverSockets: ResolverSockets;
  readonly guests: GuestGateways;
  /** The kernel path, while it carries the flows of outside clients. */
  offload: KernelFlows | undefined;
  /** A flow failed to reach a task at this time, by `performance.now()`. */
  failedMs = Number.NEGATIVE_INFINITY;
  readonly #rows: Rows;
  readonly #notify: NotifyAgent | undefined;
  readonly #tasks = new IngressTasks();
  readonly #servers: NameServers;
  readonly #names: NameRows;
  readonly #inherited: InheritedSockets;
  #probed: Promise<void> = Promise.resolve();
  #isProbeDue = false;
  #hasPortsRow = false;
  #nextFailureMs = 0;
  #refresh: NodeJS.Timeout | undefined;

  constructor(
    config: IngressDriverConfig,
    rows: Rows,
    inherited: InheritedSockets,
    log: Logger,
    notify?: NotifyAgent,
  ) {
    const host = identifyNamespace(undefined);
    this.#rows = rows;
    this.#notify = notify;
    this.#inherited = inherited;
    const staleDnat = new StaleDnat(({ message }) =>
      log.warn({ error: message }, 'deleting stale conntrack entries failed'),
    );
    // A port whose sockets are all inherited was never closed, so a handover need not scan the conntrack table for it.
    const keptUdp = new Set<string>();
    this.ingress = new Ingress({
      log,
      portHolder: findPortHolder,
      findDetour,
      findListeners: cachedTaskListeners(),
      routeStandIn,
      onFlowFailed: (taskId) => this.#onFlowFailed(taskId),
      seed: randomInt(2 ** 32),
      driver: openIngressDriver(config, (protocol, address, port) => {
        const socket = inherited.take(host, protocol, address, port);
        if (socket !== undefined && protocol === 'udp') keptUdp.add(`${address} ${port}`);
        return socket;
      }),
      onUdpOpened: (port, addresses) => {
        const fresh = addresses.filter((address) => !keptUdp.delete(`${address} ${port}`));
        if (fresh.length > 0) void staleDnat.clear(port, addresses);
      },
    });
    this.resolverSockets = new ResolverSockets(inherited, log);
    this.#servers = new NameServers(log, this.resolverSockets);
    this.guests = new GuestGateways(this.#servers, log);
    this.#names = new NameRows(this.guests, randomInt(2 ** 32));
  }

  /** Whether the kernel path has all ports of the rows. */
  get isApplied(): boolean {
    return this.#hasPortsRow && this.ingress.ports.isApplied;
  }

  /** Call before the first port is published, and again with `undefined` before the kernel path closes. */
  setOffload(offload: KernelFlows | undefined): void {
    this.offload = offload;
    this.ingress.setOffload(offload);
  }

  get resolvers(): FaultyResolvers {
    return this.#servers;
  }

  /** Tells the resolvers which namespaces have another egress path than the host, so that their queries can use it. */
  followEgress(ways: EgressWays): void {
    this.#servers.egress = ways;
  }

  /**
   * No new flow goes to a removed backend on return. Resolves when the sockets are open.
   *
   * @param flows The result of a predecessor's `retire`.
   */
  async apply(
    changes: readonly AppliedChange[],
    flows: readonly RetiredFlow[] = [],
  ): Promise<void> {
    for (const change of changes) this.#names.apply(change);
    if (this.#applyPorts(changes)) {
      this.ingress.resume(flows);
      await this.ingress.opened();
    }
    await this.#finishApply(changes);
  }

  /**
   * Like `apply`, while a predecessor still serves the same sockets. UDP ports pause from its `retire` until they are
   * open here, so the balancers and TCP ports are set up before, and the resolvers afterwards.
   *
   * @param drainMs The time that queued connections and datagrams get before the next step blocks this thread.
   */
  async takeOver(
    changes: readonly AppliedChange[],
    retire: () => Promise<readonly RetiredFlow[]>,
    drainMs: number,
  ): Promise<void> {
    this.ingress.deferUdp();
    this.#applyPorts(changes);
    await this.ingress.opened();
    await delay(drainMs);
    this.ingress.resume(await retire());
    await this.ingress.opened();
    await delay(drainMs);
    for (const change of changes) this.#names.apply(change);
    await this.#finishApply(changes);
  }

  /** @returns Whether the list of ports has changed. */
  #applyPorts(changes: readonly AppliedChange[]): boolean {
    for (const change of changes) {
      if (change.table !== 'backends') continue;
      this.#tasks.set(change.key, change.row);
      // The task's node was unreachable, and may have a new data process.
      if (change.before?.state === 'draining' && change.row?.state === 'ready') this.#probe();
    }
    const tasks = this.#tasks.takeChanges();
    const row = changes.find((change) => change.table === 'ports')?.row;
    if (row === undefined) this.ingress.changeTasks(tasks);
    else {
      const ports = withTasks(decodePorts(row.published ?? []), this.#tasks.all());
      this.ingress.update(ports, row.ingressSubnets);
      this.#hasPortsRow = true;
    }
    return row !== undefined;
  }

  /** Waits for the resolvers, and closes the inherited sockets that nothing has taken. */
  async #finishApply(changes: readonly AppliedChange[]): Promise<void> {
    if (changes.some(({ table }) => table === 'resolvers'))
      await Promise.all([this.guests.idle(), this.#servers.opened()]);
    this.#inherited.close();
    this.#refresh ??= setTimeout(() => {
      this.#refresh = undefined;
      this.#servers.reloadUpstreams();
      this.#names.prune(this.#rows);
    }, REFRESH_MS);
  }

  /**
   * A new packet thread learns the return path of a connection from the next packet to the task. Without a probe, a
   * download would wait for the next keep-alive.
   */
  #probe(): void {
    if (this.#isProbeDue) return;
    this.#isProbeDue = true;
    this.#probed = this.#probed.then(async () => {
      await delay(PROBE_DELAY_MS);
      this.#isProbeDue = false;
      // Fails if no descriptor is left.
      await probeTransparentSockets().catch(() => {});
    });
  }

  /** Deletes the resolvers of deleted namespaces, which their sockets would keep alive. */
  findGone(): DataRowChange[] {
    return this.#rows
      .of('resolvers')
      .entries()
      .filter(([id, { netns, guest }]) => !guest && currentIdentityOf(netns) !== id)
      .map(([key]) => ({ table: 'resolvers' as const, key }))
      .toArray();
  }

  stats(): ProcessStats {
    return { ingress: this.ingress.stats(), names: this.#servers.stats() };
  }

  outcomes(): PortOutcomes[] {
    const tables = [this.#servers.outcomes, this.#servers.lookups];
    return [...this.ingress.outcomes(), ...tables.flatMap((one) => one.read(performance.now()))];
  }

  /** Stops serving ports and DNS. `keepsSockets` leaves the UDP flows' sockets open for the next process to copy. */
  async retire(keepsSockets: boolean): Promise<readonly RetiredFlow[]> {
    const flows = this.ingress.retire(keepsSockets);
    this.#inherited.close();
    await Promise.all([this.guests.close(), this.#servers.close()]);
    return flows;
  }

  #onFlowFailed(taskId: string): void {
    const nowMs = performance.now();
    this.failedMs = nowMs;
    if (nowMs < this.#nextFailureMs) return;
    this.#nextFailureMs = nowMs + FAILURE_INTERVAL_MS;
    this.#notify?.('flowFailed', taskId);
  }
}
