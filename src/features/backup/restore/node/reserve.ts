/** A restore writes to the disk of the live data, so it leaves the same reserve free as a backup's temporary copy. */
import { sizeText } from '../../../../base/docker-units.js';
import { abortWith } from '../../../../base/io/abort-with.js';
import { findReserveBreach, reserveBytesOf } from '../../../../model/disk-space.js';
import { measureSpace } from '../../../../model/io/measure-space.js';

const POLL_MS = 250;

/** Rejects if writing `bytes` would use up the reserve. */
export async function checkReserve(
  path: string,
  bytes: number,
  subject = 'the restore',
): Promise<void> {
  const disk = await measureSpace(path);
  if (findReserveBreach(disk, 'copy', bytes) === undefined) return;
  const needs = bytes > 0 ? `needs ${sizeText(bytes)}, and ` : '';
  throw new Error(
    `${subject} ${needs}must leave ${sizeText(reserveBytesOf(disk, 'copy'))} and 5 % of the inodes free, but the disk of ${path} has ${sizeText(disk.freeBytes)} and ${disk.freeInodes} inodes free: free some space`,
  );
}

/**
 * Cancels `work` when one of the disks reaches its reserve. A check in advance is not enough: the size of a loaded dump
 * is unknown, and the running services write too.
 */
export async function keepReserve(
  paths: readonly string[],
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<void>,
  subject?: string,
): Promise<void> {
  const check = () => Promise.all(paths.map((path) => checkReserve(path, 0, subject)));
  await check();
  const own = new AbortController();
  const timer = setInterval(() => check().catch((error) => own.abort(error)), POLL_MS);
  try {
    await work(abortWith(own, signal));
    await check();
  } catch (error) {
    own.signal.throwIfAborted();
    throw error;
  } finally {
    clearInterval(timer);
    own.abort();
  }
}
