import { hashAddress } from '../../core/hash.js';
import { NO_BACKEND, type Ticket } from './backend-set.js';

/** Clients per service; a further one replaces the entry of its bucket that expires first. */
export const AFFINITY_CLIENTS_MAX = 16_384;
const WAYS = 4;
const BUCKETS = AFFINITY_CLIENTS_MAX / WAYS;

/** Session affinity: a set-associative cache from clients to backends. */
export class AffinityTable {
  readonly #seed: number;
  readonly #keys = new Int32Array(AFFINITY_CLIENTS_MAX * 4);
  readonly #tickets = new Int32Array(AFFINITY_CLIENTS_MAX);
  readonly #expiresMs = new Float64Array(AFFINITY_CLIENTS_MAX);

  constructor(seed: number) {
    this.#seed = seed;
  }

  get(client: Int32Array, nowMs: number): Ticket {
    const entry = this.#find(client);
    return entry !== -1 && (this.#expiresMs[entry] as number) > nowMs
      ? (this.#tickets[entry] as number)
      : NO_BACKEND;
  }

  set(client: Int32Array, ticket: Ticket, nowMs: number, lifetimeMs: number): void {
    let entry = this.#find(client);
    if (entry === -1) {
      entry = this.#oldest(this.#bucket(client));
      this.#keys.set(client, entry * 4);
    }
    this.#tickets[entry] = ticket;
    this.#expiresMs[entry] = nowMs + lifetimeMs;
  }

  #bucket(client: Int32Array): number {
    return ((hashAddress(client, this.#seed) >>> 0) % BUCKETS) * WAYS;
  }

  #find(client: Int32Array): number {
    const bucket = this.#bucket(client);
    const keys = this.#keys;
    for (let entry = bucket; entry < bucket + WAYS; entry++) {
      const at = entry * 4;
      if (
        this.#expiresMs[entry] !== 0 &&
        keys[at] === client[0] &&
        keys[at + 1] === client[1] &&
        keys[at + 2] === client[2] &&
        keys[at + 3] === client[3]
      )
        return entry;
    }
    return -1;
  }

  #oldest(bucket: number): number {
    let oldest = bucket;
    for (let entry = bucket + 1; entry < bucket + WAYS; entry++) {
      if ((this.#expiresMs[entry] as number) < (this.#expiresMs[oldest] as number)) oldest = entry;
    }
    return oldest;
  }
}
