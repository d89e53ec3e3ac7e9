import { backoffMs } from '../../base/backoff.ts';
import { compareText } from '../../base/collections.ts';
import type { MemberId } from '../wire/update.ts';
import type { MemberTable } from './member-table.ts';
import type { SwimOutbox } from './outbox.ts';
import type { GossipRoute } from './reachability.ts';

/** The pause between two passes doubles up to these limits. The first one leaves time for an ordinary join. */
const PAUSE_MS = { first: 2_000, alone: 8_000, max: 300_000 };
const STEP_MS = 1_000;
/** The sites of a chain may all have the same subnet, so many members can be listed at one address. */
const STEP_MAX = { addresses: 3, queries: 32 };

export type Neighbour = GossipRoute & {
  readonly member: string;
  /** The broadcast address of the subnet that it shares with this host. */
  readonly broadcast?: string | undefined;
};

/**
 * Looks for the members that the managers list on this host's links, and that the member table lacks.
 *
 * Seeds do not find them all. They are a sample of a large swarm, and are contacted only until one member answers. Two
 * nodes that return together would find each other, but never the rest of their site, which has forgotten them.
 *
 * A router that loses its leases in a power failure gives all nodes new addresses. A node that is still alone therefore
 * also broadcasts its queries, in passes 2, 4, 8 and so on. Only the member that a query is meant for can decrypt it.
 */
export class NeighbourSearch {
  readonly #table: MemberTable;
  readonly #out: SwimOutbox;
  #neighbours: readonly Neighbour[] = [];
  /** The rest of the current pass. */
  #queue: Neighbour[] = [];
  #passes = 0;
  #pauseMs = PAUSE_MS.first;
  #dueMs = Number.POSITIVE_INFINITY;

  constructor(table: MemberTable, out: SwimOutbox) {
    this.#table = table;
    this.#out = out;
  }

  set(neighbours: readonly Neighbour[], nowMs: number): void {
    this.#neighbours = neighbours;
    if (neighbours.length === 0) this.#dueMs = Number.POSITIVE_INFINITY;
    else this.#dueMs = Math.min(this.#dueMs, nowMs + this.#pauseMs);
  }

  nextDeadlineMs(): number {
    return this.#dueMs;
  }

  onTimeout(nowMs: number): void {
    if (nowMs < this.#dueMs) return;
    if (this.#queue.length === 0) this.#queue = this.#planPass();
    const addresses = new Set<string>();
    const step = this.#queue
      .slice(0, STEP_MAX.queries)
      .filter(({ address }) => addresses.add(address).size <= STEP_MAX.addresses);
    this.#queue.splice(0, step.length);
    // A member that hears from an unknown one synchronizes its table with it.
    for (const one of step) if (this.#isMissing(one)) this.#out.sendBare(one, [{ kind: 'query' }]);
    if (this.#queue.length > 0) this.#dueMs = nowMs + STEP_MS;
    else {
      const limitMs = this.#table.activeCount === 0 ? PAUSE_MS.alone : PAUSE_MS.max;
      this.#pauseMs = backoffMs(this.#pauseMs, 1, limitMs);
      this.#dueMs = nowMs + this.#pauseMs;
    }
  }

  #planPass(): Neighbour[] {
    const missing = this.#neighbours
      .filter((one) => this.#isMissing(one))
      .sort((a, b) => compareText(a.address, b.address));
    const pass = ++this.#passes;
    if (this.#table.activeCount > 0 || pass < 2 || !Number.isInteger(Math.log2(pass)))
      return missing;
    const broadcasts = missing.flatMap((one) =>
      one.broadcast ? { ...one, address: one.broadcast } : [],
    );
    return [...missing, ...broadcasts];
  }

  #isMissing({ member }: Neighbour): boolean {
    return this.#table.get(member as MemberId) === undefined;
  }
}
