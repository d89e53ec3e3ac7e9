import type { BackupEvent, BackupRow } from '../../../model/backup/state.ts';

const TOLERANCE_MS = 60_000;
/** The longest hold that can be requested. */
export const HOLD_MS_MAX = 24 * 3_600_000;
/** Replaces a hold whose remainder is unknown, because it ends too far in the future. It is that of a rebuild. */
const UNKNOWN_HOLD_MS = 3_600_000;

/**
 * Keeps the length of a hold when the wall clock steps. Its end is a stored time, so a step forwards would let a backup
 * save half-restored data, and a step back would revive even a past hold, and stop all backups.
 */
export class HoldWatch {
  #seen: { readonly heldUntilMs: number; readonly endMs: number } | undefined;

  /** Returns the event that corrects the stored end, if it is wrong, or erases it once the hold is over. */
  check(
    { era, heldUntilMs, isRequested, isRunning }: BackupRow,
    wallMs: number,
    monotonicMs: number,
  ): BackupEvent | undefined {
    const storedMs = Math.max(0, heldUntilMs - wallMs);
    if (this.#seen?.heldUntilMs !== heldUntilMs) {
      const lengthMs = storedMs > HOLD_MS_MAX + TOLERANCE_MS ? UNKNOWN_HOLD_MS : storedMs;
      this.#seen = { heldUntilMs, endMs: monotonicMs + lengthMs };
    }
    const ms = Math.max(0, Math.ceil(this.#seen.endMs - monotonicMs));
    if (ms === 0 && heldUntilMs !== 0) return { type: 'hold_end', heldUntilMs };
    // A user may request a run during a hold. The correction would cancel it, and so waits for its end.
    if (isRequested || isRunning) return undefined;
    return Math.abs(ms - storedMs) > TOLERANCE_MS ? { type: 'hold', era, ms } : undefined;
  }
}
