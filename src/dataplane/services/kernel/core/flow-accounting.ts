import type { OutcomeTally } from '../../../../model/outcomes.ts';
import { CONSTANTS, NEW_FLOWS_MAX, offsetsOf, UDP_FLOWS_MAX } from '../../../kernel/wire/layout.ts';
import { PROTOCOL_UDP } from '../../../wire/ipv4.ts';
import { NO_BACKEND, type Ticket } from '../../balance/backend-set.ts';
import { RESPONSE_TIMEOUT_MS } from '../../balance/config.ts';
import type { FlowService, FrontendId, KernelFlowEnd } from '../../offload.ts';
import type { Flow } from './flow-store.ts';
import { type ServiceRow, type ServiceTables, textOfId } from './service-tables.ts';

const { EVENT_OPENED, EVENT_ACCEPTED, EVENT_ESTABLISHED, EVENT_REQUEST, EVENT_RESPONSE } =
  CONSTANTS;
/** The offsets of the fields of `struct event`, in words. The protocol shares its word with the port. */
const AT = offsetsOf('event');
const TIME = AT.time / 4;
const BYTES_UP = AT.bytes_up / 4;
const BYTES_DOWN = AT.bytes_down / 4;
const ID = AT.id / 4;
const VNI = AT.vni / 4;
const NUMBER = AT.number / 4;
const BACKEND = AT.backend / 4;
const KIND = AT.kind / 4;
const PORT = AT.server_port / 4;

const readU64 = (words: Uint32Array, at: number) => words[at]! + words[at + 1]! * 2 ** 32;

const ENDS: Partial<Record<number, KernelFlowEnd>> = {
  [CONSTANTS.EVENT_CLOSED]: 'closed',
  [CONSTANTS.EVENT_CLIENT_RESET]: 'client_reset',
  [CONSTANTS.EVENT_BACKEND_RESET]: 'backend_reset',
  [CONSTANTS.EVENT_ABORTED]: 'backend_reset',
};

interface Entry {
  readonly id: number;
  readonly service: FlowService;
  readonly ticket: Ticket;
  /**
   * Holds protocol and port of a flow to a VIP, because outlier detection evaluates each port separately. It is 0
   * otherwise.
   */
  readonly port: number;
  /** A flow that an earlier process has opened has no tally. */
  tally: OutcomeTally | undefined;
  isUdp: boolean;
  isConnected: boolean;
  /** A timeout was reported to the balancer, so a late response is not reported. */
  isOverdue: boolean;
  /** The number of the last sweep that found the flow in the maps. */
  round: number;
  /**
   * These say since when the flow is opening, and since when it waits for a response. Each is unset outside that phase.
   */
  openedMs: number | undefined;
  requestedMs: number | undefined;
  /** If this is false, the entry is in neither `#opening` nor `#waiting`, which saves their look-ups. */
  isListed: boolean;
}

/**
 * Tells the balancers what the programs report of their flows. Each flow holds one ticket of its balancer, from its
 * first event to its last:
 *
 *   OPENED ──► ACCEPTED ──► ESTABLISHED ──► REQUEST ──► RESPONSE ──► CLOSED, a reset, or ABORTED
 *   resume     connected                               succeeded    ended
 *
 * Events are lost while no data process runs and when the ring is full. So each sweep compares the accounting with the
 * maps: it adopts established flows that are unknown here, and ends those that the maps no longer have.
 *
 * A connection has six events, so their handling avoids calls, strings and changes of maps.
 */
