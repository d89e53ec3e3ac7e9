const LOSSY_SHARE = 0.1;
/** One pause of either node loses probes only once. */
const LOSSES_MIN = 2;
/** Loss has ended when chance would explain the answered probes since the last loss less often than this. */
const CHANCE_MAX = 0.02;
/** A path is slow at this many times its usual round trip, if that adds this much; or above the limit. */
const SLOW = { factor: 3, addedMs: 200, limitMs: 1000 };
/** A longer round trip that lasts this long is the usual one. */
const USUAL_AFTER_MS = 86_400_000;

/**
 * Follows the reports of one route to a peer. Their loss is an average over minutes, which stays high long after the
 * cause has gone. Times are monotonic.
 */
export class PathTrend {
  lossySinceMs: number | undefined;
  slowSinceMs: number | undefined;
  /** The shortest round trip so far. */
  usualRttMs = Number.POSITIVE_INFINITY;
  #loss = 0;
  /** These count the reports in which the loss rose, and the chance of those since the last of them. */
  #losses = 0;
  #chance = 1;
  #peak = 0;

  add(loss: number, rttMs: number | undefined, nowMs: number): void {
    if (loss > this.#loss) {
      this.#losses += 1;
      this.#chance = 1;
      this.#peak = loss;
    } else if (loss < this.#loss) this.#chance *= 1 - this.#peak;
    this.#loss = loss;
    if (this.#chance < CHANCE_MAX) this.#losses = 0;
    if (this.#losses === 0 || loss < LOSSY_SHARE / 2) this.lossySinceMs = undefined;
    else if (this.#losses >= LOSSES_MIN && loss >= LOSSY_SHARE) this.lossySinceMs ??= nowMs;

    if (rttMs === undefined) return;
    const isAccepted = nowMs - (this.slowSinceMs ?? nowMs) > USUAL_AFTER_MS;
    const usualMs = isAccepted ? rttMs : Math.min(this.usualRttMs, rttMs);
    const limitMs = Math.max(SLOW.factor * usualMs, usualMs + SLOW.addedMs);
    this.usualRttMs = usualMs;
    this.slowSinceMs =
      rttMs > Math.min(limitMs, SLOW.limitMs) ? (this.slowSinceMs ?? nowMs) : undefined;
  }
}
