import { assert } from '../../../base/assert.ts';
import { compareText } from '../../../base/collections.ts';
import { hashText } from '../../core/hash.ts';

/** Backends per service; further ones are left out, the same ones on every node. */
export const BACKENDS_MAX = 1024;

/** `ready` backends get new flows, and one in `reserve` only those that they have failed. `draining` ones keep theirs. */
export type BackendState = 'starting' | 'ready' | 'reserve' | 'draining';

export interface BackendEntry {
  /** Task id. */
  readonly key: string;
  readonly state: BackendState;
  /** The weight must be above 0. */
  readonly weight: number;
  readonly isLocal: boolean;
  readonly isFailing?: boolean | undefined;
}

/**
 * Handle of a backend. From the lowest bit: its slot; the slot's generation, which detects handles of removed backends;
 * and the number of the flow's trial if the backend was ejected, else 0. Compare backends through `withoutTrial`.
 */
export type Ticket = number;
export const NO_BACKEND: Ticket = -1;

/** Small, because most services have few backends. */
const CAPACITY_MIN = 8;
const SLOT_BITS = 10;
const SLOT_MASK = BACKENDS_MAX - 1;
const GENERATION_BITS = 16;
const GENERATION_MASK = (1 << GENERATION_BITS) - 1;
const TRIAL_SHIFT = SLOT_BITS + GENERATION_BITS;
/** The highest trial number that keeps a ticket a positive 32-bit integer. */
export const TRIAL_MAX = (1 << (31 - TRIAL_SHIFT)) - 1;

export const trialOf = (ticket: Ticket): number => ticket >>> TRIAL_SHIFT;
export const withTrial = (ticket: Ticket, trial: number): Ticket => ticket | (trial << TRIAL_SHIFT);
export const withoutTrial = (ticket: Ticket): Ticket => ticket & ~(TRIAL_MAX << TRIAL_SHIFT);

/** The backends of one service. Arrays are indexed by slot, and replaced when they grow. */
export class BackendSet {
  /** Slots of the ready backends, in an order specific to this node. */
  ready = new Int32Array(0);
  /** Slots of the backends in reserve. */
  readonly reserves = new Set<number>();
  /** Slots of the starting backends. */
  readonly starting = new Set<number>();
  weight = new Float64Array(CAPACITY_MIN);
  isLocal = new Uint8Array(CAPACITY_MIN);
  /** Hash of the key, the same on every node. */
  keyHash = new Int32Array(CAPACITY_MIN);
  /** When the backend became ready; `-Infinity` if it was in the first table. */
  readyAtMs = new Float64Array(CAPACITY_MIN);
  /** Number of open flows, by slot. */
  active = new Int32Array(CAPACITY_MIN);
  /** Entries of the last change beyond `BACKENDS_MAX`. */
  refusedCount = 0;

  readonly #slots = new Map<string, number>();
  readonly #keys: (string | undefined)[] = [];
  readonly #states: BackendState[] = [];
  #generation = new Int32Array(CAPACITY_MIN);
  readonly #orderSeed: number;
  readonly #sharedSeed: number;
  #isFilled = false;

  /**
   * @param orderSeed Different on each node, so that nodes do not choose backends in the same order.
   * @param sharedSeed The same on all nodes, different for each service.
   */
  constructor(orderSeed: number, sharedSeed: number) {
    this.#orderSeed = orderSeed;
    this.#sharedSeed = sharedSeed;
  }

  get size(): number {
    return this.#slots.size;
  }

  /**
   * Makes room for `count` new entries beside the existing ones.
   *
   * @returns The new capacity; the caller's own arrays by slot must grow with it.
   */
  reserve(count: number): number {
    let capacity = this.weight.length;
    while (capacity < Math.min(this.size + count, BACKENDS_MAX)) capacity *= 2;
    this.weight = grown(this.weight, capacity);
    this.isLocal = grown(this.isLocal, capacity);
    this.keyHash = grown(this.keyHash, capacity);
    this.readyAtMs = grown(this.readyAtMs, capacity);
    this.active = grown(this.active, capacity);
    this.#generation = grown(this.#generation, capacity);
    return capacity;
  }

