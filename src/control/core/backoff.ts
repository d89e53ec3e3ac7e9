import type { Prng } from '../../base/prng.ts';

/**
 * Exponential backoff from `firstMs` to `maxMs`, with random jitter: each delay is 50 to 100 % of its nominal value.
 */
export class Backoff {
  readonly #firstMs: number;
  readonly #maxMs: number;
  readonly #prng: Prng;
  #nextMs: number;

  constructor(firstMs: number, maxMs: number, prng: Prng) {
    this.#firstMs = firstMs;
    this.#maxMs = maxMs;
    this.#prng = prng;
    this.#nextMs = firstMs;
  }

  /** Delay before the next attempt. */
  take(): number {
    const waitMs = this.#nextMs * (0.5 + this.#prng.nextFloat() / 2);
    this.#nextMs = Math.min(this.#maxMs, this.#nextMs * 2);
    return waitMs;
  }

  reset(): void {
    this.#nextMs = this.#firstMs;
  }
}
