import { hashAddress } from '../../core/hash.ts';

const WAYS = 4;

/** A set-associative cache of client addresses. A further client replaces the entry of its bucket with the earliest time. */
export class ClientCache {
  /** The owner sets each entry's time. It is `-Infinity` in a new entry. */
  readonly timesMs: Float64Array;
  readonly #keys: Int32Array;
  readonly #seed: number;

  constructor(capacity: number, seed: number) {
    this.timesMs = new Float64Array(capacity).fill(Number.NEGATIVE_INFINITY);
    this.#keys = new Int32Array(capacity * 4);
    this.#seed = seed;
  }

  /** @param adds Makes an entry if there is none. @returns The client's entry, or -1. */
  find(client: Int32Array, adds: boolean): number {
    const { timesMs } = this;
    const keys = this.#keys;
    const bucket = ((hashAddress(client, this.#seed) >>> 0) % (timesMs.length / WAYS)) * WAYS;
    let oldest = bucket;
    for (let entry = bucket; entry < bucket + WAYS; entry++) {
      const at = entry * 4;
      if (
        keys[at] === client[0] &&
        keys[at + 1] === client[1] &&
        keys[at + 2] === client[2] &&
        keys[at + 3] === client[3]
      )
        return entry;
      if ((timesMs[entry] as number) < (timesMs[oldest] as number)) oldest = entry;
    }
    if (!adds) return -1;
    keys.set(client, oldest * 4);
    timesMs[oldest] = Number.NEGATIVE_INFINITY;
    return oldest;
  }
}
