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
