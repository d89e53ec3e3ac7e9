/** Describes VIPs and published ports to the kernel path. An address is four words, with IPv4 mapped into IPv6. */

import type { AddressRange } from '../../base/address-ranges.ts';
import type { OutcomeTally } from '../../model/outcomes.ts';
import type { Ticket } from './balance/backend-set.ts';
import type { Balancer } from './balance/balancer.ts';
import type { OpenFlow } from './model.ts';
import type { KernelObstacle } from './policy.ts';

export interface FrontendId {
  /** `vni` is 0 for a published port. */
  readonly vni: number;
  /** Every data process of a node gives the service the same number, so that it can adopt the maps. */
  readonly number: number;
}

export interface FlowBackend {
  /** The number is never 0, and every data process of a node gives the backend the same one. */
  readonly number: number;
  /** An address is `undefined` if the backend takes no flows of that family. */
  readonly words4: readonly number[] | undefined;
  readonly words6: readonly number[] | undefined;
}

export type KernelFlowEnd = 'closed' | 'client_reset' | 'backend_reset' | 'backend_gone';

/** These callbacks only keep statistics. They are called after the balancer is updated. */
export interface FlowCounters {
  /** @param port The protocol and port of a flow to a VIP. */
  tally?(port: number): OutcomeTally;
  opened?(nowMs: number): void;
  /** A flow that is `connected`, or `adopted` from an earlier process, is `ended` exactly once. */
  connected?(ticket: Ticket, latencyMs: number): void;
  adopted?(): void;
  ended?(end: KernelFlowEnd, bytesUp: number, bytesDown: number): void;
  failed(ticket: Ticket): void;
  timedOut?(): void;
  expired?(): void;
  ejected?(): void;
}

export interface FlowService extends FrontendId {
  /** The service takes new flows at these addresses; `::` stands for all addresses of the host. */
  readonly addresses: readonly (readonly number[])[];
  /** `published` is absent for a VIP, which forwards all ports unchanged. */
  readonly published?: {
    readonly protocol: number;
    readonly port: number;
    readonly targetPort: number;
    /** Only for UDP. Other clients are left to the proxy, which denies and counts them. */
    readonly allowFrom?: readonly AddressRange[] | undefined;
  };
  readonly balancer: Balancer;
  /** The keys are the balancer's. A backend that has not changed must be the same object. */
  readonly backends: ReadonlyMap<string, FlowBackend>;
  readonly counters: FlowCounters;
}

export interface KernelFlow extends Required<Omit<OpenFlow, 'listener'>> {
  readonly service: FlowService;
}

/** The port is as `packPort` gives it. */
export type BlockedClient = { readonly port: number; readonly ageMs: number };

/** The interface through which published ports and VIPs use the kernel path. */
export interface FlowOffload {
  /** While this is true, flows of an earlier process may not be counted yet. */
  readonly isAdopting?: boolean;
  /**
   * Adds or updates a service, whose balancer must be up to date. The maps have the change when this returns.
   *
   * @param changed If given, nothing but the backends with these keys differs from the last call.
   */
  set(service: FlowService, changed?: readonly string[]): void;
  /** Removes a service. Its open TCP flows continue while their tasks exist. */
  remove(id: FrontendId): void;
  /** Closes the published ports of an earlier process that are not among these. */
  retainPorts(ids: readonly FrontendId[]): void;
  /** Returns why the kernel path does not take the flows of this published port, if the reason lies in that path. */
  findObstacle(id: FrontendId): KernelObstacle | undefined;
  /** All clients on these links use the proxy, because the links are not Ethernet. */
  readonly proxiedLinks: readonly string[];
  /** Returns the TCP ports of tasks to which the host's firewall has lately dropped the proxy's connections. */
  blockedTargets(): readonly number[];
  /** Returns a sample of the last minute's attempts at ports to which the host's firewall has admitted no client since. */
  blockedClients(): readonly BlockedClient[];
  deliverEvents(): void;
  flows(isWanted: (service: FlowService) => boolean, countMax: number): KernelFlow[];
  /** The id of the map that `FindDetour` reads. */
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

/**
 * Derives the number of a service or backend from its address. It is unique among IPv4 addresses, and within an IPv6
 * /96.
 */
export function numberOfAddress([a = 0, b = 0, c = 0, d = 0]: readonly number[]): number {
  const prefix = [a, b, c].reduce((hash, word) => Math.imul(hash ^ word, 0x9e37_79b1), 0);
  return (prefix ^ d) >>> 0 || 1;
}
