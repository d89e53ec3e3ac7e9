import type { Ticket } from '../../balance/backend-set.js';
import type { ProxyProtocol } from '../wire/proxy-protocol.js';
import type { PortProtocol } from './published-ports.js';

/**
 * Accepts flows, connects them to the backends that `ProxyPolicy` selects, and relays their bytes. `portable` uses
 * `node:net` and `node:dgram`, `native` the threads of the addon.
 */
export interface ProxyDriver {
  readonly kind: 'portable' | 'native';
  /** Open flows. */
  readonly flowCount: number;
  /**
   * Opens a listener at these addresses of the host, or moves it there; `::` includes IPv4. Open flows continue, except
   * UDP flows to removed addresses.
   *
   * @returns The addresses that failed.
   */
  open(
    listener: number,
    protocol: PortProtocol,
    port: number,
    addresses: readonly string[],
  ): Promise<readonly ListenFailure[]>;
  /** Closes a listener. Its TCP flows continue; its UDP flows, which have no end of their own, end. */
  close(listener: number): void;
  /** Has UDP flows that must leave their backends select another one with their next datagram. */
  moveGone?(): void;
  /** Dropped datagrams by reason. */
  datagramDrops?(): Readonly<Record<string, number>>;
  /** Open flows of these listeners, at most `countMax`. */
  flows(listeners: ReadonlySet<number>, countMax: number): readonly OpenFlow[];
  /** Resets TCP flows whose backends are gone. */
  resetGone(): void;
  /** Passes pending events to the policy. */
  deliverEvents(): void;
  /** Also returns unused preselected backends. Must be called before the policy's backends change. */
  returnPreselected(): void;
  /** Ends all flows and closes all listeners. */
  stop(): Promise<void>;
}

export interface OpenFlow {
  readonly listener: number;
  readonly clientAddress: string;
  readonly clientPort: number;
  /** From `performance.now()`. */
  readonly startedMs: number;
  /** Absent while the flow has no backend. */
  readonly ticket?: Ticket;
  /** Absent if the driver counts bytes only at the end. */
  readonly bytesUp?: number;
  readonly bytesDown?: number;
}

/** The open flows of these listeners, at most `countMax`. */
export function listFlows(
  flows: Iterable<{ readonly listener: number; view(): OpenFlow }>,
  listeners: ReadonlySet<number>,
  countMax: number,
): readonly OpenFlow[] {
  const found: OpenFlow[] = [];
  for (const flow of flows) {
    if (found.length >= countMax) break;
    if (listeners.has(flow.listener)) found.push(flow.view());
  }
  return found;
}

/** Transfers the socket at this address to the caller, if one was inherited from another process. */
export type TakeSocket = (
  protocol: PortProtocol,
  address: string,
  port: number,
) => { readonly fd: number; readonly isIpv6: boolean } | undefined;

export interface ListenFailure {
  readonly address: string;
  /** `EADDRINUSE`, `EACCES`, … */
  readonly errno: string;
}

/** The backend selected for a flow. */
export interface Upstream {
  readonly ticket: Ticket;
  readonly address: string;
  readonly port: number;
  /** Path of the network namespace to connect from; absent: the agent's own. */
  readonly netns?: string;
  /** Connect timeout (TCP). */
  readonly connectMs: number;
  /**
   * Connects from the client's own address and port (IP_TRANSPARENT), except for loopback and link-local clients. If
   * that fails, the driver retries from this node's address; UDP datagrams sent until then are sent again. After a
   * timeout (TCP), the flow's next backends are connected from this node's address only.
   */
  readonly asClient?: boolean;
  /**
   * Address for connections from IPv6 clients' own addresses, if `address` is IPv4. If nothing listens there, the
   * client is connected to `address` from this node's address.
   */
  readonly address6?: string;
  /** Header sent before the client's data; for UDP, in each datagram. */
  readonly proxyProtocol?: ProxyProtocol;
}

/**
 * How a flow ended; also the names of its counters.
 *
 * - `closed`: both sides closed it, or it was idle (UDP).
 * - `client_reset`, `backend_reset`: this side reset it.
 * - `backend_gone`: the task was removed before the flow ended.
 * - `no_backend`: no task was ready. `unreachable`: all tasks that were tried failed.
 * - `limit`: the node or the client has too many flows.
 * - `refused`: denied by the service's labels.
 */
export const FLOW_ENDS = [
  'closed',
  'client_reset',
  'backend_reset',
  'backend_gone',
  'no_backend',
  'unreachable',
  'limit',
  'refused',
] as const;
export type FlowEnd = (typeof FLOW_ENDS)[number];

/** Called by drivers. Each flow is `accepted` once and `ended` once. */
export interface ProxyPolicy {
  accepted(listener: number): void;
  /** Asked before `choose`. @returns If the flow must wait: takes the function that starts it again, with no backend tried. */
  hold?(listener: number): ((resume: () => void) => void) | undefined;
  /**
   * Selects a backend. The driver must call `released` for its ticket.
   *
   * @param tried Tickets of this flow that failed.
   * @returns `undefined`: no backend is left. `refused`: the client is denied.
   */
  choose(
    listener: number,
    clientAddress: string,
    clientPort: number,
    tried: readonly Ticket[],
  ): Upstream | 'refused' | undefined;
  /** Whether the next choices depend neither on the client nor on the state of flows, and can be made in advance. */
  canPreselect(listener: number): boolean;
  /** Returns a preselected backend that no flow used; several in reverse order. */
  returned(listener: number, ticket: Ticket): void;
  /** Whether the flow's backend still exists, ready or draining. */
  isLive(listener: number, ticket: Ticket): boolean;
  /** Whether a UDP flow stays with its backend; otherwise its next datagram selects another. */
  keepsDatagrams(listener: number, ticket: Ticket): boolean;
  connected(listener: number, ticket: Ticket, latencyMs: number): void;
  /**
   * The backend sent its first byte, or closed the flow regularly.
   *
   * @param waitedMs Since the client's first byte; absent if the backend sent first, and for UDP.
   */
  responded(listener: number, ticket: Ticket, waitedMs?: number): void;
  /** No response within `RESPONSE_TIMEOUT_MS`. Once per flow; a later response is not reported. */
  timedOut(listener: number, ticket: Ticket): void;
  /** The backend refused the connection, did not accept it in time, or reset it before its first byte. */
  failed(listener: number, ticket: Ticket): void;
  /** The flow no longer uses the backend. */
  released(listener: number, ticket: Ticket): void;
  ended(listener: number, end: FlowEnd, bytesUp: number, bytesDown: number): void;
}
