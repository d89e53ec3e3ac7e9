import { nowMs } from '../../base/io/driver.ts';

/** Callers that pass without delay. */
const BURST = 4;
const INTERVAL_MS = 250;
/** The gate waits this long at most for callers that are on their way. */
const HOLD_MS_MAX = 2000;
const POLL_MS = 20;

/**
 * Lets a few callers pass at once. When more follow, they pass together, once per interval (GCRA). A slow node never
 * reaches that rate, so the gate also stays closed while further callers are on their way.
 */
export class BatchGate {
  readonly #isMoreComing: () => boolean;
  readonly #now: () => number;
  /** Advances by one interval per opening. */
  #pacedUntilMs = 0;
  #opening: Promise<void> | undefined;

  constructor(isMoreComing = () => false, now = nowMs) {
    this.#isMoreComing = isMoreComing;
    this.#now = now;
  }

  async pass(): Promise<void> {
    if (this.#opening !== undefined) return this.#opening;
    const atMs = this.#now();
    this.#pacedUntilMs = Math.max(this.#pacedUntilMs, atMs) + INTERVAL_MS;
    const delayMs = this.#pacedUntilMs - BURST * INTERVAL_MS - atMs;
    if (delayMs <= 0 && !this.#isMoreComing()) return;
    this.#opening = this.#hold(Math.max(delayMs, POLL_MS), atMs + HOLD_MS_MAX);
    return this.#opening;
  }

  async #hold(delayMs: number, endMs: number): Promise<void> {
    await pause(delayMs);
    while (this.#isMoreComing() && this.#now() < endMs) await pause(POLL_MS);
    this.#opening = undefined;
  }
}

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
