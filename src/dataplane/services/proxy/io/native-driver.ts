/**
 * The TypeScript half of the native proxy for published ports.
 *
 * C++ threads accept and relay flows, at about half the CPU cost of `node:net`, while backend selection stays in
 * TypeScript (ADR 22). The threads queue fixed-size events, which this driver reads in batches and passes to the
 * balancing policy. It replies with numeric ids of backends that it has registered with the threads.
 *
 * Asking this thread about every connection adds latency. So while choices are predictable, as with round robin and no
 * failures, a busy port gets a queue of "preselected" backends, whose length adapts to the connection rate.
 *
 * Invariants:
 * - Unused preselections are returned, newest first, before the balancer changes. This rewinds the round robin.
 * - A backend id is reused only when no flow or preselection refers to it.
 * - Flow ids are reused, so a reply to the threads also carries the flow's generation.
 */

import { closeSync } from 'node:fs';
import { performance } from 'node:perf_hooks';
import { getSystemErrorName } from 'node:util';
import { compareFields } from '../../../../base/compare-fields.ts';
import {
  DATAGRAM_DROPS,
  DETACHED,
  DETACHED_WORDS,
  EVENT,
  EVENT_DOUBLES,
  EVENT_KINDS,
  EVENT_NUMBERS,
  EVENT_WORDS,
  type ProxyBinding,
  type ProxyHandle,
} from '../../../core/proxy-binding.ts';
import { formatAddress, parseAddress } from '../../../wire/address.ts';
import { type Ticket, withoutTrial } from '../../balance/backend-set.ts';
import { RESPONSE_TIMEOUT_MS } from '../../balance/config.ts';
import {
  type ChosenBackend,
  FLOW_ENDS,
  type FlowEnd,
  type ListenFailure,
  type OpenFlow,
  type PortProtocol,
  RESPONSES,
} from '../../model.ts';
import { IDLE_MS, MOVE_GRACE_MS } from '../../policy.ts';
import type {
  DetachedFlow,
  DetachedSocket,
  ProxyDriver,
  ProxyDriverOptions,
  ProxyPolicy,
  TakeSocket,
} from '../core/proxy-driver.ts';

/** Maximum open TCP flows. Each needs two file descriptors, so a low descriptor limit reduces this. */
const NATIVE_FLOWS_MAX = 65_536;
/** Maximum open UDP flows. Each needs one file descriptor, so a low descriptor limit reduces this. */
const NATIVE_UDP_FLOWS_MAX = 16_384;
/** Maximum number of backends registered with the C++ threads, across all ports. */
const NATIVE_BACKENDS_MAX = 16_384;
/** Maximum number of backend choices made in advance for one port, so that new flows need not wait for JavaScript. */
const PRESELECTED_MAX = 1024;
const PRESELECTED_MIN = 16;
/** A port whose flows arrive less than this far apart counts as busy, and gets backends chosen in advance. */
const BUSY_INTERVAL_MS = 1000;
/**
 * A busy port has a queue of backends chosen in advance for its next connections. If half of the queue is used up
 * within this time, its size is doubled.
 */
const FAST_USE_MS = 50;
const EVENTS_MAX = 1024;
const ASSIGNMENT_WORDS = 4;
const BACKLOG = 4096;
const PROXY_VERSIONS = { none: 0, v1: 1, v2: 2 } as const;
const SPLICE_AFTER_BYTES = 256 * 1024;

/**
 * Number of proxy threads: half of the CPUs, clamped to between two and four, and never more than there are CPUs. Even
 * a two-CPU host gets two, because one thread competing with other programs gets too little CPU time
 * (`bench/README.md`).
 */
export function proxyThreads(processors: number): number {
  return Math.min(processors, 4, Math.max(2, processors >> 1));
}

export interface NativeDriverOptions extends ProxyDriverOptions {
  readonly binding: ProxyBinding;
  /** Number of C++ relay threads. Defaults to 1; production passes the result of `proxyThreads`. */
  readonly threads?: number;
  readonly spliceAfterBytes?: number;
  readonly closingTimeoutMs?: number;
  readonly busyPollMicros?: number;
  /** Maximum backend choices made in advance per port. With 0, every flow asks JavaScript for its backend. */
  readonly preselectedMax?: number;
}

