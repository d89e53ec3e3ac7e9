import { CONSTANTS, NEW_FLOWS_MAX, offsetsOf, readU64 } from '../../../kernel/wire/layout.js';
import { PROTOCOL_UDP } from '../../../wire/ipv4.js';
import { NO_BACKEND, type Ticket } from '../../balance/backend-set.js';
import { RESPONSE_TIMEOUT_MS } from '../../balance/config.js';
import type { FlowService, KernelFlowEnd, ServiceId } from '../../offload.js';
import type { Flow } from './flow-store.js';
import { type ServiceTables, textOfId } from './service-tables.js';

const AT = offsetsOf('event');
const ENDS: Partial<Record<number, KernelFlowEnd>> = {
  [CONSTANTS.EVENT_CLOSED]: 'closed',
  [CONSTANTS.EVENT_CLIENT_RESET]: 'client_reset',
  [CONSTANTS.EVENT_BACKEND_RESET]: 'backend_reset',
  [CONSTANTS.EVENT_ABORTED]: 'backend_reset',
};

interface Entry {
  readonly service: FlowService;
  readonly ticket: Ticket;
  /** Protocol and port behind a VIP, whose ports are judged apart. */
  readonly port: number;
  isConnected: boolean;
  /** A response after the timeout is not reported. */
  isOverdue: boolean;
  /** The last sweep that has seen it. */
  round: number;
}

/**
 * Tells the balancers what the programs report of their flows. Events are lost while no agent runs and when the ring is
 * full, so each sweep compares the accounting with the maps.
 */
export class FlowAccounting {
  readonly #tables: ServiceTables;
  readonly #originMs: number;
  /** By the flow's id. */
  readonly #entries = new Map<number, Entry>();
  /** Since when flows are opening, and since when they wait for a response; oldest first. */
  readonly #opening = new Map<number, number>();
  readonly #waiting = new Map<number, number>();
  /** By service and id, the backends of flows that a starting agent cannot place yet. */
  readonly #unplaced = new Map<string, Map<number, number>>();
  readonly #touched = new Set<FlowService>();
  #round = 0;

  /** @param originMs The programs' clock when that of the balancers was 0. */
  constructor(tables: ServiceTables, originMs: number) {
    this.#tables = tables;
    this.#originMs = originMs;
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0 && this.#unplaced.size === 0;
  }

  get isWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** Converts a time of the programs. */
  msOf(nanoseconds: number): number {
    return nanoseconds / 1e6 - this.#originMs;
  }

  get(id: number): Pick<Entry, 'service' | 'ticket'> | undefined {
    return this.#entries.get(id);
  }

  /** Takes the `struct event` at `at`. */
  handle(bytes: Buffer, at: number): void {
    const id = bytes.readUInt32LE(at + AT.id);
    const kind = bytes.readUInt32LE(at + AT.kind);
    const timeMs = this.msOf(readU64(bytes, at + AT.time));
    const entry = this.#entries.get(id);
    const end = ENDS[kind];
    if (entry === undefined) {
      const service = {
        vni: bytes.readUInt32LE(at + AT.vni),
        number: bytes.readUInt32LE(at + AT.number),
      };
      if (end !== undefined) this.#unplaced.get(textOfId(service))?.delete(id);
      else if (kind === CONSTANTS.EVENT_OPENED) this.#open(id, service, bytes, at, timeMs);
      // Traffic has revived the flow after a reset.
      else if (kind === CONSTANTS.EVENT_ESTABLISHED)
        this.#adopt(id, service, bytes.readUInt32LE(at + AT.backend));
    } else if (end === undefined) {
      this.#advance(id, entry, kind, timeMs);
    } else {
      if (kind === CONSTANTS.EVENT_ABORTED) this.fail(id, timeMs);
      this.end(id, end, readU64(bytes, at + AT.bytes_up), readU64(bytes, at + AT.bytes_down));
    }
  }

