/** A timer later than this means that this process was paused, or has more work than CPU time. */
const LATE_MS = 250;
/** The process counts as behind for this long after a late timer, or for as long as that was late, up to the limit. */
const BEHIND_MS = { min: 3_000, max: 15_000 };

/**
 * Notices from its own timers that this process is behind, as Lifeguard does for SWIM.
 *
 * The work of a handshake or an exchange is lost when it times out, and its repetition delays all others. Many members
 * on few processors would never get out of that. So a member that is behind starts one at a time, and waits longer.
 */
export class Lag {
  #dueMs = Number.POSITIVE_INFINITY;
  #behindUntilMs = Number.NEGATIVE_INFINITY;

  /** Notes the deadline that the shell was given. */
  expect(deadlineMs: number): void {
    this.#dueMs = deadlineMs;
  }

  onStep(nowMs: number): void {
    const lateMs = nowMs - this.#dueMs;
    this.#dueMs = Number.POSITIVE_INFINITY;
    if (lateMs <= LATE_MS) return;
    const untilMs = nowMs + Math.min(Math.max(lateMs, BEHIND_MS.min), BEHIND_MS.max);
    this.#behindUntilMs = Math.max(this.#behindUntilMs, untilMs);
  }

  isBehind(nowMs: number): boolean {
    return nowMs < this.#behindUntilMs;
  }
}
