import { type PathRoute, type RouteAttempt, TCP } from './route.js';
import type { Candidates } from './route-search.js';

/** The first rounds are short, because a relay may need one of them to move its own path. */
export const FAST_ROUNDS = { count: 8, ms: 100 };
const ROUNDS_MAX = 20;

/**
 * Finds a route after either node has changed its uplink. Unlike `RouteSearch` it gives the current route no advantage,
 * because that is dead or leads through the old uplink, and it takes the first route that answers. A later search
 * improves on that.
 */
export class MoveSearch {
  result: PathRoute | undefined;
  readonly #candidates: Candidates;
  #round = 0;

  constructor(candidates: Candidates) {
    this.#candidates = candidates;
  }

  /** @returns Whether the round is complete. */
  onAnswer({ route }: RouteAttempt): boolean {
    this.result = route;
    return true;
  }

  /** Returns the probes of the next round, or none if the search is over. */
  nextRound(): readonly RouteAttempt[] {
    if (this.result !== undefined || this.#round >= ROUNDS_MAX) return [];
    const isLate = this.#round++ >= FAST_ROUNDS.count;
    const routes = [...this.#candidates.direct(), ...this.#candidates.relays(isLate)];
    return [...routes, ...(isLate ? [TCP] : [])].map((route) => ({ route, isSearching: true }));
  }
}
