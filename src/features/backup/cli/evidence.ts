import { formatTable } from '../../../cli/output.ts';
import { formatBytes } from '../../../cli/terminal/units.ts';
import type { Success } from '../../../model/backup/state.ts';
import type { ItemStatus } from '../core/status.ts';

function describeVerified({ readBack }: Success): string {
  if (readBack === undefined) return 'the upload';
  if (readBack.skippedBytes === 0) return 'all data read back';
  return `restore rehearsed: all directories, ${formatBytes(readBack.bytes)} of data`;
}

function describeSkipped({ readBack, method }: Success): string {
  const skipped = [
    ...(readBack === undefined ? ['no record that it was read back'] : []),
    ...(readBack?.skippedBytes ? [`${formatBytes(readBack.skippedBytes)} not read back`] : []),
    ...(method === 'dump' ? ["dump not loaded: try 'shoal backup restore --scratch'"] : []),
  ];
  return skipped.join('; ') || '-';
}

/** Formats what "ok" rests on, after an empty line. Returns nothing if no item's last attempt has succeeded. */
export function formatEvidence(items: readonly ItemStatus[]): string {
  const rows = items.flatMap(({ item, success, failure }) =>
    success && !failure
      ? [[success.id, item, describeVerified(success), describeSkipped(success)]]
      : [],
  );
  return rows.length > 0
    ? `\n${formatTable(['BACKUP', 'ITEM', 'VERIFIED', 'SKIPPED'], rows)}\n`
    : '';
}
