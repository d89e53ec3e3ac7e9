import { listSome } from '../../../base/list-some.js';
import { formatTable } from '../../../cli/output.js';
import type { MountStatus } from '../core/inventory.js';
import type { BackupStatus } from '../core/status.js';

const ITEMS_MAX = 3;

function describeCoverage({ state, items, remedy, label }: MountStatus): string {
  const names = listSome(items, ITEMS_MAX);
  switch (state) {
    case 'saved':
      return `saved in ${names}`;
    case 'dump':
      return `replaced by the dump of ${names}: its files are not saved`;
    case 'excluded':
      return `excluded by ${label}`;
    case 'pending':
      return `not saved yet: waits for a backup of ${names}`;
    default:
      return `NOT SAVED: ${remedy}`;
  }
}

/** Formats what backups do with each mount, after an empty line. Returns nothing if no service has data. */
export function formatInventory({ mounts = [] }: Pick<BackupStatus, 'mounts'>): string {
  if (mounts.length === 0) return '';
  const table = formatTable(
    ['SERVICE', 'MOUNT', 'SOURCE', 'BACKUP'],
    mounts.map((one) => [one.service, one.target ?? '-', one.source ?? '-', describeCoverage(one)]),
  );
  const unsaved = mounts.filter(({ state }) => state === 'unsaved').length;
  const warning = `warning: backups leave out ${unsaved} of ${mounts.length} mounts; list those that need no backup in the label shoal.backup.exclude\n`;
  return `\n${table.trimEnd()}\n${unsaved === 0 ? '' : warning}`;
}
