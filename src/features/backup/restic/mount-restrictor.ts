/**
 * A program that keeps restic inside the mounts that it reads in place.
 *
 * restic opens files by path. A task could replace a directory with a symlink during the read, and so get the
 * repository's credentials, or any other file that restic sees, into its own backup. On a `nosymfollow` mount, symlinks
 * can be read but not followed. Docker's API has no such option, and mount(8) does not apply it to submounts, so this
 * program enters restic's mount namespace and sets it there. The agent cannot do that without losing its own files.
 */
import { openSync } from 'node:fs';
import { constants } from 'node:os';
import { libcFunction, readErrno } from '../../../base/io/ffi.ts';
import { check } from '../../../dataplane/io/index.ts';
import { serveParent } from '../copy/io/subprocess.ts';

export interface RestrictOrder {
  /** A process in the mount namespace. */
  readonly pid: number;
  readonly targets: readonly string[];
}

const CLONE = { FS: 0x200, NEWNS: 0x2_0000 };
const AT = { FDCWD: -100, RECURSIVE: 0x8000 };
const MOUNT_ATTR = { RDONLY: 0x1n, NODEV: 0x4n, NOSYMFOLLOW: 0x20_0000n };
/** The same on x86-64 and arm64. glibc has no wrapper before 2.36. */
const SYS_MOUNT_SETATTR = 442;

const unshare = libcFunction('int unshare(int)');
const setns = libcFunction('int setns(int, int)');
const syscall = libcFunction('long syscall(long, long, str, long, void *, size_t)');

function restrict(target: string): void {
  const { RDONLY, NODEV, NOSYMFOLLOW } = MOUNT_ATTR;
  // struct mount_attr, of which only `attr_set` is used.
  const attr = BigUint64Array.of(RDONLY | NODEV | NOSYMFOLLOW, 0n, 0n, 0n);
  const result = syscall(SYS_MOUNT_SETATTR, AT.FDCWD, target, AT.RECURSIVE, attr, attr.byteLength);
  const { ENOSYS, EINVAL } = constants.errno;
  if (result < 0 && [ENOSYS, EINVAL].includes(readErrno()))
    throw new Error(
      'reading files in place needs Linux 5.14 or later: upgrade the kernel, or remove the label shoal.backup.in-place',
    );
  check(result, 'mount_setattr');
}

serveParent<RestrictOrder, object>(async ({ pid, targets }) => {
  // setns(2) refuses a thread that shares its root directory with others.
  check(unshare(CLONE.FS), 'unshare');
  check(setns(openSync(`/proc/${pid}/ns/mnt`, 'r'), CLONE.NEWNS), 'setns');
  for (const target of targets) restrict(target);
  return {};
});
