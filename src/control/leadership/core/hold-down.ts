import { backoffMs } from '../../../base/backoff.ts';

const HOLD_FIRST_MS = 3_000;
const HOLD_MS_MAX = 60_000;
/** Earlier changes are forgotten after this time without one. */
const FORGET_MS = 600_000;

/**
 * Delays a change of leader until its reason has lasted for a while. Each change that this manager starts doubles that
 * time, so a link that flaps faster stops causing changes.
 */
export class HoldDown {
  #holdMs = HOLD_FIRST_MS;
  #sinceMs: number | undefined;
  #changedMs = Number.NEGATIVE_INFINITY;

  /** Call this regularly. @returns True if the change is due; it then counts as made. */
  step(hasReason: boolean, nowMs: number): boolean {
    if (!hasReason) {
      this.#sinceMs = undefined;
      return false;
    }
    if (nowMs - this.#changedMs > FORGET_MS) this.#holdMs = HOLD_FIRST_MS;
    this.#sinceMs ??= nowMs;
    if (nowMs - this.#sinceMs < this.#holdMs) return false;
    this.#holdMs = backoffMs(this.#holdMs, 1, HOLD_MS_MAX);
    this.#sinceMs = undefined;
    this.#changedMs = nowMs;
    return true;
  }
}
