/** An open native proxy. */
export type ProxyHandle = { readonly proxy: unique symbol };

/** Size of an event in 32-bit words and in doubles. */
export const EVENT_WORDS = 16;
export const EVENT_DOUBLES = 8;
/** Offsets in an event, in 32-bit words. */
export const EVENT = {
  kind: 0,
  listener: 1,
  /** 0: none. */
  backend: 2,
  /** The flow's slot; unique together with the generation. */
  flow: 3,
  generation: 4,
  clientPort: 5,
  detail: 6,
  /** 16 bytes, IPv4 as `::ffff:a.b.c.d`. */
  client: 8,
} as const;
/** Offset of an event's numbers, in doubles. */
export const EVENT_NUMBERS = 4;

/** `EventKind` in native/proxy/events.h. */
export const EVENT_KINDS = {
  /** Contains the client. Generation 0: the flow was rejected, its `ended` follows. */
  accepted: 1,
  /** The flow waits for `proxyAssignBackends`. `detail` 1: another backend failed before. */
  needsBackend: 2,
  /** First number: milliseconds. */
  connected: 3,
  /** The backend's first byte. First number: milliseconds since the client's first byte; 0: there was none. */
  responded: 4,
  /** `detail` 1: the flow no longer uses the backend. */
  failed: 5,
  /** `detail`: index in `FLOW_ENDS`; numbers: bytes from the client, bytes to the client. */
  ended: 6,
  /** Half of the preselected backends are used up. */
  queueLow: 7,
  /** The backend did not respond within `responseTimeoutMs`. Once per flow; a later response is not reported. */
  noResponse: 8,
  /** The flow no longer uses the backend, and continues (UDP). */
  released: 9,
} as const;

/** Size of a `DetachedRecord` of native/proxy-binding.cc, in 32-bit words. */
export const DETACHED_WORDS = 16;
/** Offsets of the record's fields that JavaScript reads. `client` is encoded as in an event. */
export const DETACHED = { backend: 0, fd: 2, clientPort: 6, client: 8 } as const;

/** Drop reasons, in the order of `DatagramDrop` in native/proxy/datagrams.h. */
export const DATAGRAM_DROPS = ['flows', 'waiting', 'full', 'refused', 'no_backend'] as const;

export interface ProxyOptions {
  readonly threads: number;
  /** TCP flows, two descriptors each. Reduced if the process may not open enough descriptors. */
  readonly flowsMax: number;
  /** UDP flows, one descriptor each. */
  readonly datagramFlowsMax: number;
  readonly datagramIdleMs: number;
  readonly backendsMax: number;
  readonly backlog: number;
  /** Bytes read without a pause after which a direction is spliced; 0: never. */
  readonly spliceAfterBytes: number;
  readonly busyPollMicros: number;
  /** Time for a backend's first byte after a request. */
  readonly responseTimeoutMs: number;
  /** A flow that one side has closed ends when the other is unreachable for this time. */
  readonly closingTimeoutMs: number;
  /** Called when events should be read. */
  readonly onWake: () => void;
}

/** Addresses have 16 bytes, IPv4 as `::ffff:a.b.c.d`. */
export interface ProxyBackend {
  readonly address: Uint8Array;
  readonly port: number;
  /** Path of the network namespace to connect from; empty: the agent's own. */
  readonly netns: string;
  /** As `ChosenBackend.source`. */
  readonly source?: Uint8Array | undefined;
  /** The parts of `ChosenBackend.link`. */
  readonly link?: string;
  readonly nodeAddress?: Uint8Array | undefined;
  readonly prefixBits?: number;
  /** Connects from the client's own address where possible. */
  readonly asClient: boolean;
  /** Address for connections from IPv6 clients' own addresses. */
  readonly address6: Uint8Array | undefined;
  /** Version of the PROXY protocol header; 0: none. */
  readonly proxyProtocol: 0 | 1 | 2;
}

/** The functions of native/proxy-binding.cc. */
export interface ProxyBinding {
  /** @throws Error with code `ESYSTEM`. */
  proxyOpen(options: ProxyOptions): ProxyHandle;
  /** Resets all flows and ends the threads; remaining events can still be read. */
  proxyStop(handle: ProxyHandle): void;
  /**
   * Opens a TCP listener at these addresses, or moves it there. `::` includes IPv4.
   *
   * @param listener Unique among TCP and UDP listeners.
   * @param inherited For each address a bound socket to take over, or -1.
   * @returns For each address 0 or a negative errno.
   */
  proxyListen(
    handle: ProxyHandle,
    listener: number,
    port: number,
    addresses: readonly string[],
    inherited?: Int32Array,
  ): Int32Array;
  /** The same for UDP. Flows to removed addresses end. */
  proxyListenDatagrams: ProxyBinding['proxyListen'];
  /** @returns Unused preselected backends. */
  proxyUnlisten(handle: ProxyHandle, listener: number): Int32Array;
  /** Accepts the connections that wait on all TCP listeners, even if they have woken no thread of this proxy. */
  proxyAcceptQueued(handle: ProxyHandle): void;
  /** Stops serving a UDP listener, before `proxyUnlisten`. @returns A record per flow. The caller must close its `fd`. */
  proxyDetachFlows(handle: ProxyHandle, listener: number): Int32Array;
  /** Copies a detached flow's socket from its process. The flow continues with the next `proxyListenDatagrams`. */
  proxyAdoptFlow(handle: ProxyHandle, listener: number, backend: number, record: Int32Array): void;
  /** Adds preselected backends, used in this order by the next flows. */
  proxyQueueBackends(
    handle: ProxyHandle,
    listener: number,
    backends: Int32Array,
    count: number,
    connectMs: number,
  ): void;
  /** @returns Unused preselected backends. */
  proxyUnqueueBackends(handle: ProxyHandle, listener: number): Int32Array;
  /** @param id From 1 to `backendsMax`; must not be in use. */
  proxySetBackend(handle: ProxyHandle, id: number, backend: ProxyBackend): void;
  proxyRemoveBackend(handle: ProxyHandle, id: number): void;
  /** @param rows Flow, generation, backend (0: none left) and milliseconds to connect. */
  proxyAssignBackends(handle: ProxyHandle, rows: Int32Array, count: number): void;
  /** Resets the TCP flows of a backend. */
  proxyResetFlows(handle: ProxyHandle, id: number): void;
  /** Has the UDP flows of a backend select another one with their next datagram. */
  proxyMoveFlows(handle: ProxyHandle, id: number): void;
  /** @param counts One per entry of `DATAGRAM_DROPS`. */
  proxyDatagramDrops(handle: ProxyHandle, counts: Float64Array): void;
  /** @returns The number of events written. */
  proxyReadEvents(handle: ProxyHandle, events: Int32Array, countMax: number): number;
  proxyFlowCount(handle: ProxyHandle): number;
}
