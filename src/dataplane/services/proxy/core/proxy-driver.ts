import type { Ticket } from '../../balance/backend-set.ts';
import type {
  BackendResponse,
  ChosenBackend,
  FlowEnd,
  ListenFailure,
  OpenFlow,
  PortProtocol,
} from '../../model.ts';

/**
 * Accepts flows, connects them to the backends that `ProxyPolicy` selects, and relays their bytes. `portable` uses
 * `node:net` and `node:dgram`, `native` the threads of the addon.
 */
export interface ProxyDriver {
  readonly kind: 'portable' | 'native';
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
  /** Stops serving a UDP listener, before `close`. The flows' sockets stay open until `closeDetached`. */
  detach?(listener: number): readonly DetachedFlow[];
  closeDetached?(): void;
  /** Takes over a UDP flow and its socket from the previous process. Call it just before the listener's first `open`. */
  adopt?(listener: number, client: string, clientPort: number, socket: DetachedSocket): void;
  /** Accepts the connections that woke only the previous process. Call it once that has closed the shared listeners. */
  acceptQueued?(): void;
  datagramDrops?(): Readonly<Record<string, number>>;
  /** Open flows of these listeners, at most `countMax`. */
  flows(listeners: ReadonlySet<number>, countMax: number): readonly OpenFlow[];
  /** Resets TCP flows whose backends are gone. */
  resetGone(): void;
  deliverEvents(): void;
  /** Also returns unused preselected backends. Must be called before the policy's backends change. */
  returnPreselected(): void;
  /** Ends all flows and closes all listeners. */
  stop(): Promise<void>;
}

/** Describes a UDP flow's socket to its backend. Only the driver interprets it. */
export type DetachedSocket = readonly number[];
export type DetachedFlow = OpenFlow & { readonly socket: DetachedSocket };

/** Transfers the socket at this address to the caller, if one was inherited from another process. */
export type TakeSocket = (
  protocol: PortProtocol,
  address: string,
  port: number,
) => { readonly fd: number; readonly isIpv6: boolean } | undefined;

export interface ProxyDriverOptions {
  readonly takeSocket?: TakeSocket | undefined;
  readonly tcpFlowsMax?: number;
  readonly udpFlowsMax?: number;
  readonly udpIdleTimeoutMs?: number;
}

/** Called by drivers. Each flow is `accepted` once and `ended` once. */
export interface ProxyPolicy {
  accepted(listener: number): void;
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
  ): ChosenBackend | 'refused' | undefined;
  /**
   * Returns whether the next choices depend neither on the client nor on the state of flows, and can be made in
   * advance.
   */
  canPreselect(listener: number): boolean;
  /** Returns a preselected backend that no flow used; several in reverse order. */
  returned(listener: number, ticket: Ticket): void;
  /** Returns whether the flow's backend still exists, ready or draining. */
  isLive(listener: number, ticket: Ticket): boolean;
  /** Returns whether a UDP flow stays with its backend; otherwise its next datagram selects another. */
  keepsDatagrams(listener: number, ticket: Ticket): boolean;
  connected(listener: number, ticket: Ticket, latencyMs: number): void;
  /**
   * The backend sent its first byte, or closed the flow regularly.
   *
   * @param waitedMs Since the client's first byte; absent if the backend sent first, and for UDP.
   */
  responded(listener: number, ticket: Ticket, waitedMs?: number, response?: BackendResponse): void;
  /** No response within `RESPONSE_TIMEOUT_MS`. It is reported once per flow. */
  timedOut(listener: number, ticket: Ticket): void;
  /** The backend refused the connection, did not accept it in time, or reset it before its first byte. */
  failed(listener: number, ticket: Ticket): void;
  /** The flow no longer uses the backend. */
  released(listener: number, ticket: Ticket): void;
  ended(listener: number, end: FlowEnd, bytesUp: number, bytesDown: number): void;
}
