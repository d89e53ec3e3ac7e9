import { type ClientShares, clientKey } from './client-shares.ts';

/** native/proxy/brief-flows.h has the same values, and their reasons. */
const LASTING_DATAGRAMS = 3;
const LASTING_MS = 1000;
const BRIEF_RESERVE_DIVISOR = 8;

interface History {
  readonly client: string;
  readonly openedMs: number;
  up: number;
  down: number;
}

const fits = (lasting: number, limit: number): boolean =>
  lasting < limit - Math.floor(limit / BRIEF_RESERVE_DIVISOR);

/** Lists the UDP flows that may be a single exchange, by their last datagram. A full table gives them up first. */
export class BriefFlows<Flow> {
  readonly #all = new Map<Flow, History>();
  readonly #byClient = new Map<string, Set<Flow>>();
  readonly #shares: ClientShares;

  /** @param shares Counts all flows of the table, brief or not. */
  constructor(shares: ClientShares) {
    this.#shares = shares;
  }

  add(flow: Flow, address: string, nowMs: number): void {
    this.#append(flow, { client: clientKey(address), openedMs: nowMs, up: 0, down: 0 });
  }

  /** Counts a datagram from the client (`up`) or to it, which may show that the flow lasts. */
  count(flow: Flow, direction: 'up' | 'down', nowMs: number): void {
    const history = this.#all.get(flow);
    if (history === undefined) return;
    history[direction] += 1;
    const isLate = direction === 'up' && nowMs - history.openedMs >= LASTING_MS;
    const lasts =
      (isLate || history[direction] >= LASTING_DATAGRAMS) && this.#hasRoomToLast(history.client);
    this.delete(flow);
    if (!lasts) this.#append(flow, history);
  }

  delete(flow: Flow): void {
    const client = this.#all.get(flow)?.client;
    if (client === undefined) return;
    this.#all.delete(flow);
    const own = this.#byClient.get(client);
    own?.delete(flow);
    if (own?.size === 0) this.#byClient.delete(client);
  }

  /** @param address Only flows of this client. */
  findOldest(address?: string): Flow | undefined {
    const flows = address === undefined ? this.#all : this.#byClient.get(clientKey(address));
    return flows?.keys().next().value;
  }

  #append(flow: Flow, history: History): void {
    this.#all.set(flow, history);
    this.#byClient.getOrInsertComputed(history.client, () => new Set<Flow>()).add(flow);
  }

  #hasRoomToLast(client: string): boolean {
    const { total, flowsMax, flowsPerClient } = this.#shares;
    const own = this.#shares.countOf(client) - (this.#byClient.get(client)?.size ?? 0);
    return fits(total - this.#all.size, flowsMax) && fits(own, flowsPerClient);
  }
}
