import {
  isSameRoute,
  type PathRoute,
  type RouteAttempt,
  routeKey,
  type SearchMode,
  TCP,
} from './route.ts';
import type { RouteCandidates } from './route-candidates.ts';

/**
 * Gives the first round that tries other routes, random relays, TCP and the last resorts. A search gives up after `rounds` without any
 * answer.
 */
const SCHEDULES = {
  verify: { others: 2, anyRelay: 5, tcp: 8, lastResort: 14, rounds: 20 },
  improve: { others: 2, anyRelay: 5, tcp: 8, lastResort: 14, rounds: 20 },
  wake: { others: 0, anyRelay: 6, tcp: 1, lastResort: 14, rounds: 20 },
  retry: { others: 0, anyRelay: 0, tcp: 0, lastResort: 2, rounds: 3 },
} as const;
/** This many rounds suffice to exchange public endpoints and open both NATs. */
const IMPROVE_ROUNDS = 4;
const ROUNDS_MAX = 32;

/**
 * A route must answer in this many rounds to be chosen. The better routes, which are probed too, have then failed as
 * often.
 */
const WINS = { vxlan: 3, udp: 3, relay: 4, tcp: 8 } as const;
/** A lossy route is left when chance would explain its silence less often than this. */
const CHANCE_MAX = 1e-6;

interface Score {
  readonly route: PathRoute;
  wins: number;
  lastRound: number;
}

/**
 * Decides, in rounds of probes, which route to one peer is used.
 *
 * Each round probes the current route, and from `SCHEDULES` on also its rivals: the direct routes, then relays, then
 * TCP, then the other uplinks. A rival replaces the current route when it has answered in `WINS` rounds, and either ranks better, or the
 * current route has missed more probes than its usual loss explains. If no route answers, the current one stays, so
 * silence alone changes nothing.
 */
export class RouteSearch {
  readonly mode: SearchMode;
  /** Set once the search has succeeded. */
  result: PathRoute | undefined;
  /** The current route has answered. */
  isConfirmed = false;
  readonly #current: PathRoute;
  readonly #candidates: RouteCandidates;
  readonly #missesMin: number;
  /** Scores the routes other than the current one, in the order of their first answers. */
  readonly #scores = new Map<string, Score>();
  #round = 0;
  #misses = 0;

  constructor(mode: SearchMode, current: PathRoute, loss: number, candidates: RouteCandidates) {
    this.mode = mode;
    this.#current = current;
    this.#candidates = candidates;
    this.#missesMin = Math.log(CHANCE_MAX) / Math.log(Math.min(2 * loss, 0.65));
  }

  /** @returns Whether the round is complete. */
  onAnswer({ route }: RouteAttempt): boolean {
    if (isSameRoute(route, this.#current)) {
      this.isConfirmed = true;
      return this.mode !== 'improve';
    }
    const score = this.#scores.getOrInsertComputed(routeKey(route), () => ({
      route,
      wins: 0,
      lastRound: -1,
    }));
    // Delayed answers that arrive together count once.
    if (score.lastRound !== this.#round) score.wins += 1;
    score.lastRound = this.#round;
    return false;
  }

  /** Returns the probes of the next round, or none if the search is over. */
  nextRound(): readonly RouteAttempt[] {
    const rivals = this.#scores
      .values()
      .filter(({ route, lastRound }) => this.#isWanted(route) && this.#round - lastRound < 3)
      .toArray()
      .sort((a, b) => this.#compare(a.route, b.route) || b.wins - a.wins);
    const [best] = rivals;
    const mayLeave = this.isConfirmed || this.#misses >= this.#missesMin;
    if (mayLeave && best !== undefined && best.wins >= this.#winsNeeded(best.route)) {
      this.result = best.route;
      return [];
    }
    if (this.#round >= (best === undefined ? this.#roundsWithoutRival() : ROUNDS_MAX)) {
      this.result = this.isConfirmed ? this.#current : best?.route;
      return [];
    }
    const attempts = this.#attempts(rivals.map(({ route }) => route));
    this.#round += 1;
    return attempts;
  }

  #roundsWithoutRival(): number {
    if (!this.isConfirmed) return SCHEDULES[this.mode].rounds;
    return this.mode === 'improve' ? IMPROVE_ROUNDS : 0;
  }

  #isWanted(route: PathRoute): boolean {
    if (!this.isConfirmed) return !isSameRoute(route, this.#current);
    return this.mode === 'improve' && this.#compare(route, this.#current) < 0;
  }

  #compare(a: PathRoute, b: PathRoute): number {
    return this.#candidates.rank(a) - this.#candidates.rank(b);
  }

  #winsNeeded(route: PathRoute): number {
    return WINS[this.#compare(route, TCP) > 0 ? 'tcp' : route.kind];
  }

  #attempts(rivals: readonly PathRoute[]): readonly RouteAttempt[] {
    const { others, anyRelay, tcp, lastResort } = SCHEDULES[this.mode];
    const round = this.#round;
    const isSearching = this.isConfirmed || round >= others;
    const copies = !this.isConfirmed && rivals.length > 0 ? 3 : 1;
    const routes = new Array<PathRoute>(copies).fill(this.#current);
    this.#misses += copies;
    if (isSearching) {
      const hasUdpRival = rivals.some((route) => this.#compare(route, TCP) < 0);
      const all = [
        ...rivals,
        ...this.#candidates.direct(),
        ...(hasUdpRival ? [] : this.#candidates.relays(this.isConfirmed || round >= anyRelay)),
        ...(hasUdpRival || round < tcp ? [] : [TCP]),
        ...(rivals.length > 0 || round < lastResort ? [] : this.#candidates.lastResorts()),
      ].filter((route) => this.#isWanted(route));
      routes.push(...new Map(all.map((route) => [routeKey(route), route])).values());
    }
    return routes.map((route) => ({ route, isSearching }));
  }
}
