import { conflict } from '../../../api/index.ts';
import type { Manager } from '../../../control/index.ts';
import { ONLY_ROW } from '../../../control/store/index.ts';
import type { BackupRow } from '../../../model/backup/state.ts';
import { readLabel } from '../../../model/labels.ts';

export const findBackups = ({ group }: Manager) => group.replica.state.row('backup', ONLY_ROW);

export function requireBackups(manager: Manager): BackupRow {
  const row = findBackups(manager);
  if (row !== undefined) return row;
  throw conflict(
    "backups are not configured: run 'shoal backup setup REPOSITORY --password-file FILE'",
  );
}

/** Cancels the current run, and postpones scheduled ones by `ms`. Zero ends the hold. */
export async function holdBackups({ group }: Manager, ms: number): Promise<void> {
  await group.propose({ kind: 'backup_event', event: { type: 'hold', era: group.member.era, ms } });
}

export const isUnconfirmed = (manager: Manager): boolean =>
  readLabel('shoal.rebuilt', manager.cluster().spec.labels);
