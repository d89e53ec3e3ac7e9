import { isPinned, type PathRoute, type RouteAttempt, TCP } from './route.ts';
import type { RouteCandidates } from './route-candidates.ts';

/** The first rounds are short, because a relay may need one of them to move its own path. */
export const FAST_ROUNDS = { count: 8, ms: 100 };
/** By this round, TCP has had a second to answer. */
const LAST_RESORT_ROUND = 12;
const ROUNDS_MAX = 20;

/**
 * Finds a route after either node has changed its uplink. Unlike `RouteSearch` it gives the current route no advantage,
 * and takes the first route through the active uplink that answers. A later search improves on that.
 *
 * If the peer still answers through the previous uplink, only better routes are tried, and only in the fast rounds.
 */
export class MoveSearch {
  result: PathRoute | undefined;
  readonly #candidates: RouteCandidates;
  #round = 0;

  constructor(candidates: RouteCandidates) {
    this.#candidates = candidates;
  }

  /** @returns Whether the round is complete. */
  onAnswer({ route }: RouteAttempt): boolean {
    if (!this.#isBetter(route)) return false;
    this.result = route;
    return !isPinned(route);
  }

  /** Returns the probes of the next round, or none if the search is over. */
  nextRound(): readonly RouteAttempt[] {
    const { result } = this;
    const round = this.#round++;
    const isLate = round >= FAST_ROUNDS.count;
    if (result === undefined ? round >= ROUNDS_MAX : isLate || !isPinned(result)) return [];
    const candidates = this.#candidates;
    const direct = candidates.direct();
    return [
      // One lost probe must not send a neighbour's traffic through the backup, so these go first, and twice.
      ...direct.filter(isPinned),
      ...direct,
      ...candidates.relays(isLate),
      ...(isLate ? [TCP] : []),
      ...(round >= LAST_RESORT_ROUND ? candidates.lastResorts() : []),
    ]
      .filter((route) => this.#isBetter(route))
      .map((route) => ({ route, isSearching: true }));
  }

  #isBetter(route: PathRoute): boolean {
    const { result } = this;
    return result === undefined || this.#candidates.rank(route) < this.#candidates.rank(result);
  }
}