  /** Called after all pending events. @param mayHaveLost The ring was full: silence then says nothing. */
  tick(nowMs: number, mayHaveLost: boolean): void {
    if (mayHaveLost) this.#waiting.clear();
    for (const [id, sinceMs] of this.#waiting) {
      if (nowMs - sinceMs < RESPONSE_TIMEOUT_MS) break;
      const entry = this.#entries.get(id) as Entry;
      this.#waiting.delete(id);
      entry.isOverdue = true;
      entry.service.balancer.timedOut(entry.ticket, nowMs, entry.port);
      entry.service.counters.timedOut?.();
      this.#touched.add(entry.service);
    }
    // The LRU map has replaced these.
    if (this.#opening.size > NEW_FLOWS_MAX)
      for (const id of this.#opening.keys()) {
        if (this.#opening.size <= NEW_FLOWS_MAX) break;
        this.end(id, 'closed');
      }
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
    if (entry === undefined) return;
    this.#entries.delete(id);
    this.#opening.delete(id);
    this.#waiting.delete(id);
    entry.service.balancer.ended(entry.ticket);
    if (entry.isConnected) entry.service.counters.ended?.(end, bytesUp, bytesDown);
  }

  beginSweep(): void {
    this.#round += 1;
    this.#unplaced.clear();
  }

  /** The maps have this flow. */
  confirm(flow: Flow): void {
    const entry = this.#entries.get(flow.id);
    if (entry !== undefined) entry.round = this.#round;
    // The event of a new flow may be on its way.
    else if (flow.state === CONSTANTS.FLOW_ESTABLISHED) this.#adopt(flow.id, flow, flow.backend);
  }

  /** Ends the flows that were not confirmed. */
  endSweep(): void {
    for (const [id, { round }] of this.#entries) if (round !== this.#round) this.end(id, 'closed');
  }

  /** Called when a service has new backends. */
  place(service: ServiceId): void {
    const flows = this.#unplaced.get(textOfId(service)) ?? [];
    this.#unplaced.delete(textOfId(service));
    for (const [id, backend] of flows) this.#adopt(id, service, backend);
  }

  #adopt(id: number, service: ServiceId, backend: number): void {
    if (this.#entries.has(id)) return;
    const entry = this.#add(id, service, backend, 0);
    if (entry === undefined) return;
    entry.isConnected = true;
    entry.service.counters.adopted?.();
  }

  #open(id: number, service: ServiceId, bytes: Buffer, at: number, timeMs: number): void {
    const protocol = bytes.readUInt16LE(at + AT.protocol);
    const port = service.vni === 0 ? 0 : (protocol << 16) | bytes.readUInt16BE(at + AT.server_port);
    const entry = this.#add(id, service, bytes.readUInt32LE(at + AT.backend), port);
    if (entry === undefined) return;
    this.#opening.set(id, timeMs);
    this.#touched.add(entry.service);
    entry.service.counters.opened?.();
    if (protocol !== PROTOCOL_UDP) return;
    entry.isConnected = true;
    entry.service.counters.connected?.(entry.ticket, 0);
  }

  #add(id: number, service: ServiceId, backend: number, port: number): Entry | undefined {
    const row = this.#tables.get(service);
    const ticket = row?.service.balancer.resume(row.backends.get(backend)?.key ?? '') ?? NO_BACKEND;
    if (row === undefined || ticket === NO_BACKEND) {
      const text = textOfId(service);
      this.#unplaced.set(text, (this.#unplaced.get(text) ?? new Map()).set(id, backend));
      return undefined;
    }
    const entry = {
      service: row.service,
      ticket,
      port,
      isConnected: false,
      isOverdue: false,
      round: this.#round,
    };
    this.#entries.set(id, entry);
    return entry;
  }

  #advance(id: number, entry: Entry, kind: number, timeMs: number): void {
    const { service, ticket } = entry;
    if (kind === CONSTANTS.EVENT_ACCEPTED && !entry.isConnected) {
      const latencyMs = timeMs - (this.#opening.get(id) ?? timeMs);
      entry.isConnected = true;
      service.balancer.connected(ticket, latencyMs);
      service.counters.connected?.(ticket, latencyMs);
    } else if (kind === CONSTANTS.EVENT_ESTABLISHED) {
      this.#opening.delete(id);
    } else if (kind === CONSTANTS.EVENT_REQUEST) {
      this.#waiting.set(id, timeMs);
    } else if (kind === CONSTANTS.EVENT_RESPONSE && !entry.isOverdue) {
      const sinceMs = this.#waiting.get(id);
      this.#waiting.delete(id);
      service.balancer.succeeded(
        ticket,
        timeMs,
        sinceMs === undefined ? undefined : timeMs - sinceMs,
        entry.port,
      );
      this.#touched.add(service);
    }
  }
}