/** One port's backend as registered with the C++ threads, which refer to it by `id`. */
interface NativeBackend {
  readonly id: number;
  readonly listener: number;
  readonly ticket: Ticket;
  readonly upstream: ChosenBackend;
  /**
   * Reference count: the open flows to this backend, plus the times that it is queued as the choice for a future flow.
   */
  useCount: number;
}

/** An open flow. The client's address is formatted only when flows are listed. */
interface NativeFlow {
  readonly listener: number;
  readonly client: readonly [number, number, number, number];
  readonly clientPort: number;
  readonly startedMs: number;
  ticket: Ticket | undefined;
}

interface Preselection {
  size: number;
  /** Whether the C++ queue may still hold unused backend choices for this port. */
  isQueued: boolean;
  /**
   * When the C++ threads last asked for a backend for this port, or ran low on backends chosen in advance. The interval
   * between these events estimates the port's connection rate.
   */
  atMs: number;
}

/**
 * Selects backends for the flows that the C++ proxy threads accept and relay, and reports their outcomes to the policy.
 */
export class NativeProxyDriver implements ProxyDriver {
  readonly kind = 'native';
  readonly #policy: ProxyPolicy;
  readonly #binding: ProxyBinding;
  readonly #handle: ProxyHandle;
  readonly #takeSocket: TakeSocket | undefined;
  readonly #preselectedMax: number;
  /** State of each open listener's queue of backends chosen in advance, by listener number. */
  readonly #preselections = new Map<number, Preselection>();
  readonly #udpListeners = new Set<number>();
  /**
   * The latest registration of each backend with the C++ threads, by listener and then by the balancer's backend
   * handle. If a backend's settings change, it is registered anew, and the old registration stays in `#byId` until its
   * flows end.
   */
  readonly #backends = new Map<number, Map<Ticket, NativeBackend>>();
  /** All registered backends, indexed by the id that the C++ threads use. Id 0 is reserved for "no backend". */
  readonly #byId: (NativeBackend | undefined)[] = [undefined];
  readonly #freeIds: number[] = [];
  readonly #events = new Int32Array(EVENTS_MAX * EVENT_WORDS);
  readonly #numbers = new Float64Array(this.#events.buffer);
  readonly #bytes = new Uint8Array(this.#events.buffer);
  readonly #assignments = new Int32Array(EVENTS_MAX * ASSIGNMENT_WORDS);
  #assignmentCount = 0;
  /** For each flow that is still connecting, the backends that have already failed, so that retries skip them. */
  readonly #tried = new Map<number, Ticket[]>();
  /** Flows rejected by access limits, remembered so that their end event is reported as `refused`. */
  readonly #refused = new Set<number>();
  readonly #flows = new Map<number, NativeFlow>();
  #eventsMs = 0;
  #connectMs = 0;
  readonly #refilling = new Set<number>();
  readonly #queued = new Int32Array(PRESELECTED_MAX);
  readonly #detachedFds: number[] = [];
  #isStopped = false;

