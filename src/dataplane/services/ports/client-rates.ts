import { ClientCache } from '../balance/client-cache.ts';
import { reduceToClient } from './client-address.ts';

/**
 * Each published port tracks this many clients. A further one replaces the least recently active one of its hash
 * bucket.
 */
const RATE_CLIENTS_MAX = 8192;

/** Limits each client's new flows per second; a burst may use up one second's worth. */
export class ClientRates {
  readonly perSecond: number;
  /** An entry has the time up to which the client's rate is used up. */
  readonly #clients: ClientCache;
  readonly #client = new Int32Array(4);

  /** @param seed Random, so that clients cannot evict others by their choice of addresses. */
  constructor(perSecond: number, seed: number) {
    this.perSecond = perSecond;
    this.#clients = new ClientCache(RATE_CLIENTS_MAX, seed);
  }

  /** @returns Whether this client, an address in four words, may open another flow. */
  take(client: Int32Array, nowMs: number): boolean {
    this.#client.set(client);
    reduceToClient(this.#client);
    const entry = this.#clients.find(this.#client, true);
    const stepMs = 1000 / this.perSecond;
    const usedMs = Math.max(this.#clients.timesMs[entry] as number, nowMs - 1000);
    // Tolerates rounding errors of the summed fractions.
    if (usedMs + stepMs > nowMs + 1e-6) return false;
    this.#clients.timesMs[entry] = usedMs + stepMs;
    return true;
  }
}
