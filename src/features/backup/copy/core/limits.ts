import { sizeText } from '../../../../base/docker-units.ts';
import { type DiskSpace, findReserveBreach, reserveBytesOf } from '../../../../model/disk-space.ts';

export const PAUSE_MS_MAX = 5_000;
export const DUMP_REMEDY =
  'declare a dump command with the label shoal.backup.dump, and list the directories that the dump lacks in shoal.backup.files';
export const IN_PLACE_REMEDY =
  'read the files without a copy, with the label shoal.backup.in-place=/ (a database needs shoal.backup.dump instead)';

export const describeLongPause = (pauseMsMax: number) =>
  `a consistent copy would pause the writers for more than ${pauseMsMax / 1_000} s: ${DUMP_REMEDY}; if it has no database, set shoal.backup.in-place=/ instead`;

/** Returns the error message if writing `bytes` would use up the reserve of blocks or inodes. */
export function findShortage(disk: DiskSpace, bytes: number): string | undefined {
  const resource = findReserveBreach(disk, 'copy', bytes);
  if (resource === undefined) return undefined;
  const reserve =
    resource === 'bytes' ? sizeText(reserveBytesOf(disk, 'copy')) : '5 % of the inodes';
  return `the temporary copy in ${disk.path} would leave less than ${reserve} free: ${IN_PLACE_REMEDY}`;
}
