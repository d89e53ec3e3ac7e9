/** Monotonic time in milliseconds, read at most once per batch. */
export class BatchClock {
  readonly #now: () => number;
  #ms = Number.NaN;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Call before each batch, to discard the cached time. */
  reset(): void {
    this.#ms = Number.NaN;
  }

  get nowMs(): number {
    if (Number.isNaN(this.#ms)) this.#ms = this.#now();
    return this.#ms;
  }
}
