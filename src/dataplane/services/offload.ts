/** What the kernel path needs to know of a VIP or a published port. Addresses are four words, IPv4 mapped into IPv6. */
import type { Ticket } from './balance/backend-set.js';
import type { Balancer } from './balance/balancer.js';
import type { NodeObstacle } from './policy.js';

export interface ServiceId {
  /** 0 for a published port. */
  readonly vni: number;
  /** The same after a restart of the agent. */
  readonly number: number;
}

export interface FlowBackend {
  /** Not 0, and the same after a restart of the agent. */
  readonly number: number;
  /** `undefined` if it takes no flows of that family. */
  readonly words4: readonly number[] | undefined;
  readonly words6: readonly number[] | undefined;
}

export type KernelFlowEnd = 'closed' | 'client_reset' | 'backend_reset' | 'backend_gone';

/** For statistics; called after the balancer is updated. */
export interface FlowCounters {
  opened?(): void;
  /** A flow that is `connected` or `adopted` from an earlier agent is `ended` once. */
  connected?(ticket: Ticket, latencyMs: number): void;
  adopted?(): void;
  ended?(end: KernelFlowEnd, bytesUp: number, bytesDown: number): void;
  failed(ticket: Ticket): void;
  timedOut?(): void;
  expired?(): void;
  ejected?(): void;
}

export interface FlowService extends ServiceId {
  /** Where new flows are taken; `::` stands for all addresses of the host. */
  readonly addresses: readonly (readonly number[])[];
  /** Absent for a VIP, which forwards all ports unchanged. */
  readonly published?: {
    readonly protocol: number;
    readonly port: number;
    readonly targetPort: number;
  };
  readonly balancer: Balancer;
  /** By the balancer's keys. A backend that has not changed must be the same object. */
  readonly backends: ReadonlyMap<string, FlowBackend>;
  readonly counters: FlowCounters;
}

export interface KernelFlow {
  readonly service: FlowService;
  readonly ticket: Ticket;
  readonly clientAddress: string;
  readonly clientPort: number;
  /** From `performance.now()`. */
  readonly startedMs: number;
  readonly bytesUp: number;
  readonly bytesDown: number;
}

/** The kernel path, as the ingress uses it. */
export interface FlowOffload {
  /** Flows of an earlier agent may not be counted yet. */
  readonly isAdopting?: boolean;
  /**
   * Adds or updates a service, after its balancer. In effect on return.
   *
   * @param changed If given, nothing but the backends with these keys differs from the last call.
   */
  set(service: FlowService, changed?: readonly string[]): void;
  /** Open TCP flows continue while their tasks exist. */
  remove(id: ServiceId): void;
  /** Closes the published ports of an earlier agent that are not among these. */
  retainPorts(ids: readonly ServiceId[]): void;
  /** Why the kernel path does not take the flows of this published port, if the reason is its own. */
  findObstacle(id: ServiceId): NodeObstacle | undefined;
  /** The links with addresses whose clients all use the proxy, because they are not Ethernet. */
  readonly proxiedLinks: readonly string[];
  /** The TCP ports of tasks to which the host's firewall has lately dropped the proxy's connections. */
  blockedTargets(): readonly number[];
  /** Passes pending events to the balancers. */
  deliverEvents(): void;
  flows(isWanted: (service: FlowService) => boolean, countMax: number): KernelFlow[];
  /** The id of the map for `FindDetour`. */
  readonly detours: number;
}

/**
 * Datagrams that are too large for the overlay take a detour through the proxy, which must use their flow's backend.
 *
 * @returns The number of that backend.
 */
export type FindDetour = (
  mapId: number,
  client: readonly number[],
  clientPort: number,
  port: number,
) => number | undefined;

/** The number of a service or backend. It is unique among IPv4 addresses, and within an IPv6 /96. */
export function numberOfAddress([a = 0, b = 0, c = 0, d = 0]: readonly number[]): number {
  const prefix = [a, b, c].reduce((hash, word) => Math.imul(hash ^ word, 0x9e37_79b1), 0);
  return (prefix ^ d) >>> 0 || 1;
}
