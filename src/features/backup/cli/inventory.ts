import { listSome } from '../../../base/list-some.ts';
import { printable } from '../../../base/printable.ts';
import { formatTable } from '../../../cli/output.ts';
import { formatWarning } from '../../../model/warnings.ts';
import { describeChanges } from '../core/changes.ts';
import type { MountStatus } from '../core/inventory.ts';
import type { BackupStatus } from '../core/status.ts';

const ITEMS_MAX = 3;

function describeCoverage({ state, items, paths, remedy, label }: MountStatus): string {
  const names = listSome(items, ITEMS_MAX);
  switch (state) {
    case 'saved':
      return `saved in ${names}`;
    case 'dump':
      return `replaced by the dump of ${names}: ${paths ? `no files are saved except ${paths.join(', ')}` : 'its files are not saved'}`;
    case 'excluded':
      return `excluded by ${label}`;
    case 'pending':
      return `not saved yet: waits for a backup of ${names}`;
    default:
      return `NOT SAVED: ${remedy}`;
  }
}

/** Formats what backups do with each mount, after an empty line, and the warnings. Returns nothing if there is no data. */
export function formatInventory({ mounts, items }: Pick<BackupStatus, 'mounts' | 'items'>): string {
  const table = formatTable(
    ['SERVICE', 'MOUNT', 'SOURCE', 'BACKUP'],
    mounts.map((one) => [one.service, one.target ?? '-', one.source ?? '-', describeCoverage(one)]),
  );
  const warnings = items.flatMap(({ item, warnings = [], success }) =>
    [...warnings, ...(success?.changes?.count ? [describeChanges(success.changes)] : [])].map(
      (text) => `${item}: ${text}`,
    ),
  );
  return [
    ...(mounts.length > 0 ? ['', table] : []),
    ...warnings.map((text) => formatWarning(printable(text), 'backup_quality')),
  ]
    .map((line) => `${line}\n`)
    .join('');
}
