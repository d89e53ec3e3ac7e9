/** Operations on file descriptors that Node lacks. */
import { openSync } from 'node:fs';
import { ownFd } from '../../base/io/own-fd.ts';
import { calls, check } from './sys.ts';

const F_DUPFD_CLOEXEC = 1030;
const MFD_CLOEXEC = 1;
const LOCK_EX = 2;

/** @returns Another descriptor of the same open file, owned by the caller. */
export const duplicate = (fd: number) => check(calls().fcntl(fd, F_DUPFD_CLOEXEC, 0), 'dup');

/** Creates a file that has no path and is on no disk. It ends with its last descriptor. */
export const createMemoryFile = (name: string) =>
  check(calls().memfdCreate(name, MFD_CLOEXEC), 'memfd_create');

/** Waits for the lock of a file or folder. A file system without locks, such as NFS for folders, is used without. */
export function withFileLock<Result>(path: string, work: () => Result): Result {
  using lock = ownFd(openSync(path, 'r'));
  calls().flock(lock.fd, LOCK_EX);
  return work();
}
