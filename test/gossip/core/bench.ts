import assert from 'node:assert/strict';
import { Prng } from '../../../src/base/prng.ts';

const TIMERS_MAX = 100_000;

/** Makes jitter exact: every random share is `fraction`, and a shuffle keeps the order. */
export class SteadyPrng extends Prng {
  fraction = 0.5;

  constructor() {
    super(1);
  }

  override nextFloat(): number {
    return this.fraction;
  }

  override nextBelow(limit: number): number {
    return limit - 1;
  }
}

/** Runs a state machine on a virtual clock, and logs its effects as lines that start with the time. */
export abstract class TimedBench {
  nowMs = 0;
  readonly #lines: string[] = [];

  protected abstract deadlineMs(): number | undefined;
  abstract fireTimer(): void;

  /** The effects of one step are sorted, because their order has no meaning. */
  protected log(lines: readonly string[]): void {
    this.#lines.push(...lines.toSorted().map((line) => `${Math.round(this.nowMs)} ${line}`));
  }

  /** Returns the lines since the last call that match `pattern`, and discards the others. */
  take(pattern = /./): string[] {
    return this.#lines.splice(0).filter((line) => pattern.test(line));
  }

  /** Advances the clock, and then calls `take`. Each timer also fires 1 ms early, which must have no effect. */
  until(untilMs: number, pattern?: RegExp): string[] {
    for (let count = 0; ; count++) {
      const dueMs = this.deadlineMs() ?? Number.POSITIVE_INFINITY;
      if (dueMs > untilMs) break;
      assert.ok(count < TIMERS_MAX, 'the deadline does not advance');
      this.nowMs = dueMs - 1 > this.nowMs ? dueMs - 1 : Math.max(this.nowMs, dueMs);
      this.fireTimer();
    }
    this.nowMs = untilMs;
    return this.take(pattern);
  }
}

export const timesOf = (lines: readonly string[]) => lines.map((line) => Number.parseInt(line, 10));

export const namesOf = (count: number) => Array.from({ length: count }, (_, i) => `m${i}`);
