import { hashAddress } from '../../core/hash.js';
import { reduceToClient } from './client-address.js';

/**
 * Each published port tracks this many clients. A further one replaces the least recently active one of its hash
 * bucket.
 */
const RATE_CLIENTS_MAX = 8192;
const WAYS = 4;

/**
 * Limits each client's new flows per second; a burst may use up one second's worth. A four-way set-associative cache of
 * fixed size stores for each client the time up to which its rate is used up.
 */
export class ClientRates {
  readonly #seed: number;
  readonly #perSecond: number;
  readonly #keys = new Int32Array(RATE_CLIENTS_MAX * 4);
  readonly #client = new Int32Array(4);
  readonly #usedMs = new Float64Array(RATE_CLIENTS_MAX).fill(Number.NEGATIVE_INFINITY);

  /** @param seed Random, so that clients cannot evict others by their choice of addresses. */
  constructor(perSecond: number, seed: number) {
    this.#perSecond = perSecond;
    this.#seed = seed;
  }

  get perSecond(): number {
    return this.#perSecond;
  }

  /** @returns Whether this client, an address in four words, may open another flow. */
  take(client: Int32Array, nowMs: number): boolean {
    this.#client.set(client);
    reduceToClient(this.#client);
    const entry = this.#entryOf(this.#client);
    const stepMs = 1000 / this.#perSecond;
    const usedMs = Math.max(this.#usedMs[entry] as number, nowMs - 1000);
    // Tolerates rounding errors of the summed fractions.
    if (usedMs + stepMs > nowMs + 1e-6) return false;
    this.#usedMs[entry] = usedMs + stepMs;
    return true;
  }

  #entryOf(client: Int32Array): number {
    const buckets = RATE_CLIENTS_MAX / WAYS;
    const bucket = ((hashAddress(client, this.#seed) >>> 0) % buckets) * WAYS;
    const keys = this.#keys;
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
      if ((this.#usedMs[entry] as number) < (this.#usedMs[oldest] as number)) oldest = entry;
    }
    keys.set(client, oldest * 4);
    this.#usedMs[oldest] = Number.NEGATIVE_INFINITY;
    return oldest;
  }
}
