import { sizeText } from '../../../../base/docker-units.js';

export const PAUSE_MS_MAX = 5_000;
export const DUMP_REMEDY =
  'declare a dump command with the label shoal.backup.dump, and list the directories that the dump lacks in shoal.backup.files';
export const IN_PLACE_REMEDY =
  'read the files without a copy, with the label shoal.backup.in-place=/ (a database needs shoal.backup.dump instead)';

export const describeLongPause = (pauseMsMax: number) =>
  `a consistent copy would pause the writers for more than ${pauseMsMax / 1_000} s: ${DUMP_REMEDY}; if it has no database, set shoal.backup.in-place=/ instead`;

/** The fields of statfs(2). */
export interface DiskSpace {
  readonly bsize: number;
  readonly blocks: number;
  readonly bavail: number;
  readonly files: number;
  readonly ffree: number;
}

/** Free-space reserve: 10 % of the disk, capped at 4 GiB. */
export const reserveBytesOf = ({ blocks, bsize }: DiskSpace) =>
  Math.min((blocks * bsize) / 10, 4 * 2 ** 30);

/** Returns the error message if writing `bytes` would use up the reserve of blocks or inodes. */
export function findShortage(path: string, disk: DiskSpace, bytes: number): string | undefined {
  const reserveBytes = reserveBytesOf(disk);
  const describe = (reserve: string) =>
    `the temporary copy in ${path} would leave less than ${reserve} free: ${IN_PLACE_REMEDY}`;
  if (disk.bavail * disk.bsize - bytes < reserveBytes) return describe(sizeText(reserveBytes));
  return disk.ffree < disk.files / 20 ? describe('5 % of the inodes') : undefined;
}
