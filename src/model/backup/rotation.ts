/**
 * The progress of `--verify rotate`, with which each run reads one part of the repository. restic assigns a pack file to
 * a part by its name, which never changes. The position is stored, and advances only when a part was read without an
 * error, so a missed or failed run delays the rotation but skips nothing.
 */
export const ROTATION_PARTS = 20;

export interface Rotation {
  /** From 1 to `ROTATION_PARTS`. */
  readonly nextPart: number;
  /** The starts of the runs that read the preceding parts, oldest first. At most one for each part. */
  readonly startsMs: readonly number[];
  /** The check of `nextPart` has found damage, in that part or in the repository's structure. */
  readonly isDamaged: boolean;
}

/** A check that reached a verdict. */
export interface PartCheck {
  readonly part: number;
  readonly isDamaged: boolean;
}

export const NEW_ROTATION: Rotation = { nextPart: 1, startsMs: [], isDamaged: false };

export function advanceRotation(old: Rotation, check: PartCheck, startMs: number): Rotation {
  if (check.part !== old.nextPart) return old;
  if (check.isDamaged) return { ...old, isDamaged: true };
  return {
    nextPart: (check.part % ROTATION_PARTS) + 1,
    startsMs: [...old.startsMs, startMs].slice(-ROTATION_PARTS),
    isDamaged: false,
  };
}