export class FlowAccounting {
  readonly #tables: ServiceTables;
  readonly #originMs: number;
  readonly #openingMax: Readonly<Record<'tcp' | 'udp', number>>;
  /** The key is the flow's id. */
  readonly #entries = new Map<number, Entry>();
  /**
   * Hold the flows that were still opening at a tick, and those that still waited for a response. The oldest come
   * first. Each protocol has its own LRU map, and so its own set.
   */
  readonly #opening = { tcp: new Set<Entry>(), udp: new Set<Entry>() };
  readonly #waiting = new Set<Entry>();
  /**
   * Hold the flows that have begun to open or to wait since the last tick. Most have gone on by the next, and never
   * enter a set.
   */
  readonly #opened: Record<'tcp' | 'udp', Entry[]> = { tcp: [], udp: [] };
  readonly #requested: Entry[] = [];
  /** Caches the service of the latest new flow until the next tick. */
  #lastRow: ServiceRow | undefined;
  /**
   * Holds flows whose service or backend a starting process does not know yet. It maps service and flow id to the
   * backend's number.
   */
  readonly #unplaced = new Map<string, Map<number, number>>();
  /** Unknown flows that a sweep has found. They are adopted at the next tick, unless their events arrive first. */
  readonly #found = new Map<number, Flow>();
  readonly #touched = new Set<FlowService>();
  #round = 0;

  /** @param originMs The programs' clock when that of the balancers was 0. */
  constructor(
    tables: ServiceTables,
    originMs: number,
    openingMax = { tcp: NEW_FLOWS_MAX, udp: UDP_FLOWS_MAX },
  ) {
    this.#openingMax = openingMax;
    this.#tables = tables;
    this.#originMs = originMs;
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0 && this.#unplaced.size === 0 && this.#found.size === 0;
  }

  get isWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** Converts a timestamp from the BPF programs' clock to the balancers' clock. */
  msOf(nanoseconds: number): number {
    return nanoseconds / 1e6 - this.#originMs;
  }

  get(id: number): Pick<Entry, 'service' | 'ticket' | 'tally'> | undefined {
    return this.#entries.get(id);
  }

  /** Takes the `struct event` that begins with the word `at`. A `tick` must follow before the tables change. */
  readonly handle = (words: Uint32Array, at: number): void => {
    const id = words[at + ID]!;
    const kind = words[at + KIND]!;
    const timeMs = (words[at + TIME]! + words[at + TIME + 1]! * 2 ** 32) / 1e6 - this.#originMs;
    const entry = this.#entries.get(id);
    if (entry === undefined) {
      if (kind === EVENT_OPENED || ENDS[kind] !== undefined) this.#found.delete(id);
      if (kind === EVENT_OPENED) this.#open(id, words, at, timeMs);
      else this.#handleUnknown(id, kind, words, at);
    } else if (kind === EVENT_ACCEPTED) {
      if (entry.isConnected) return;
      const latencyMs = timeMs - (entry.openedMs ?? timeMs);
      entry.isConnected = true;
      entry.tally?.replace('unreachable', 'connected', timeMs);
      entry.service.balancer.connected(entry.ticket, latencyMs);
      entry.service.counters.connected?.(entry.ticket, latencyMs);
    } else if (kind === EVENT_ESTABLISHED) {
      entry.openedMs = undefined;
      if (entry.isListed) this.#openingOf(entry).delete(entry);
    } else if (kind === EVENT_REQUEST) {
      entry.requestedMs = timeMs;
      this.#requested.push(entry);
    } else if (kind === EVENT_RESPONSE) {
      // The event also reports a backend that closes without a byte.
      if (entry.isUdp || words[at + BYTES_DOWN] !== 0) {
        if (entry.isUdp || entry.isOverdue) entry.tally?.retract('silent');
        entry.tally?.add('answered', timeMs);
      }
      if (!entry.isOverdue) this.#respond(entry, timeMs);
    } else if (kind !== EVENT_OPENED) {
      if (kind === CONSTANTS.EVENT_ABORTED) this.fail(id, timeMs);
      const end = ENDS[kind] ?? 'closed';
      const bytesUp = readU64(words, at + BYTES_UP);
      const bytesDown = readU64(words, at + BYTES_DOWN);
      if (bytesDown === 0) tallyUnanswered(entry, end, bytesUp, timeMs);
      this.#end(entry, end, bytesUp, bytesDown);
    }
  };

