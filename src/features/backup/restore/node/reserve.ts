/**
 * Keeps a restore from filling the disk of the live data. The space that it needs is not known in advance: a backup's
 * size counts the holes of sparse files and each hard link, and a dump grows when it is loaded. So the disk is watched.
 */
import { sizeText } from '../../../../base/docker-units.ts';
import { abortWith, ScopedAbortController } from '../../../../base/io/abort-with.ts';
import { type DiskSpace, findReserveBreach, reserveBytesOf } from '../../../../model/disk-space.ts';
import { measureSpace } from '../../../../model/io/measure-space.ts';

const POLL_MS = 250;
const FLOOR_BYTES_MAX = 64 << 20;

export interface Writing {
  /** A drill or a backup is optional, and leaves the usual reserve free. A recovery may use it. */
  readonly isRecovery: boolean;
  /** An upper bound for what is written. */
  readonly bytesMax?: number;
  readonly subject?: string;
}

/** Returns a check that throws once the writing has to stop. A recovery that is known to fit is never stopped. */
function chooseLimit(start: DiskSpace, writing: Writing): (disk: DiskSpace) => void {
  const { isRecovery, bytesMax = Infinity, subject = 'the restore' } = writing;
  const floorBytes =
    bytesMax <= start.freeBytes ? 0 : Math.min(FLOOR_BYTES_MAX, start.freeBytes / 100);
  return (disk) => {
    if (isRecovery && disk.freeBytes < floorBytes)
      throw new Error(
        `${subject} needs more than the ${sizeText(start.freeBytes)} that are free on the disk of ${start.path}: free some space`,
      );
    if (!isRecovery && findReserveBreach(disk, 'copy'))
      throw new Error(
        `${subject} must leave ${sizeText(reserveBytesOf(disk, 'copy'))} and 5 % of the inodes free, but the disk of ${start.path} has ${sizeText(disk.freeBytes)} and ${disk.freeInodes} inodes free: free some space`,
      );
  };
}

/** Cancels `work` when one of the disks reaches its limit. */
export async function keepReserve(
  paths: readonly string[],
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<void>,
  writing: Writing,
): Promise<void> {
  const limits = await Promise.all(
    paths.map(async (path) => ({ path, enforce: chooseLimit(await measureSpace(path), writing) })),
  );
  const check = () =>
    Promise.all(limits.map(async ({ path, enforce }) => enforce(await measureSpace(path))));
  await check();
  using own = new ScopedAbortController();
  using _timer = setInterval(() => check().catch((error) => own.abort(error)), POLL_MS);
  try {
    await work(abortWith(own, signal));
    if (!writing.isRecovery) await check();
  } catch (error) {
    own.signal.throwIfAborted();
    throw error;
  }
}
