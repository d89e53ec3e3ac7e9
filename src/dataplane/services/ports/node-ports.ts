import { setOrDelete } from '../../../base/collections.ts';
import type { Logger } from '../../../base/logger.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem, formatProblem } from '../../../model/problem-texts.ts';
import { PROTOCOL_TCP, PROTOCOL_UDP } from '../../wire/ipv4.ts';
import {
  type Backend,
  BIND_ADDRESSES_MAX,
  type ListenFailure,
  type OpenFlow,
  type PortName,
  type PortProtocol,
  type PortState,
  type PublishedPort,
} from '../model.ts';
import {
  type FlowBackend,
  type FlowOffload,
  type FlowService,
  type FrontendId,
  numberOfAddress,
} from '../offload.ts';
import { choosePath, type KernelObstacle } from '../policy.ts';
import { addressWords } from './client-address.ts';
import { isInside } from './host-routes.ts';
import type { TasksChange } from './ingress-tasks.ts';
import type { ListenerChanges, PortTable } from './port-table.ts';

export interface NodePortsOptions {
  readonly log: Logger;
  /** Names the process that listens on a port, for error messages: `process 812 (nginx)`. */
  readonly portHolder: (protocol: PortProtocol, port: number) => { text: string; program: string };
  /** Called when a UDP port has begun to listen on further addresses, with all that it listens on. */
  readonly onUdpOpened?: (port: number, addresses: readonly string[]) => void;
}

export interface PortProblem extends PortName {
  /** Only a port in host mode has a task. */
  readonly taskId: string | undefined;
  /** Why the port is not open, without the remedy that `message` adds. */
  readonly cause: string;
  readonly message: string;
  /** The program that has the port: empty if it cannot be found, and absent if the port is not in use. */
  readonly holder?: string;
}

type OpenFailure = DetectedProblem & { readonly holder?: string };

interface Entry {
  readonly listener: number;
  port: PublishedPort;
  /** `state` is absent until the proxy has reported on the port. */
  state?: PortState;
  problem?: OpenFailure | undefined;
  /** The description of the port that the kernel path last received. */
  service?: FlowService & { readonly backends: Map<string, FlowBackend> };
}

/**
 * Learns where the proxy listens, and gives the published ports to the kernel path at those addresses only. At another
 * address the port may belong to another program, whose packets the eBPF programs must not take.
 *
 * So a new port takes three steps: the table gives it a balancer, the proxy opens its sockets, and `setState` passes it
 * to the kernel path. A removed port leaves the kernel path at once.
 */
