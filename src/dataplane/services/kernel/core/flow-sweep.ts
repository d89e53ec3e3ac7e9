import { CONSTANTS, decode, type Fields } from '../../../kernel/wire/layout.ts';
import { PROTOCOL_TCP } from '../../../wire/ipv4.ts';
import type { FrontendId } from '../../offload.ts';
import { GONE_GRACE_MS, IDLE_MS } from '../../policy.ts';
import type { FlowKey } from '../wire/flow-packet.ts';
import { type FoundFlow, isDirectFlow } from './flow-store.ts';
import { textOfId } from './service-tables.ts';
import type { FlowParts } from './upcalls.ts';

/** A map counts as crowded once this share of its entries is in use. */
const CROWDED = 0.75;
/** The programs' coarse clock lags by a timer tick or more, which makes a flow look older than it is. */
const CLOCK_LAG_MS = 100;

type Timed = Pick<Fields<'flow'>, 'seen' | 'state' | 'fin_up' | 'fin_down'>;

/**
 * Deletes flows and return paths that are idle or whose task is gone, and has the accounting check the rest. The
 * programs have no timers, so without a sweep an established flow would stay until its ends close it.
 *
 * A sweep is a generator that handles one batch of a map at a time, so a million flows do not block the event loop. The
 * connections of a removed backend get `GONE_GRACE_MS` for their last bytes, and are then reset.
 */
export class FlowSweep {
  readonly #parts: FlowParts;
  readonly #flowsMax: number;
  /** Holds when each backend was removed, until its grace period ends. The key names service and backend. */
  readonly #removedAtMs = new Map<string, number>();
  /** The last sweep found this many entries. */
  readonly #counts = { flows: 0, returns: 0 };
  /** Caches the VNI of each veth for one batch. */
  readonly #vnis = new Map<number, number | undefined>();

  constructor(parts: FlowParts, flowsMax: number) {
    this.#parts = parts;
    this.#flowsMax = flowsMax;
  }

  /** Returns whether a later sweep has flows to reset. */
  get hasRemovals(): boolean {
    return this.#removedAtMs.size > 0;
  }

  removed(service: FrontendId, backends: readonly number[], nowMs: number): void {
    for (const number of backends) this.#removedAtMs.set(`${textOfId(service)} ${number}`, nowMs);
  }

  /** Yields after each batch; the caller delivers pending events before it continues. */
  *flows(nowMs: number): Generator<void> {
    const { store, accounting } = this.#parts;
    for (const [text, atMs] of this.#removedAtMs)
      if (nowMs - atMs >= GONE_GRACE_MS) this.#removedAtMs.delete(text);
    const setUdpCount = store.recountUdp('flows');
    let count = 0;
    let udpCount = 0;
    accounting.beginSweep();
    for (const batch of store.open()) {
      this.#vnis.clear();
      for (const found of batch) {
        const isKept = this.#check(found, nowMs);
        const isEstablished = found.flow.state === CONSTANTS.FLOW_ESTABLISHED;
        // UDP flows that are not established never were in the hash map, and must not make it look crowded.
        if (found.key.protocol === PROTOCOL_TCP || isEstablished) count += 1;
        if (found.key.protocol !== PROTOCOL_TCP && isEstablished && isKept) udpCount += 1;
      }
      yield;
    }
    accounting.endSweep();
    this.#counts.flows = count;
    setUdpCount(udpCount);
  }

  *returnPaths(nowMs: number): Generator<void> {
    const { store } = this.#parts;
    const setUdpCount = store.recountUdp('returns');
    let count = 0;
    let udpCount = 0;
    for (const batch of store.returnPaths()) {
      this.#vnis.clear();
      for (const [bytes, value] of batch) {
        const key = decode('flow_key', bytes);
        if (
          this.#vniOf(key) === undefined ||
          this.#isIdle('returns', key, decode('return_path', value), nowMs)
        )
          store.deleteKey('returns', bytes);
        else if (key.protocol !== PROTOCOL_TCP) udpCount += 1;
      }
      count += batch.length;
      yield;
    }
    this.#counts.returns = count;
    setUdpCount(udpCount);
  }

  /** @returns Whether the flow stays. */
  #check(found: FoundFlow, nowMs: number): boolean {
    const { store, accounting, sender } = this.#parts;
    const { key, flow } = found;
    const vni = this.#vniOf(key);
    const isGone = vni !== undefined && this.#isGone(found, vni);
    const isIdle = this.#isIdle('flows', key, flow, nowMs);
    if (vni !== undefined && !isGone && !isIdle) {
      if (!isDirectFlow(flow)) accounting.confirm(flow);
      return true;
    }
    if (!store.delete(found)) return false;
    if (isIdle) accounting.get(flow.id)?.service.counters.expired?.();
    accounting.end(flow.id, isGone ? 'backend_gone' : 'closed', flow.bytes_up, flow.bytes_down);
    // Only established connections are reset. The retransmission of an unanswered SYN gets another backend.
    if (
      vni === undefined ||
      key.protocol !== PROTOCOL_TCP ||
      flow.state !== CONSTANTS.FLOW_ESTABLISHED
    )
      return false;
    sender.resetClient(found);
    if (!isGone) sender.resetBackend(found);
    return false;
  }

  #vniOf({ veth }: FlowKey): number | undefined {
    if (!this.#vnis.has(veth)) this.#vnis.set(veth, this.#parts.store.vniOf(veth));
    return this.#vnis.get(veth);
  }

  #isGone({ flow }: FoundFlow, vni: number): boolean {
    const { tables, store, accounting } = this.#parts;
    if (isDirectFlow(flow)) return !store.hasNeighbor(vni, flow.server);
    const row = tables.get(flow);
    const takenOverMs = row?.holders.get(flow.backend)?.takenOverMs;
    if (takenOverMs !== undefined && accounting.msOf(flow.opened) < takenOverMs - CLOCK_LAG_MS)
      return true;
    if (row?.backends.has(flow.backend) || tables.hasBackend(flow, flow.backend)) return false;
    if (this.#removedAtMs.has(`${textOfId(flow)} ${flow.backend}`)) return false;
    // Connections outlast a published port for as long as their task exists.
    return flow.ingress_ifindex === 0 || !store.hasNeighbor(vni, flow.server);
  }

  #isIdle(table: 'flows' | 'returns', key: FlowKey, entry: Timed, nowMs: number): boolean {
    const idleMs = nowMs - this.#parts.accounting.msOf(entry.seen);
    if (key.protocol !== PROTOCOL_TCP) return idleMs > IDLE_MS.udp;
    if (entry.state !== CONSTANTS.FLOW_ESTABLISHED) return idleMs > IDLE_MS.opening;
    if (this.#counts[table] > this.#flowsMax * CROWDED) return idleMs > IDLE_MS.crowded;
    const isHalfClosed = ((entry.fin_up | entry.fin_down) & CONSTANTS.END_FIN) !== 0;
    return idleMs > (isHalfClosed ? IDLE_MS.halfClosed : IDLE_MS.open);
  }
}
