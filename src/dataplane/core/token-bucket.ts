/** Rate limiter: `perSecond` on average, up to `burst` at once. */
export class TokenBucket {
  readonly #perMs: number;
  readonly #burst: number;
  #tokens: number;
  #filledMs: number;

  /** @param nowMs Monotonic milliseconds; the bucket starts full. */
  constructor(perSecond: number, burst: number, nowMs: number) {
    this.#perMs = perSecond / 1000;
    this.#burst = burst;
    this.#tokens = burst;
    this.#filledMs = nowMs;
  }

  /**
   * @param overdraft Tokens that may be borrowed from the future.
   * @returns False if the rate is exceeded.
   */
  take(nowMs: number, tokens = 1, overdraft = 0): boolean {
    const elapsedMs = nowMs - this.#filledMs;
    if (elapsedMs > 0) {
      this.#tokens = Math.min(this.#burst, this.#tokens + elapsedMs * this.#perMs);
      this.#filledMs = nowMs;
    }
    if (this.#tokens + overdraft < tokens) return false;
    this.#tokens -= tokens;
    return true;
  }
}