  /**
   * Reports overdue responses, and passes ejections on to the maps. Call it after all pending events.
   *
   * @param mayHaveLost The ring was full, so a missing response may be a lost event and counts against no backend.
   */
  tick(nowMs: number, mayHaveLost: boolean): void {
    this.#lastRow = undefined;
    this.#adoptFound();
    list(this.#requested, 'requestedMs', this.#waiting);
    for (const entry of this.#waiting) {
      if (!mayHaveLost && nowMs - (entry.requestedMs as number) < RESPONSE_TIMEOUT_MS) break;
      this.#waiting.delete(entry);
      entry.requestedMs = undefined;
      if (mayHaveLost) continue;
      entry.isOverdue = true;
      entry.tally?.add('silent', nowMs);
      entry.service.balancer.timedOut(entry.ticket, nowMs, entry.port);
      entry.service.counters.timedOut?.();
      this.#touched.add(entry.service);
    }
    this.#listOpened('tcp');
    this.#listOpened('udp');
    for (const service of this.#touched) this.#tables.refresh(service, nowMs);
    this.#touched.clear();
  }

  fail(id: number, nowMs: number): void {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    entry.service.balancer.failed(entry.ticket, nowMs);
    entry.service.counters.failed(entry.ticket);
    this.#touched.add(entry.service);
  }

  end(id: number, end: KernelFlowEnd, bytesUp = 0, bytesDown = 0): void {
    const entry = this.#entries.get(id);
    if (entry !== undefined) this.#end(entry, end, bytesUp, bytesDown);
  }

  endAll(): void {
    this.#found.clear();
    for (const id of this.#entries.keys()) this.end(id, 'closed');
  }

  beginSweep(): void {
    this.#round += 1;
    this.#unplaced.clear();
  }

  /** Records that the current sweep found this flow in the maps. */
  confirm(flow: Flow): void {
    const entry = this.#entries.get(flow.id);
    if (entry !== undefined) entry.round = this.#round;
    else if (flow.state === CONSTANTS.FLOW_ESTABLISHED) this.#found.set(flow.id, flow);
  }

  /** Ends the flows that this sweep did not confirm. */
  endSweep(): void {
    this.#adoptFound();
    for (const [id, { round }] of this.#entries) if (round !== this.#round) this.end(id, 'closed');
  }

  /** Adopts the flows that waited for this service's backends. Call it when the service has changed. */
  place(service: FrontendId): void {
    const flows = this.#unplaced.get(textOfId(service)) ?? [];
    this.#unplaced.delete(textOfId(service));
    for (const [id, backend] of flows) this.#adopt(id, service, backend);
  }

  #openingOf({ isUdp }: Entry): Set<Entry> {
    return isUdp ? this.#opening.udp : this.#opening.tcp;
  }

  #listOpened(protocol: 'tcp' | 'udp'): void {
    const opening = this.#opening[protocol];
    list(this.#opened[protocol], 'openedMs', opening);
    // More flows are opening than the LRU map holds, so it has evicted the oldest without an event.
    for (const entry of opening) {
      if (opening.size <= this.#openingMax[protocol]) break;
      this.#end(entry, 'closed', 0, 0);
    }
  }

  #handleUnknown(id: number, kind: number, words: Uint32Array, at: number): void {
    const service = { vni: words[at + VNI]!, number: words[at + NUMBER]! };
    if (ENDS[kind] !== undefined) this.#unplaced.get(textOfId(service))?.delete(id);
    // Traffic has revived the flow after a reset.
    else if (kind === EVENT_ESTABLISHED) this.#adopt(id, service, words[at + BACKEND]!);
  }

  #adoptFound(): void {
    for (const flow of this.#found.values()) this.#adopt(flow.id, flow, flow.backend);
    this.#found.clear();
  }

  #adopt(id: number, service: FrontendId, backend: number): void {
    if (this.#entries.has(id)) return;
    const entry = this.#add(id, service, this.#tables.get(service), backend, 0);
    if (entry === undefined) return;
    entry.isConnected = true;
    entry.service.counters.adopted?.();
  }

  #open(id: number, words: Uint32Array, at: number, timeMs: number): void {
    const service = { vni: words[at + VNI]!, number: words[at + NUMBER]! };
    const last = this.#lastRow?.service;
    if (last?.number !== service.number || last.vni !== service.vni)
      this.#lastRow = this.#tables.get(service);
    const word = words[at + PORT]!;
    const protocol = word >>> 16;
    // The port is in network byte order.
    const port = service.vni && (protocol << 16) | ((word & 0xff) << 8) | ((word >>> 8) & 0xff);
    const entry = this.#add(id, service, this.#lastRow, words[at + BACKEND]!, port);
    if (entry === undefined) return;
    entry.openedMs = timeMs;
    (protocol === PROTOCOL_UDP ? this.#opened.udp : this.#opened.tcp).push(entry);
    this.#touched.add(entry.service);
    entry.service.counters.opened?.(timeMs);
    entry.tally = entry.service.counters.tally?.(port);
    if (protocol !== PROTOCOL_UDP) {
      entry.tally?.add('unreachable', timeMs);
      return;
    }
    entry.tally?.addDatagramFlow(timeMs);
    entry.isUdp = true;
    entry.isConnected = true;
    entry.service.counters.connected?.(entry.ticket, 0);
  }

  #add(
    id: number,
    service: FrontendId,
    row: ServiceRow | undefined,
    backend: number,
    port: number,
  ): Entry | undefined {
    const ticket = row?.service.balancer.resume(row.backends.get(backend)?.key ?? '') ?? NO_BACKEND;
    if (row === undefined || ticket === NO_BACKEND) {
      const text = textOfId(service);
      this.#unplaced.set(text, (this.#unplaced.get(text) ?? new Map()).set(id, backend));
      return undefined;
    }
    const entry: Entry = {
      id,
      service: row.service,
      ticket,
      port,
      tally: undefined,
      isUdp: false,
      isConnected: false,
      isOverdue: false,
      round: this.#round,
      openedMs: undefined,
      requestedMs: undefined,
      isListed: false,
    };
    this.#entries.set(id, entry);
    return entry;
  }

  #respond(entry: Entry, timeMs: number): void {
    const { service, requestedMs } = entry;
    entry.requestedMs = undefined;
    if (entry.isListed) this.#waiting.delete(entry);
    const waitedMs = requestedMs === undefined ? undefined : timeMs - requestedMs;
    service.balancer.succeeded(entry.ticket, timeMs, waitedMs, entry.port);
    this.#touched.add(service);
  }

  #end(entry: Entry, end: KernelFlowEnd, bytesUp: number, bytesDown: number): void {
    this.#entries.delete(entry.id);
    entry.openedMs = undefined;
    entry.requestedMs = undefined;
    if (entry.isListed) {
      this.#openingOf(entry).delete(entry);
      this.#waiting.delete(entry);
    }
    entry.service.balancer.ended(entry.ticket);
    if (entry.isConnected) entry.service.counters.ended?.(end, bytesUp, bytesDown);
  }
}

function tallyUnanswered(entry: Entry, end: KernelFlowEnd, bytesUp: number, timeMs: number): void {
  const { tally, isConnected } = entry;
  if (entry.isUdp || entry.isOverdue) return;
  // Another attempt has replaced this one and counts in its place, or the client has withdrawn it.
  if (!isConnected && end !== 'backend_reset') tally?.retract('unreachable');
  else if (isConnected && end === 'backend_reset') tally?.add('reset', timeMs);
  else if (end === 'closed' && bytesUp > 0) tally?.add('closed', timeMs);
}

/** Empties `recent`, and adds to `all` the entries that are still in the phase that `time` names. */
function list(recent: Entry[], time: 'openedMs' | 'requestedMs', all: Set<Entry>): void {
  for (let i = 0; i < recent.length; i++) {
    const entry = recent[i]!;
    if (entry[time] === undefined) continue;
    entry.isListed = true;
    all.add(entry);
  }
  recent.length = 0;
}
