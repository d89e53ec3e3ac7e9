import { assert } from '../../../base/assert.ts';
import { mixHash } from '../../core/hash.ts';

/** Returned by a lookup that finds no entry. */
export const ABSENT = -1;

const FILL_MAX = 0.75;
const CAPACITY_MIN = 16;

/**
 * Hash table from five 32-bit words to a number of at least 0. Open addressing with linear probing
 * over typed arrays, so that look-ups allocate nothing; deletion shifts later entries back.
 *
 * The hash is seeded because endpoints choose their addresses and could otherwise cause collisions.
 */
export class WordTable {
  readonly #seed: number;
  readonly #entriesMax: number;
  #mask = CAPACITY_MIN - 1;
  #keys = new Int32Array(CAPACITY_MIN * 5);
  #values = new Float64Array(CAPACITY_MIN).fill(ABSENT);
  #size = 0;

  /** @param entriesMax Capacity; `set` returns false for further keys. */
  constructor(entriesMax: number, seed: number) {
    this.#entriesMax = entriesMax;
    this.#seed = seed | 0;
  }

  get size(): number {
    return this.#size;
  }

  /** The value of a key, or `ABSENT`. Only the low 32 bits of each word are used. */
  get(a: number, b: number, c: number, d: number, e: number): number {
    return this.#values[this.#slotOf(a | 0, b | 0, c | 0, d | 0, e | 0)] as number;
  }

  /** @param value At least 0. @returns False if the table is full. */
  set(a: number, b: number, c: number, d: number, e: number, value: number): boolean {
    assert(value >= 0, 'the value differs from ABSENT');
    let slot = this.#slotOf(a | 0, b | 0, c | 0, d | 0, e | 0);
    if (this.#values[slot] === ABSENT) {
      if (this.#size >= this.#entriesMax) return false;
      if (this.#size + 1 > (this.#mask + 1) * FILL_MAX) {
        this.#grow();
        slot = this.#slotOf(a | 0, b | 0, c | 0, d | 0, e | 0);
      }
      this.#size += 1;
    }
    this.#keys.set([a, b, c, d, e], slot * 5);
    this.#values[slot] = value;
    return true;
  }

  /** Removes a key; an unknown one is ignored. */
  delete(a: number, b: number, c: number, d: number, e: number): void {
    let hole = this.#slotOf(a | 0, b | 0, c | 0, d | 0, e | 0);
    if (this.#values[hole] === ABSENT) return;
    this.#size -= 1;
    // Fill the hole with the next entry whose home slot is not between the hole and itself.
    for (
      let at = (hole + 1) & this.#mask;
      this.#values[at] !== ABSENT;
      at = (at + 1) & this.#mask
    ) {
      const home = this.#homeOfSlot(at);
      if (((at - home) & this.#mask) < ((at - hole) & this.#mask)) continue;
      this.#keys.copyWithin(hole * 5, at * 5, at * 5 + 5);
      this.#values[hole] = this.#values[at] as number;
      hole = at;
    }
    this.#values[hole] = ABSENT;
  }

  #slotOf(a: number, b: number, c: number, d: number, e: number): number {
    const keys = this.#keys;
    let slot = this.#home(a, b, c, d, e);
    while (this.#values[slot] !== ABSENT) {
      const at = slot * 5;
      if (
        keys[at] === a &&
        keys[at + 1] === b &&
        keys[at + 2] === c &&
        keys[at + 3] === d &&
        keys[at + 4] === e
      )
        break;
      slot = (slot + 1) & this.#mask;
    }
    return slot;
  }

  #home(a: number, b: number, c: number, d: number, e: number): number {
    let hash = mixHash(this.#seed, a);
    hash = mixHash(hash, b);
    hash = mixHash(hash, c);
    hash = mixHash(hash, d);
    hash = mixHash(hash, e);
    hash = Math.imul(hash ^ (hash >>> 16), 0x7feb_352d);
    return (hash ^ (hash >>> 15)) & this.#mask;
  }

  #homeOfSlot(slot: number): number {
    const [a, b, c, d, e] = this.#keys.subarray(slot * 5, slot * 5 + 5) as unknown as Key;
    return this.#home(a, b, c, d, e);
  }

  #grow(): void {
    const keys = this.#keys;
    const values = this.#values;
    const capacity = (this.#mask + 1) * 2;
    this.#mask = capacity - 1;
    this.#keys = new Int32Array(capacity * 5);
    this.#values = new Float64Array(capacity).fill(ABSENT);
    for (let old = 0; old < values.length; old++) {
      if (values[old] === ABSENT) continue;
      const [a, b, c, d, e] = keys.subarray(old * 5, old * 5 + 5) as unknown as Key;
      const slot = this.#slotOf(a, b, c, d, e);
      this.#keys.set([a, b, c, d, e], slot * 5);
      this.#values[slot] = values[old] as number;
    }
  }
}

type Key = readonly [number, number, number, number, number];
