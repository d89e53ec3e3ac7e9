import { nowMs } from '../../base/io/driver.js';

/** Callers that pass without delay. */
const BURST = 4;
const INTERVAL_MS = 250;

/** Lets a few callers pass at once. When more follow, they pass together, once per interval (GCRA). */
export class BatchGate {
  readonly #now: () => number;
  /** Advances by one interval per opening. */
  #pacedUntilMs = 0;
  #opening: Promise<void> | undefined;

  constructor(now = nowMs) {
    this.#now = now;
  }

  async pass(): Promise<void> {
    if (this.#opening !== undefined) return this.#opening;
    const atMs = this.#now();
    this.#pacedUntilMs = Math.max(this.#pacedUntilMs, atMs) + INTERVAL_MS;
    const delayMs = this.#pacedUntilMs - BURST * INTERVAL_MS - atMs;
    if (delayMs <= 0) return;
    this.#opening = new Promise((resolve) =>
      setTimeout(() => {
        this.#opening = undefined;
        resolve();
      }, delayMs),
    );
    return this.#opening;
  }
}