  /** @throws Error when the threads cannot be started. */
  constructor(policy: ProxyPolicy, options: NativeDriverOptions) {
    const { binding } = options;
    this.#policy = policy;
    this.#binding = binding;
    this.#takeSocket = options.takeSocket;
    this.#preselectedMax = Math.min(options.preselectedMax ?? PRESELECTED_MAX, PRESELECTED_MAX);
    this.#handle = binding.proxyOpen({
      threads: options.threads ?? 1,
      flowsMax: Math.min(options.tcpFlowsMax ?? NATIVE_FLOWS_MAX, NATIVE_FLOWS_MAX),
      datagramFlowsMax: Math.min(options.udpFlowsMax ?? NATIVE_UDP_FLOWS_MAX, NATIVE_UDP_FLOWS_MAX),
      datagramIdleMs: options.udpIdleTimeoutMs ?? IDLE_MS.proxiedUdp,
      backendsMax: NATIVE_BACKENDS_MAX,
      backlog: BACKLOG,
      spliceAfterBytes: options.spliceAfterBytes ?? SPLICE_AFTER_BYTES,
      busyPollMicros: options.busyPollMicros ?? 0,
      responseTimeoutMs: RESPONSE_TIMEOUT_MS,
      closingTimeoutMs: options.closingTimeoutMs ?? IDLE_MS.closing,
      onWake: () => this.deliverEvents(),
    });
  }

  get flowCount(): number {
    return this.#binding.proxyFlowCount(this.#handle);
  }

  async open(
    listener: number,
    protocol: PortProtocol,
    port: number,
    addresses: readonly string[],
  ): Promise<readonly ListenFailure[]> {
    const fds = Int32Array.from(
      addresses,
      (at) => this.#takeSocket?.(protocol, at, port)?.fd ?? -1,
    );
    const listen = protocol === 'tcp' ? 'proxyListen' : 'proxyListenDatagrams';
    const results = this.#binding[listen](this.#handle, listener, port, addresses, fds);
    if (protocol === 'udp') this.#udpListeners.add(listener);
    if (!this.#preselections.has(listener))
      this.#preselections.set(listener, {
        size: PRESELECTED_MIN,
        isQueued: false,
        atMs: Number.NEGATIVE_INFINITY,
      });
    return addresses.flatMap((address, i) => {
      const result = results[i] ?? 0;
      return result === 0 ? [] : [{ address, errno: getSystemErrorName(result) }];
    });
  }

  close(listener: number): void {
    this.#udpListeners.delete(listener);
    if (!this.#preselections.delete(listener)) return;
    this.#returnUnused(listener, this.#binding.proxyUnlisten(this.#handle, listener));
  }

  detach(listener: number): readonly DetachedFlow[] {
    const words = this.#binding.proxyDetachFlows(this.#handle, listener);
    const flows: DetachedFlow[] = [];
    const startedMs = performance.now();
    for (let at = 0; at < words.length; at += DETACHED_WORDS) {
      this.#detachedFds.push(words[at + DETACHED.fd] as number);
      const backend = this.#byId[words[at + DETACHED.backend] as number];
      if (backend === undefined) continue;
      flows.push({
        listener,
        clientAddress: formatAddress(new Uint8Array(words.buffer, (at + DETACHED.client) * 4, 16)),
        clientPort: words[at + DETACHED.clientPort] as number,
        startedMs,
        ticket: backend.ticket,
        socket: [...words.subarray(at, at + DETACHED_WORDS)],
      });
    }
    return flows;
  }

  closeDetached(): void {
    for (const fd of this.#detachedFds.splice(0)) closeSync(fd);
  }

  adopt(listener: number, client: string, clientPort: number, socket: DetachedSocket): void {
    const backend = this.#choose(listener, client, clientPort, []);
    if (typeof backend === 'object')
      this.#binding.proxyAdoptFlow(this.#handle, listener, backend.id, new Int32Array(socket));
  }

  acceptQueued(): void {
    this.#binding.proxyAcceptQueued(this.#handle);
  }

  moveGone(): void {
    const leaving: NativeBackend[] = [];
    for (const backend of this.#byId) {
      if (backend === undefined || !this.#mustMove(backend)) continue;
      if (this.#policy.isLive(backend.listener, backend.ticket)) leaving.push(backend);
      else this.#binding.proxyMoveFlows(this.#handle, backend.id);
    }
    if (leaving.length === 0) return;
    setTimeout(() => {
      for (const backend of leaving)
        if (this.#mustMove(backend)) this.#binding.proxyMoveFlows(this.#handle, backend.id);
    }, MOVE_GRACE_MS).unref();
  }

  #mustMove({ listener, ticket, useCount }: NativeBackend): boolean {
    const isUsed = useCount > 0 && this.#udpListeners.has(listener);
    return isUsed && !this.#policy.keepsDatagrams(listener, ticket);
  }

  datagramDrops(): Readonly<Record<string, number>> {
    const counts = new Float64Array(DATAGRAM_DROPS.length);
    this.#binding.proxyDatagramDrops(this.#handle, counts);
    return Object.fromEntries(DATAGRAM_DROPS.map((reason, i) => [reason, counts[i] as number]));
  }

  flows(listeners: ReadonlySet<number>, countMax: number): readonly OpenFlow[] {
    const found: OpenFlow[] = [];
    for (const { client, ticket, ...flow } of this.#flows.values()) {
      if (found.length >= countMax) break;
      if (!listeners.has(flow.listener)) continue;
      const bytes = new Uint8Array(Int32Array.from(client).buffer);
      const clientAddress = formatAddress(bytes);
      found.push({ ...flow, clientAddress, ...(ticket !== undefined && { ticket }) });
    }
    return found;
  }

  resetGone(): void {
    for (const backend of this.#byId) {
      if (backend === undefined) continue;
      // Reset flows to removed backends only on open ports. Connections on a closed port are left to finish.
      const isOpen = this.#preselections.has(backend.listener);
      if (backend.useCount === 0) this.#removeBackend(backend);
      else if (isOpen && !this.#policy.isLive(backend.listener, backend.ticket))
        this.#binding.proxyResetFlows(this.#handle, backend.id);
    }
    for (const [listener, backends] of this.#backends)
      if (backends.size === 0) this.#backends.delete(listener);
  }

  deliverEvents(): void {
    this.#readEvents();
    for (const listener of this.#refilling) this.#refill(listener);
    this.#refilling.clear();
  }

  returnPreselected(): void {
    for (const listener of this.#preselections.keys()) this.#unqueue(listener);
    this.#readEvents();
    this.#refilling.clear();
  }

  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    for (const listener of [...this.#preselections.keys()]) this.close(listener);
    this.#binding.proxyStop(this.#handle);
    this.closeDetached();
    this.deliverEvents();
  }

  #readEvents(): void {
    this.#eventsMs = performance.now();
    for (;;) {
      const count = this.#binding.proxyReadEvents(this.#handle, this.#events, EVENTS_MAX);
      for (let i = 0; i < count; i++) this.#onEvent(i);
      this.#sendAssignments();
      if (count < EVENTS_MAX) return;
    }
  }

  #onEvent(index: number): void {
    const events = this.#events;
    const at = index * EVENT_WORDS;
    const listener = events[at + EVENT.listener] as number;
    const backend = this.#byId[events[at + EVENT.backend] as number];
    switch (events[at + EVENT.kind]) {
      case EVENT_KINDS.accepted:
        this.#policy.accepted(listener);
        this.#onAccepted(at, listener);
        return;
      case EVENT_KINDS.needsBackend:
        this.#assign(at, listener);
        return;
      case EVENT_KINDS.connected:
        this.#tried.delete(events[at + EVENT.flow] as number);
        if (backend !== undefined) this.#onConnected(backend, at, this.#numberAt(index, 0));
        return;
      case EVENT_KINDS.responded:
        this.#tried.delete(events[at + EVENT.flow] as number);
        if (backend !== undefined) this.#onResponded(backend, at, this.#numberAt(index, 0));
        return;
      case EVENT_KINDS.noResponse:
        if (backend !== undefined) this.#onNoResponse(backend);
        return;
      case EVENT_KINDS.failed:
        if (backend !== undefined) this.#onFailed(backend, at);
        return;
      case EVENT_KINDS.ended:
        this.#tried.delete(events[at + EVENT.flow] as number);
        if (events[at + EVENT.generation] !== 0)
          this.#flows.delete(events[at + EVENT.flow] as number);
        if (backend !== undefined) this.#release(backend);
        this.#policy.ended(
          listener,
          this.#endAt(at),
          this.#numberAt(index, 0),
          this.#numberAt(index, 1),
        );
        return;
      case EVENT_KINDS.released:
        if (backend !== undefined) this.#release(backend);
        return;
      case EVENT_KINDS.queueLow:
        this.#onQueueLow(listener);
    }
  }

  #endAt(at: number): FlowEnd {
    const hasFlow = this.#events[at + EVENT.generation] !== 0;
    if (hasFlow && this.#refused.delete(this.#events[at + EVENT.flow] as number)) return 'refused';
    return FLOW_ENDS[this.#events[at + EVENT.detail] as number] ?? 'closed';
  }

  #numberAt(index: number, which: number): number {
    return this.#numbers[index * EVENT_DOUBLES + EVENT_NUMBERS + which] as number;
  }

  #onAccepted(at: number, listener: number): void {
    const events = this.#events;
    // Generation 0 means that the flow limit was hit and no flow was created. An `ended` event follows.
    if (events[at + EVENT.generation] === 0) return;
    const word = at + EVENT.client;
    this.#flows.set(events[at + EVENT.flow] as number, {
      listener,
      client: [
        events[word] as number,
        events[word + 1] as number,
        events[word + 2] as number,
        events[word + 3] as number,
      ],
      clientPort: events[at + EVENT.clientPort] as number,
      startedMs: this.#eventsMs,
      ticket: undefined,
    });
  }

  #onConnected({ listener, ticket }: NativeBackend, at: number, latencyMs: number): void {
    const flow = this.#flows.get(this.#events[at + EVENT.flow] as number);
    if (flow !== undefined) flow.ticket = ticket;
    this.#policy.connected(listener, ticket, latencyMs);
  }

  /**
   * Handles a backend's first response. @param waitedMs Time since the client's request; 0 if the backend spoke first.
   */
  #onResponded(backend: NativeBackend, at: number, waitedMs: number): void {
    const { listener, ticket } = backend;
    if (this.#udpListeners.has(listener)) {
      const flow = this.#flows.get(this.#events[at + EVENT.flow] as number);
      if (flow !== undefined) flow.ticket = ticket;
    }
    const response = RESPONSES[this.#events[at + EVENT.detail] as number];
    this.#policy.responded(listener, ticket, waitedMs === 0 ? undefined : waitedMs, response);
    // A slow response may have made the balancer eject this backend. If so, take back the backends that were queued in
    // advance for the port's next connections, since they may include it.
    this.#unqueueUnlessPredictable(backend);
  }

  #assign(at: number, listener: number): void {
    const events = this.#events;
    const flow = events[at + EVENT.flow] as number;
    const hasFailed = events[at + EVENT.detail] === 1;
    const tried = hasFailed ? (this.#tried.get(flow) ?? []) : [];
    // Before choosing another backend for a failed connection, undo the choices that were queued for future
    // connections. They have advanced the round-robin cursor, which should continue after the last backend actually
    // used.
    if (hasFailed) this.#unqueue(listener);
    else this.#tried.delete(flow);
    const byte = (at + EVENT.client) * 4;
    const client = formatAddress(this.#bytes.subarray(byte, byte + 16));
    const port = events[at + EVENT.clientPort] as number;
    const row = this.#assignmentCount * ASSIGNMENT_WORDS;
    this.#assignments[row] = flow;
    this.#assignments[row + 1] = events[at + EVENT.generation] as number;
    const backend = this.#choose(listener, client, port, tried);
    if (backend === 'refused') this.#refused.add(flow);
    this.#assignments[row + 2] = typeof backend === 'object' ? backend.id : 0;
    this.#assignments[row + 3] = this.#connectMs;
    this.#assignmentCount += 1;
    const preselection = this.#preselections.get(listener);
    if (preselection === undefined || this.#preselectedMax === 0) return;
    const nowMs = performance.now();
    if (nowMs - preselection.atMs < BUSY_INTERVAL_MS) this.#refilling.add(listener);
    preselection.atMs = nowMs;
  }

  #onFailed(backend: NativeBackend, at: number): void {
    this.#policy.failed(backend.listener, backend.ticket);
    if (this.#events[at + EVENT.detail] === 1) {
      const flow = this.#events[at + EVENT.flow] as number;
      this.#tried.getOrInsertComputed(flow, (): Ticket[] => []).push(backend.ticket);
      this.#release(backend);
    }
    this.#unqueueUnlessPredictable(backend);
  }

  #onNoResponse(backend: NativeBackend): void {
    this.#policy.timedOut(backend.listener, backend.ticket);
    this.#unqueueUnlessPredictable(backend);
  }

  /** Takes back the port's queued backend choices if they are no longer valid, for example after an ejection. */
  #unqueueUnlessPredictable(backend: NativeBackend): void {
    if (!this.#policy.canPreselect(backend.listener)) this.#unqueue(backend.listener);
  }

  #onQueueLow(listener: number): void {
    const preselection = this.#preselections.get(listener);
    if (preselection === undefined) return;
    const nowMs = performance.now();
    if (nowMs - preselection.atMs < FAST_USE_MS)
      preselection.size = Math.min(preselection.size * 2, this.#preselectedMax);
    else preselection.size = Math.max(preselection.size / 2, PRESELECTED_MIN);
    preselection.atMs = nowMs;
    this.#refilling.add(listener);
  }

  #sendAssignments(): void {
    if (this.#assignmentCount > 0)
      this.#binding.proxyAssignBackends(this.#handle, this.#assignments, this.#assignmentCount);
    this.#assignmentCount = 0;
  }

  #refill(listener: number): void {
    const preselection = this.#preselections.get(listener);
    if (preselection === undefined || !this.#policy.canPreselect(listener)) return;
    let count = 0;
    while (count < Math.min(preselection.size, this.#preselectedMax)) {
      const backend = this.#choose(listener, '', 0, []);
      if (typeof backend !== 'object') break;
      this.#queued[count] = backend.id;
      count += 1;
    }
    if (count === 0) return;
    preselection.isQueued = true;
    this.#binding.proxyQueueBackends(this.#handle, listener, this.#queued, count, this.#connectMs);
  }

  #unqueue(listener: number): void {
    const preselection = this.#preselections.get(listener);
    if (preselection === undefined || !preselection.isQueued) return;
    preselection.isQueued = false;
    preselection.size = PRESELECTED_MIN;
    this.#returnUnused(listener, this.#binding.proxyUnqueueBackends(this.#handle, listener));
  }

  #returnUnused(listener: number, ids: Int32Array): void {
    for (let i = ids.length - 1; i >= 0; i--) {
      const backend = this.#byId[ids[i] as number];
      if (backend === undefined) continue;
      this.#policy.returned(listener, backend.ticket);
      this.#unuse(backend);
    }
  }

  #release(backend: NativeBackend): void {
    this.#policy.released(backend.listener, backend.ticket);
    this.#unuse(backend);
  }

  #unuse(backend: NativeBackend): void {
    backend.useCount -= 1;
    if (backend.useCount === 0 && !this.#isCurrent(backend)) this.#removeBackend(backend);
  }

  #isCurrent(backend: NativeBackend): boolean {
    return this.#backends.get(backend.listener)?.get(withoutTrial(backend.ticket)) === backend;
  }

  /** Selects a backend and counts its use. Its connect timeout is stored in `#connectMs`. */
  #choose(
    listener: number,
    client: string,
    port: number,
    tried: readonly Ticket[],
  ): NativeBackend | 'refused' | undefined {
    const upstream = this.#policy.choose(listener, client, port, tried);
    if (upstream === undefined || upstream === 'refused') return upstream;
    this.#connectMs = upstream.connectMs;
    const backend = this.#backendOf(listener, upstream);
    if (backend === undefined) this.#policy.released(listener, upstream.ticket);
    else backend.useCount += 1;
    return backend;
  }

  #backendOf(listener: number, upstream: ChosenBackend): NativeBackend | undefined {
    const key = withoutTrial(upstream.ticket);
    const existing = this.#backends.get(listener)?.get(key);
    if (existing !== undefined && isSame(existing.upstream, upstream)) return existing;
    const address = parseAddress(upstream.address);
    if (address === undefined) return undefined;
    // The backend's settings have changed, so it is registered with the C++ threads again. The old registration is
    // normally freed when its last flow ends; if it has no flows, free it now.
    if (existing?.useCount === 0) this.#removeBackend(existing);
    const id = this.#freeIds.pop() ?? this.#byId.length;
    if (id > NATIVE_BACKENDS_MAX) return undefined;
    const [nodeAddress = '', prefixBits = 0] = upstream.link?.cidr.split('/') ?? [];
    this.#binding.proxySetBackend(this.#handle, id, {
      address,
      port: upstream.port,
      netns: upstream.netns ?? '',
      source: upstream.source === undefined ? undefined : parseAddress(upstream.source),
      link: upstream.link?.name ?? '',
      nodeAddress: parseAddress(nodeAddress),
      prefixBits: Number(prefixBits),
      asClient: upstream.asClient ?? false,
      address6: upstream.address6 === undefined ? undefined : parseAddress(upstream.address6),
      proxyProtocol: PROXY_VERSIONS[upstream.proxyProtocol ?? 'none'],
    });
    const backend = { id, listener, ticket: upstream.ticket, upstream, useCount: 0 };
    this.#byId[id] = backend;
    this.#backends.getOrInsertComputed(listener, () => new Map()).set(key, backend);
    return backend;
  }

  #removeBackend(backend: NativeBackend): void {
    if (this.#isCurrent(backend))
      this.#backends.get(backend.listener)?.delete(withoutTrial(backend.ticket));
    this.#byId[backend.id] = undefined;
    this.#freeIds.push(backend.id);
    this.#binding.proxyRemoveBackend(this.#handle, backend.id);
  }
}

/** Compares what the C++ threads have registered. */
const isSame = compareFields<ChosenBackend>({
  ticket: 'value',
  address: 'value',
  port: 'value',
  netns: 'value',
  source: 'value',
  link: (a, b) => a?.name === b?.name && a?.cidr === b?.cidr,
  asClient: 'value',
  address6: 'value',
  proxyProtocol: 'value',
  isHostMode: 'ignored',
  connectMs: 'ignored',
});
