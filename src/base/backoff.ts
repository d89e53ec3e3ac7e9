import type { Prng } from './prng.ts';

/** Keeps the factor finite, because a delay of 0 times infinity is NaN. */
const DOUBLINGS_MAX = 64;

/** Exponential backoff: doubles a delay this many times, up to a limit. A caller that keeps its last delay passes 1. */
export const backoffMs = (baseMs: number, doublings: number, maxMs = Infinity): number =>
  Math.min(baseMs * 2 ** Math.min(doublings, DOUBLINGS_MAX), maxMs);

/** Returns 50 to 100 % of a delay, so that peers that failed together do not retry together. @param random From 0 to 1. */
export const withJitter = (delayMs: number, random: number): number => delayMs * (0.5 + random / 2);

/** The jittered delays between one caller's attempts. */
export class Backoff {
  readonly #firstMs: number;
  readonly #maxMs: number;
  readonly #prng: Prng;
  #attempts = 0;

  constructor(firstMs: number, maxMs: number, prng: Prng) {
    this.#firstMs = firstMs;
    this.#maxMs = maxMs;
    this.#prng = prng;
  }

  /** Delay before the next attempt. */
  take(): number {
    return withJitter(
      backoffMs(this.#firstMs, this.#attempts++, this.#maxMs),
      this.#prng.nextFloat(),
    );
  }

  reset(): void {
    this.#attempts = 0;
  }
}
