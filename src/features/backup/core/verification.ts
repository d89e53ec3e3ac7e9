/** Decides which part of the repository a run reads, and says what has been verified. */

import { NEW_ROTATION, ROTATION_PARTS } from '../../../model/backup/rotation.ts';
import type { BackupSettings } from '../../../model/backup/settings.ts';
import type { BackupRow } from '../../../model/backup/state.ts';
import { formatUtc } from '../../../model/cron.ts';

type VerifyMode = BackupSettings['verify'];

export interface RotationStatus {
  readonly parts: number;
  readonly partsRead: number;
  /** Every file that the repository has held since this time was read. Absent until all parts were, and during damage. */
  readonly verifiedBeforeMs?: number;
  readonly isDamaged: boolean;
}

/** A damaged part is read again in every mode, because a random sample would miss the damage and clear the problem. */
const isRotating = ({ settings, rotation }: BackupRow) =>
  settings.verify === 'rotate' || rotation?.isDamaged === true;

/** Returns the subset of the repository that the next `restic check` reads, or `undefined` for a random sample. */
export const findNextPart = (row: BackupRow) =>
  isRotating(row) ? (row.rotation ?? NEW_ROTATION).nextPart : undefined;

/** A retry reads a part only if a check is due anyway, as after a failed one. */
export const isPartDue = (row: BackupRow) => isRotating(row) && row.retry === 0;

export function describeRotation(row: BackupRow): RotationStatus | undefined {
  if (!isRotating(row)) return undefined;
  const { startsMs, isDamaged } = row.rotation ?? NEW_ROTATION;
  const isComplete = startsMs.length === ROTATION_PARTS && !isDamaged;
  return {
    parts: ROTATION_PARTS,
    partsRead: startsMs.length,
    ...(isComplete && { verifiedBeforeMs: Math.min(...startsMs) }),
    isDamaged,
  };
}

/** The mode says nothing about the backups from before it was set, so `full` speaks only of new ones. */
export function formatVerification(mode: VerifyMode, rotation: RotationStatus | undefined): string {
  if (rotation === undefined)
    return mode === 'full'
      ? 'full: each new backup is read back'
      : `${mode}: new backups are not read back; a daily check reads a random 5 % of the repository`;
  const { parts, partsRead, verifiedBeforeMs, isDamaged } = rotation;
  if (isDamaged) return `${mode}: the repository is damaged, so backups may not restore`;
  const progress =
    verifiedBeforeMs === undefined
      ? `${partsRead} of ${parts} parts read so far`
      : `all data stored before ${formatUtc(verifiedBeforeMs)} was read, and newer data only in part`;
  return `${mode}: each run reads 1/${parts} of the repository; ${progress}`;
}