  ticketOf(slot: number): Ticket {
    return ((this.#generation[slot] as number) << SLOT_BITS) | slot;
  }

  /** @returns -1 if the backend was removed. */
  slotOf(ticket: Ticket): number {
    if (ticket < 0) return -1;
    const slot = ticket & SLOT_MASK;
    return this.ticketOf(slot) === withoutTrial(ticket) && this.#keys[slot] !== undefined
      ? slot
      : -1;
  }

  keyOf(ticket: Ticket): string | undefined {
    return this.#keys[this.slotOf(ticket)];
  }

  ticketOfKey(key: string): Ticket {
    const slot = this.#slots.get(key);
    return slot === undefined ? NO_BACKEND : this.ticketOf(slot);
  }

  stateOf(ticket: Ticket): BackendState | undefined {
    const slot = this.slotOf(ticket);
    return slot === -1 ? undefined : this.#states[slot];
  }

  keys(): Iterable<string> {
    return this.#slots.keys();
  }

  /**
   * Removes, adds and updates backends, after `reserve`. Existing ones keep their slot, flows and history.
   *
   * @param onFree Called with the slot of each removed and each new backend, to reset its history.
   */
  change(
    removed: readonly string[],
    entries: readonly BackendEntry[],
    nowMs: number,
    onFree: (slot: number) => void,
  ): void {
    for (const key of removed) {
      const slot = this.#slots.get(key);
      if (slot === undefined) continue;
      this.#free(key, slot);
      onFree(slot);
    }
    this.refusedCount = 0;
    let next = 0;
    for (const entry of [...entries].sort((a, b) => compareText(a.key, b.key))) {
      let slot = this.#slots.get(entry.key);
      const isNew = slot === undefined;
      if (slot === undefined) {
        while (this.#keys[next] !== undefined) next += 1;
        if (next >= BACKENDS_MAX) {
          this.refusedCount += 1;
          continue;
        }
        assert(next < this.weight.length, 'reserve was called');
        slot = next;
        this.#take(entry.key, slot);
        onFree(slot);
      }
      this.#update(slot, entry, isNew, nowMs);
    }
    this.#isFilled = true;
  }

  #take(key: string, slot: number): void {
    this.#slots.set(key, slot);
    this.#keys[slot] = key;
    this.active[slot] = 0;
    this.keyHash[slot] = hashText(key, this.#sharedSeed);
  }

  #free(key: string, slot: number): void {
    if (this.#states[slot] === 'ready') this.#setReady(slot, key, false);
    this.reserves.delete(slot);
    this.starting.delete(slot);
    this.#slots.delete(key);
    this.#keys[slot] = undefined;
    this.#generation[slot] = ((this.#generation[slot] as number) + 1) & GENERATION_MASK;
  }

  #update(slot: number, entry: BackendEntry, isNew: boolean, nowMs: number): void {
    assert(entry.weight > 0, 'the weight is positive');
    const wasReady = !isNew && this.#states[slot] === 'ready';
    if (entry.state === 'ready' && !wasReady)
      this.readyAtMs[slot] = this.#isFilled ? nowMs : Number.NEGATIVE_INFINITY;
    if ((entry.state === 'ready') !== wasReady) this.#setReady(slot, entry.key, !wasReady);
    if (entry.state === 'reserve') this.reserves.add(slot);
    else this.reserves.delete(slot);
    if (entry.state === 'starting') this.starting.add(slot);
    else this.starting.delete(slot);
    this.#states[slot] = entry.state;
    this.weight[slot] = entry.weight;
    this.isLocal[slot] = entry.isLocal ? 1 : 0;
  }

  #setReady(slot: number, key: string, isReady: boolean): void {
    const before = this.ready;
    const at = this.positionAfter(key);
    this.ready = new Int32Array(before.length + (isReady ? 1 : -1));
    this.ready.set(before.subarray(0, isReady ? at : at - 1));
    if (isReady) this.ready[at] = slot;
    this.ready.set(before.subarray(at), isReady ? at + 1 : at - 1);
  }

  /** Position in `ready` of the first backend that follows `key`, which may have been removed. */
  positionAfter(key: string): number {
    let low = 0;
    for (let high = this.ready.length; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.#isAfter(this.#keys[this.ready[middle] as number] as string, key)) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  #isAfter(key: string, other: string): boolean {
    const order = hashText(key, this.#orderSeed) - hashText(other, this.#orderSeed);
    return order === 0 ? key > other : order > 0;
  }
}

/** Returns `array`, or a longer copy of it. */
export function grown<Numbers extends Float64Array | Int32Array | Uint8Array>(
  array: Numbers,
  capacity: number,
): Numbers {
  if (array.length >= capacity) return array;
  const longer = new (array.constructor as new (length: number) => Numbers)(capacity);
  longer.set(array);
  return longer;
}
