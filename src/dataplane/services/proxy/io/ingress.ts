import { networkInterfaces } from 'node:os';
import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { addHousekeeping } from '../../../../base/io/housekeeping.js';
import type { Logger } from '../../../../base/logger.js';
import type { FindDetour, FlowOffload } from '../../model.js';
import { GONE_GRACE_MS } from '../../policy.js';
import { BIND_ADDRESSES_MAX, bindAddresses, type OwnAddress } from '../core/bind.js';
import { IngressCore, type PortStats } from '../core/ingress-core.js';
import type { TasksChange } from '../core/ingress-tasks.js';
import { OffloadedPorts } from '../core/offloaded-ports.js';
import type { ListenFailure, ProxyDriver, ProxyPolicy } from '../core/proxy-driver.js';
import {
  derivePublishedPorts,
  type IngressInputs,
  type PublishedPort,
} from '../core/published-ports.js';

export interface IngressOptions {
  /** Random and specific to this node. */
  readonly seed: number;
  readonly log: Logger;
  readonly driver: (policy: ProxyPolicy) => ProxyDriver;
  /** The kernel path, which then carries the flows of outside clients. */
  readonly offload?: FlowOffload | undefined;
  readonly findDetour?: FindDetour;
  /** The process that listens on a port, for error messages: `process 812 (nginx)`. */
  readonly portHolder: (protocol: 'tcp' | 'udp', port: number) => string;
  /** Called when a UDP port has begun to listen on further addresses, with all that it listens on. */
  readonly onUdpOpened?: (port: number, addresses: readonly string[]) => void;
  /** Default: the addresses of the host's interfaces. */
  readonly ownAddresses?: () => readonly OwnAddress[];
  /** Schedules the retries of ports that failed to open, and the checks for changed addresses. */
  readonly repeat?: typeof addHousekeeping;
  readonly goneGraceMs?: number;
}

/** A published port that is not open on this node. */
export interface PortProblem {
  readonly key: string;
  readonly serviceId: string;
  readonly serviceName: string;
  readonly mode: 'ingress' | 'host';
  /** Host mode only. */
  readonly taskId: string | undefined;
  readonly message: string;
}

interface OpenPort {
  port: PublishedPort;
  /** Addresses it should listen on, and those it does listen on. */
  addresses: readonly string[];
  openAt: readonly string[];
  omitted: number;
  problem: string | undefined;
  failures?: readonly ListenFailure[];
  isOpening: boolean;
  /** The addresses have changed while it was being opened. */
  isStale: boolean;
}

export interface FlowItem {
  readonly client: string;
  readonly clientPort: number;
  /** `tcp/80`. */
  readonly port: string;
  readonly serviceId: string;
  readonly serviceName: string;
  /** Absent while the flow has no backend, and after the task was removed. */
  readonly taskId?: string;
  /** The task's address and port. */
  readonly backend?: string;
  readonly ageMs: number;
  /** Absent if the driver counts bytes only at the end. */
  readonly bytesUp?: number;
  readonly bytesDown?: number;
}

export type IngressStats = ReturnType<Ingress['stats']>;