export class NodePorts {
  /** The kernel path, while it carries the flows of outside clients. Set it before the first ports. */
  offload: FlowOffload | undefined;
  readonly #options: NodePortsOptions;
  readonly #table: PortTable;
  /** The key is that of the port, such as `tcp/80`. */
  readonly #entries = new Map<string, Entry>();
  readonly #listeners = new WeakMap<FlowService['balancer'], number>();
  /**
   * Caches the kernel path's form of each backend, because `FlowService` needs the same object for an unchanged one.
   */
  readonly #backends = {
    tcp: new WeakMap<Backend, FlowBackend>(),
    udp: new WeakMap<Backend, FlowBackend>(),
  };

  constructor(table: PortTable, options: NodePortsOptions) {
    this.#table = table;
    this.#options = options;
  }

  /** Follows `PortTable.apply`. */
  update({ opened, kept }: ListenerChanges): void {
    const keptPorts = new Map(kept.map(({ port }) => [port.key, port]));
    for (const [key, entry] of this.#entries) {
      const port = keptPorts.get(key);
      if (port !== undefined) entry.port = port;
      else {
        this.#entries.delete(key);
        if (entry.service !== undefined) this.offload?.remove(entry.service);
      }
    }
    for (const entry of this.#entries.values()) this.#offload(entry);
    for (const { listener, port } of opened) this.#entries.set(port.key, { listener, port });
    const ports = Array.from(this.#entries.values(), ({ port }) => port);
    this.offload?.retainPorts(ports.map(serviceIdOf));
  }

  /** Follows `PortTable.changeTasks`. */
  changeTasks(changes: readonly TasksChange[]): void {
    for (const { serviceId, removed, set } of changes) {
      const keys = [...removed, ...set.map(({ taskId }) => taskId)];
      for (const entry of this.#entries.values())
        if (entry.port.serviceId === serviceId) this.#offloadTasks(entry, keys);
    }
  }

  /** Makes the kernel path follow an ejection by the listener's balancer, or the new route of a host-mode port. */
  refresh(listener: number): void {
    for (const entry of this.#entries.values()) {
      if (entry.listener !== listener) continue;
      if (entry.port.mode === 'host') this.#offload(entry);
      else this.#offloadTasks(entry, []);
    }
  }

  /** @param state The proxy's report, which differs from its last one. */
  setState(state: PortState): void {
    const entry = this.#entries.get(state.key);
    if (entry?.port.serviceId !== state.serviceId) return;
    const { log, onUdpOpened } = this.#options;
    const { port, state: before } = entry;
    const { openAt, failure, omittedCount: omitted } = state;
    entry.state = state;
    if (port.protocol === 'udp' && openAt.some((address) => !before?.openAt.includes(address)))
      onUdpOpened?.(port.port, openAt);
    this.#offload(entry);
    const fields = { port: port.key, service: port.serviceName };
    if (omitted > 0 && omitted !== before?.omittedCount)
      log.warn(
        { ...fields, max: BIND_ADDRESSES_MAX, omitted },
        'published port bound to too many addresses',
      );
    // Such a port is not a problem: a service may be bound to the addresses of other nodes.
    if (openAt.length === 0 && failure === undefined)
      log.info(fields, 'published port has no address here');
    const problem = failure && this.#explain(port, failure);
    if (problem?.text === entry.problem?.text) return;
    entry.problem = problem;
    if (problem === undefined) log.info(fields, 'published port opened');
    else log.warn({ ...fields, reason: formatProblem(problem) }, 'published port not opened');
  }

  /** Returns whether the proxy has reported on each port, so that the kernel path has them all. */
  get isApplied(): boolean {
    return this.#entries.values().every(({ state }) => state !== undefined);
  }

  problems(): readonly PortProblem[] {
    return [...this.#entries.values()].flatMap(({ port, problem }) => {
      if (problem === undefined) return [];
      const { key, serviceId, serviceName, mode } = port;
      const taskId = mode === 'host' ? port.backends[0]?.key : undefined;
      return {
        key,
        serviceId,
        serviceName,
        mode,
        taskId,
        cause: problem.text,
        message: formatProblem(problem),
        ...(problem.holder !== undefined && { holder: problem.holder }),
      };
    });
  }

  /** Returns the kernel path's open flows of these listeners, at most `countMax`. */
  flows(listeners: ReadonlySet<number>, countMax: number): OpenFlow[] {
    const listenerOf = ({ balancer }: FlowService) => this.#listeners.get(balancer) ?? 0;
    const flows = this.offload?.flows((one) => listeners.has(listenerOf(one)), countMax) ?? [];
    return flows.map(({ service, ...flow }) => ({ ...flow, listener: listenerOf(service) }));
  }

  /**
   * Returns each port's path, and its counters on the kernel path. @param obstacle Applies to all ports of this node.
   */
  stats(obstacle?: KernelObstacle) {
    const { offload } = this;
    offload?.deliverEvents();
    const ports = this.#table.stats('kernel').map((counters) => {
      const { listener, port, state, problem } = this.#entries.get(counters.key) as Entry;
      const openAt = state?.openAt ?? [];
      const own = openAt.length === 0 ? 'not_open' : offload?.findObstacle(serviceIdOf(port));
      const route = this.#table.findRoute(listener);
      const choice = choosePath(port, isInside(route) ? route : (obstacle ?? own));
      const pathReason = choice.path === 'proxy' ? choice.reason : undefined;
      return {
        ...counters,
        open: problem === undefined,
        openAt,
        path: choice.path,
        ...(pathReason && { pathReason }),
      };
    });
    return { kernelFlows: this.#table.offloadedCount, ports };
  }

  #explain({ protocol, port, bind }: PublishedPort, failure: ListenFailure): OpenFailure {
    const { address, errno } = failure;
    const listener = { protocol, port, address: bind === undefined ? undefined : address };
    if (errno !== 'EADDRINUSE') return createProblem('port_taken/refused', { ...listener, errno });
    const { text, program } = this.#options.portHolder(protocol, port);
    return {
      ...createProblem('port_taken/in_use', { ...listener, holder: text }),
      holder: program,
    };
  }

  #offload(entry: Entry): void {
    const { offload } = this;
    const view = offload && this.#table.offloadView(entry.listener);
    if (offload === undefined || view === undefined || entry.state === undefined) return;
    const { port, balancer, counters } = view;
    const cache = this.#backends[port.protocol];
    const backends = new Map<string, FlowBackend>();
    for (const [key, one] of view.backends) {
      const convert = () => flowBackendOf(one, view.targetsOf(one));
      backends.set(key, cache.getOrInsertComputed(one, convert));
    }
    entry.service = {
      ...serviceIdOf(port),
      addresses: view.needsProxy ? [] : entry.state.openAt.map(wordsOf),
      published: {
        protocol: PROTOCOLS[port.protocol],
        port: port.port,
        targetPort: port.targetPort,
        allowFrom: port.access.allowFrom,
      },
      balancer,
      backends,
      counters,
    };
    this.#listeners.set(balancer, entry.listener);
    offload.set(entry.service);
  }

  #offloadTasks({ listener, service }: Entry, keys: readonly string[]): void {
    const view = service && this.#table.offloadView(listener);
    if (view === undefined || service === undefined) return;
    for (const key of keys) {
      const one = view.backends.get(key);
      setOrDelete(service.backends, key, one && flowBackendOf(one, view.targetsOf(one)));
    }
    this.offload?.set(service, keys);
  }
}

const PROTOCOLS = { tcp: PROTOCOL_TCP, udp: PROTOCOL_UDP } as const;

const wordsOf = (address: string) => [...addressWords(address)];

function serviceIdOf({ protocol, port, floating }: PublishedPort): FrontendId {
  return { vni: 0, number: floating?.number ?? (PROTOCOLS[protocol] << 16) | port };
}

function flowBackendOf(
  { address }: Backend,
  { asClient, address6 }: { asClient?: boolean; address6?: string },
): FlowBackend {
  const words = wordsOf(address);
  const is6 = address.includes(':');
  const target6 = is6 ? address : address6;
  return {
    number: numberOfAddress(words),
    words4: asClient && !is6 ? words : undefined,
    words6: asClient && target6 !== undefined ? wordsOf(target6) : undefined,
  };
}
