import { NO_BACKEND, type Ticket } from './backend-set.ts';
import { ClientCache } from './client-cache.ts';

/** Clients per service; a further one replaces the entry of its bucket that expires first. */
export const AFFINITY_CLIENTS_MAX = 16_384;

/** Session affinity: maps clients to backends. */
export class AffinityTable {
  /** An entry's time is that of its expiry. */
  readonly #clients: ClientCache;
  readonly #tickets = new Int32Array(AFFINITY_CLIENTS_MAX);

  constructor(seed: number) {
    this.#clients = new ClientCache(AFFINITY_CLIENTS_MAX, seed);
  }

  get(client: Int32Array, nowMs: number): Ticket {
    const entry = this.#clients.find(client, false);
    return entry !== -1 && (this.#clients.timesMs[entry] as number) > nowMs
      ? (this.#tickets[entry] as number)
      : NO_BACKEND;
  }

  set(client: Int32Array, ticket: Ticket, nowMs: number, lifetimeMs: number): void {
    const entry = this.#clients.find(client, true);
    this.#tickets[entry] = ticket;
    this.#clients.timesMs[entry] = nowMs + lifetimeMs;
  }
}