/** The ingress of one node: listens on published ports and balances their flows. Works without managers. */
export class Ingress {
  readonly #core: IngressCore;
  readonly #driver: ProxyDriver;
  readonly #offloaded: OffloadedPorts | undefined;
  readonly #log: Logger;
  readonly #options: IngressOptions;
  /** By listener. */
  readonly #ports = new Map<number, OpenPort>();
  #own: readonly OwnAddress[] = [];
  readonly #logged = new Set<string>();
  readonly #stopRetries: () => void;
  /** Flows that wait for the overlay; the driver limits their number. */
  #held: (() => void)[] | undefined;
  #goneTimer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: IngressOptions) {
    this.#options = options;
    this.#log = options.log;
    const core = new IngressCore(options.seed);
    this.#core = core;
    const now = () => performance.now();
    this.#offloaded = options.offload && new OffloadedPorts(core, options.offload);
    this.#driver = options.driver({
      accepted: (listener) => core.accepted(listener),
      choose: (listener, address, port, tried) =>
        core.choose(listener, address, port, tried, now()),
      hold: (listener) =>
        this.#isHeld(listener) ? (resume) => this.#held?.push(resume) : undefined,
      canPreselect: (listener) => !this.#isHeld(listener) && core.canPreselect(listener, now()),
      returned: (listener, ticket) => core.returned(listener, ticket),
      isLive: (listener, ticket) => core.keepsBackend(listener, ticket, true),
      keepsDatagrams: (listener, ticket) => core.keepsBackend(listener, ticket, false),
      connected: (listener, ticket, latencyMs) => core.connected(listener, ticket, latencyMs),
      responded: (listener, ticket, waitedMs) => core.responded(listener, ticket, now(), waitedMs),
      timedOut: (listener, ticket) =>
        this.#isHeld(listener) || core.timedOut(listener, ticket, now()),
      failed: (listener, ticket) => this.#isHeld(listener) || core.failed(listener, ticket, now()),
      released: (listener, ticket) => core.released(listener, ticket),
      ended: (listener, end, up, down) => core.ended(listener, end, up, down),
    });
    this.#stopRetries = (options.repeat ?? addHousekeeping)(() => this.#openPorts(true));
  }

  /** Applies services and endpoints to all new flows. */
  update(inputs: IngressInputs): void {
    if (this.#isClosed) return;
    const { ports, problems } = derivePublishedPorts(inputs);
    this.#logProblems(problems);
    this.#driver.returnPreselected();
    this.#core.findDetour =
      inputs.detours === undefined
        ? undefined
        : this.#options.findDetour?.bind(undefined, inputs.detours);
    this.#core.setIngressSubnets(inputs.ingressSubnets);
    const { closed, opened, kept } = this.#core.apply(ports, performance.now());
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
        openAt: [],
        omitted: 0,
        problem: undefined,
        isOpening: false,
        isStale: false,
      });
    this.#openPorts(false);
    this.#offloadPorts();
    this.#resetGoneLater();
  }

  /** As `update`, if only endpoints have changed. */
  changeTasks(changes: readonly TasksChange[]): void {
    if (this.#isClosed || changes.length === 0) return;
    this.#driver.returnPreselected();
    for (const change of changes) this.#core.changeTasks(change, performance.now());
    this.#driver.moveGone?.();
    for (const { serviceId, removed, set } of changes) {
      const keys = [...removed, ...set.map(({ taskId }) => taskId)];
      for (const [listener, { port }] of this.#ports)
        if (port.serviceId === serviceId) this.#offloaded?.change(listener, keys);
    }
    this.#resetGoneLater();
  }

  /** A port that opens for the first time follows when it is open. */
  #offloadPorts(): void {
    for (const [listener, { openAt, isOpening }] of this.#ports)
      if (openAt.length > 0 || !isOpening) this.#offloaded?.set(listener, openAt);
  }

  #deliverEvents(): void {
    this.#driver.deliverEvents();
    this.#options.offload?.deliverEvents();
  }

  #resetGoneLater(): void {
    this.#goneTimer ??= setTimeout(() => {
      this.#goneTimer = undefined;
      this.#driver.resetGone();
    }, this.#options.goneGraceMs ?? GONE_GRACE_MS).unref();
  }

  /** Open and connecting TCP flows from this node to a task. */
  flowsTo(taskId: string): number {
    this.#deliverEvents();
    return this.#core.flowsTo(taskId);
  }

  /** Open flows of one service (id or name) or of all, at most `countMax`; `total` counts all. */
  flows(service: string | undefined, countMax: number): { total: number; flows: FlowItem[] } {
    this.#deliverEvents();
    const listeners = this.#core.listeners(service);
    const proxied = this.#driver.flows(listeners, countMax);
    const offloaded = this.#offloaded?.flows(listeners, countMax - proxied.length) ?? [];
    const flows = [...proxied, ...offloaded].flatMap((flow) => {
      const { listener, ticket, clientAddress, clientPort, startedMs, ...bytes } = flow;
      const found = this.#core.resolve(listener, ticket);
      if (found === undefined) return [];
      const { port, taskId, address } = found;
      const host = address?.includes(':') ? `[${address}]` : address;
      const item: FlowItem = {
        client: clientAddress.replace(/^::ffff:/, ''),
        clientPort,
        port: port.key,
        serviceId: port.serviceId,
        serviceName: port.serviceName,
        ...(taskId !== undefined && { taskId }),
        ...(host !== undefined && { backend: `${host}:${port.targetPort}` }),
        ageMs: Math.round(performance.now() - startedMs),
        ...bytes,
      };
      return [item];
    });
    return { total: this.#core.activeOf(listeners), flows };
  }

  /** Ports that are not open, with the reason. */
  problems(): readonly PortProblem[] {
    return [...this.#ports.values()].flatMap(({ port, problem: message }) => {
      if (message === undefined) return [];
      const { key, serviceId, serviceName, mode } = port;
      const taskId = mode === 'host' ? port.backends[0]?.key : undefined;
      return [{ key, serviceId, serviceName, mode, taskId, message }];
    });
  }

  stats(): {
    readonly driver: string;
    readonly flows: number;
    /** Of `flows`. */
    readonly kernelFlows: number;
    readonly datagramDrops: Readonly<Record<string, number>>;
    readonly ports: readonly (PortStats & {
      readonly open: boolean;
      /** `::` for all. */
      readonly openAt: readonly string[];
    })[];
  } {
    this.#deliverEvents();
    const byKey = new Map([...this.#ports.values()].map((open) => [open.port.key, open]));
    return {
      driver: this.#driver.kind,
      flows: this.#driver.flowCount + this.#core.offloadedCount,
      kernelFlows: this.#core.offloadedCount,
      datagramDrops: this.#driver.datagramDrops?.() ?? {},
      ports: this.#core.stats().map((port) => {
        const { openAt = [], problem } = byKey.get(port.key) ?? {};
        return { ...port, open: problem === undefined, openAt };
      }),
    };
  }

  /** While the overlay is down, new connections wait, and failures do not count against tasks. */
  setOverlayDown(isDown: boolean): void {
    const held = this.#held;
    if (isDown === (held !== undefined)) return;
    this.#held = isDown ? [] : undefined;
    this.#driver.returnPreselected();
    for (const resume of held ?? []) resume();
  }

  #isHeld(listener: number): boolean {
    const port = this.#held && this.#core.resolve(listener, undefined)?.port;
    return port?.mode === 'ingress' && port.protocol === 'tcp';
  }

  /** Resolves when each port is open or has failed to open. */
  async opened(): Promise<void> {
    for (const open of this.#ports.values()) while (open.isOpening) await setImmediate();
  }

  /** Opens a port, such as `tcp/80`, where it is not open yet. @returns The addresses that failed. */
  async retry(key: string): Promise<readonly ListenFailure[]> {
    for (const [listener, open] of this.#ports) {
      if (open.port.key !== key) continue;
      if (open.port.bind !== undefined) this.#own = (this.#options.ownAddresses ?? ownAddresses)();
      await this.#open(listener, open);
      return open.failures ?? [];
    }
    return [];
  }

  /** Closes all listeners for good; TCP flows continue. @returns The UDP flows, for a successor's `resume`. */
  retire(): readonly FlowItem[] {
    const { flows } = this.flows(undefined, Number.POSITIVE_INFINITY);
    this.#isClosed = true;
    for (const listener of [...this.#ports.keys()]) this.#close(listener);
    return flows.filter(({ port }) => port.startsWith('udp/'));
  }

  /** Further datagrams of these flows go to the same tasks. */
  resume(flows: readonly FlowItem[]): void {
    for (const { port, client, clientPort, taskId = '' } of flows)
      this.#core.resume(port, client, clientPort, taskId, performance.now());
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopRetries();
    clearTimeout(this.#goneTimer);
    this.#ports.clear();
    await this.#driver.stop();
  }

  /** Opens or moves ports whose addresses have changed; `isRetry`: also those that failed before. */
  #openPorts(isRetry: boolean): void {
    const isBound = [...this.#ports.values()].some(({ port }) => port.bind !== undefined);
    if (isBound) this.#own = (this.#options.ownAddresses ?? ownAddresses)();
    for (const [listener, open] of this.#ports) {
      const { addresses, omitted } = bindAddresses(open.port.bind, this.#own);
      if (omitted !== open.omitted && omitted > 0)
        this.#log.warn(
          { port: open.port.key, service: open.port.serviceName, max: BIND_ADDRESSES_MAX, omitted },
          'published port bound to too many addresses',
        );
      open.omitted = omitted;
      const before = isRetry ? open.openAt : open.addresses;
      if (addresses.join() !== before.join()) void this.#open(listener, open);
    }
  }

  async #open(listener: number, open: OpenPort): Promise<void> {
    open.isStale = open.isOpening;
    if (open.isOpening) return;
    open.isOpening = true;
    do {
      open.isStale = false;
      const { protocol, port, bind } = open.port;
      const { addresses } = bindAddresses(bind, this.#own);
      open.addresses = addresses;
      const failures = await this.#driver.open(listener, protocol, port, addresses);
      // The port may have been removed meanwhile.
      if (this.#ports.get(listener) !== open) {
        this.#driver.close(listener);
        break;
      }
      const before = open.openAt;
      open.openAt = addresses.filter(
        (address) => !failures.some((failure) => failure.address === address),
      );
      open.failures = failures;
      if (protocol === 'udp' && open.openAt.some((address) => !before.includes(address)))
        this.#options.onUdpOpened?.(port, open.openAt);
      this.#offloaded?.set(listener, open.openAt);
      this.#updateProblem(open, failures);
    } while (open.isStale);
    open.isOpening = false;
  }

  #updateProblem(open: OpenPort, failures: readonly ListenFailure[]): void {
    const { port } = open;
    // A missing address is no problem if the port is bound to some: the next check will omit or retry it.
    const failed = failures.find(
      ({ errno }) => errno !== 'EADDRNOTAVAIL' || port.bind === undefined,
    );
    const problem = failed && this.#reasonOf(port, failed);
    if (problem === open.problem) return;
    open.problem = problem;
    const fields = { port: port.key, service: port.serviceName };
    if (problem === undefined) this.#log.info(fields, 'published port opened');
    else this.#log.warn({ ...fields, reason: problem }, 'published port not opened');
  }

  #reasonOf({ protocol, port, bind }: PublishedPort, { address, errno }: ListenFailure): string {
    const at = bind === undefined ? '' : ` at ${address}`;
    if (errno !== 'EADDRINUSE') return `port ${port}/${protocol} cannot be opened${at}: ${errno}`;
    const holder = this.#options.portHolder(protocol, port);
    return `port ${port}/${protocol} is in use on this node${at} by ${holder}: stop it, or publish another port`;
  }

  #close(listener: number): void {
    this.#ports.delete(listener);
    this.#offloaded?.remove(listener);
    this.#driver.close(listener);
  }

  /** Logs each problem once while it persists. */
  #logProblems(problems: readonly string[]): void {
    const now = new Set(problems);
    for (const reason of now)
      if (!this.#logged.has(reason)) this.#log.warn({ reason }, 'published port or label ignored');
    this.#logged.clear();
    for (const problem of now) this.#logged.add(problem);
  }
}

function ownAddresses(): readonly OwnAddress[] {
  return Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses.map(({ address, family, scopeid }) => {
      // Address labels, as in `eth0:1`.
      const ifname = name.replace(/:.*/, '');
      const isZoned = family === 'IPv6' && scopeid !== 0;
      return { address: isZoned ? `${address}%${ifname}` : address, ifname };
    }),
  );
}
