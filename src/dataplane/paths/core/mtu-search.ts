import type { PathRoute, RouteAttempt } from './route.ts';

/** Every path is assumed to pass this size (RFC 791). */
export const MTU_MIN_BYTES = 576;
/** A size is too large after this many rounds in which only smaller probes arrived: MAX_PROBES of RFC 8899 §5.1.2. */
const FAILURES_MAX = 5;
const ROUNDS_MAX = 30;

/**
 * Finds the path MTU with padded probes (RFC 8899), without ICMP. The first two rounds try only the ceiling. Each later
 * one tries sizes between the largest that has passed and the smallest that has not, and one small probe, which tells a
 * size limit from a dead path.
 *
 * The ceiling is tried in every round and the upper bound is never final, so random loss delays the result but does not
 * lower it.
 */
export class MtuSearch {
  /** `result` is set when the search has succeeded. The search fails if small probes are lost too. */
  result: number | undefined;
  readonly #route: PathRoute;
  readonly #ceilingBytes: number;
  #passedBytes = MTU_MIN_BYTES;
  #tried: readonly number[] = [];
  #round = 0;
  #failures = 0;
  #silentRounds = 0;
  #hasProgress = false;

  constructor(route: PathRoute, ceilingBytes: number) {
    this.#route = route;
    this.#ceilingBytes = ceilingBytes;
  }

  /** @returns Whether the round is complete. */
  onAnswer({ packetBytes = 0 }: RouteAttempt): boolean {
    this.#silentRounds = 0;
    this.#hasProgress ||= packetBytes > this.#passedBytes;
    this.#passedBytes = Math.max(this.#passedBytes, packetBytes);
    return packetBytes === this.#ceilingBytes;
  }

  /** Returns the probes of the next round, or none if the search is over. */
  nextRound(): readonly RouteAttempt[] {
    const route = this.#route;
    const passed = this.#passedBytes;
    const ceiling = this.#ceilingBytes;
    if (this.#hasProgress) this.#failures = 0;
    else if (this.#silentRounds === 0 && this.#round > 0) this.#failures += 1;
    if (passed >= ceiling || this.#failures >= FAILURES_MAX) this.result = passed;
    if (
      this.result !== undefined ||
      this.#silentRounds >= FAILURES_MAX ||
      this.#round >= ROUNDS_MAX
    )
      return [];
    this.#hasProgress = false;
    this.#silentRounds += 1;
    this.#round += 1;
    if (this.#round <= 2) return [{ route, packetBytes: ceiling }];
    const failed = Math.min(ceiling, ...this.#tried.filter((bytes) => bytes > passed));
    const between = [1, 2, 3].map((i) => passed + Math.ceil(((failed - passed) * i) / 4));
    this.#tried = [...new Set([passed + 1, ...between, failed, ceiling])];
    return [...this.#tried.map((packetBytes) => ({ route, packetBytes })), { route }];
  }
}
