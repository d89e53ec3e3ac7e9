/** The thresholds of a filling filesystem. Image garbage collection starts before any problem is reported (ADR 85). */
const GIB = 2 ** 30;

export interface DiskSpace {
  readonly path: string;
  readonly freeBytes: number;
  readonly totalBytes: number;
  readonly freeInodes: number;
  /** A file system without a fixed number, such as btrfs, has 0. */
  readonly totalInodes: number;
}

/** Each applies only below both the share and the amount, so neither a large nor a tiny disk trips it early. */
const THRESHOLDS = {
  collect: { share: 0.2, bytes: 20 * GIB, inodes: 400_000 },
  note: { share: 0.15, bytes: 10 * GIB, inodes: 200_000 },
  early: { share: 0.05, bytes: 4 * GIB, inodes: 50_000 },
  low: { share: 0.1, bytes: GIB, inodes: 10_000 },
  full: { share: 0.02, bytes: GIB / 16, inodes: 100 },
};

export type DiskThreshold = keyof typeof THRESHOLDS;
export type DiskResource = 'bytes' | 'inodes';

export function findScarceResource(
  disk: DiskSpace,
  threshold: DiskThreshold,
): DiskResource | undefined {
  const { share, bytes, inodes } = THRESHOLDS[threshold];
  if (disk.freeBytes < Math.min(bytes, share * disk.totalBytes)) return 'bytes';
  return disk.freeInodes < Math.min(inodes, share * disk.totalInodes) ? 'inodes' : undefined;
}

/** What each bulk writer must leave free: 10 % of the disk, capped at `bytesMax`, and a percentage of the inodes. */
const RESERVES = {
  /** A backup's temporary copy and a restore drill, which duplicate a tree beside the live data. */
  copy: { bytesMax: 4 * GIB, inodePercent: 5 },
  /** Image blobs and spooled dumps, which are few files. */
  blob: { bytesMax: 2 * GIB, inodePercent: 0 },
  /** A volume that the user moves or imports only has to fit. */
  volume: { bytesMax: 0, inodePercent: 0 },
};

type DiskWriter = keyof typeof RESERVES;

export const reserveBytesOf = (disk: DiskSpace, writer: DiskWriter) =>
  Math.min(disk.totalBytes / 10, RESERVES[writer].bytesMax);

/** Returns how much the writer may still write. It is negative if the disk is already below the reserve. */
export const countUsableBytes = (disk: DiskSpace, writer: DiskWriter) =>
  disk.freeBytes - reserveBytesOf(disk, writer);

/** Returns the resource that would be below the writer's reserve after it has written `bytes`. */
export function findReserveBreach(
  disk: DiskSpace,
  writer: DiskWriter,
  bytes = 0,
): DiskResource | undefined {
  if (bytes > countUsableBytes(disk, writer)) return 'bytes';
  return disk.freeInodes * 100 < disk.totalInodes * RESERVES[writer].inodePercent
    ? 'inodes'
    : undefined;
}
