/** System calls that Node lacks. File and attribute names are Latin-1 strings, because they need not be UTF-8. */
import { fdatasyncSync, statfsSync } from 'node:fs';
import { constants, release } from 'node:os';
import { libcFunction, readErrno, writeErrno } from '../../../../base/io/ffi.ts';
import { check } from '../../../../dataplane/io/index.ts';

export const O_PATH = 0o10000000;
const AT = { FDCWD: -100, SYMLINK_NOFOLLOW: 0x100 };
const CLOCK = { MONOTONIC: 1, REALTIME_COARSE: 5 };
const FICLONE = 0x40049409;
const PR_SET_PDEATHSIG = 1;
const SEEK_DATA = 3;
const SYNC_FILE_RANGE_WRITE_AND_WAIT = 7;
export const NS_PER_SECOND = 1_000_000_000n;

const c = {
  clockGettime: libcFunction('int clock_gettime(int, void *)'),
  fchdir: libcFunction('int fchdir(int)'),
  getxattr: libcFunction('long getxattr(str, void *, void *, size_t)'),
  ioctl: libcFunction('int ioctl(int, ulong, long)'),
  listxattr: libcFunction('long listxattr(str, void *, size_t)'),
  lseek: libcFunction('long lseek(int, long, int)'),
  lsetxattr: libcFunction('int lsetxattr(void *, void *, void *, size_t, int)'),
  prctl: libcFunction('int prctl(int, ulong)'),
  readlinkat: libcFunction('long readlinkat(int, str, void *, size_t)'),
  removexattr: libcFunction('int removexattr(str, str)'),
  syncFileRange: libcFunction('int sync_file_range(int, int64_t, int64_t, uint)'),
  syscall: libcFunction('long syscall(long, long, void *, void *, long)'),
  syscallWithPath: libcFunction('long syscall(long, long, void *, long, long)'),
  utimensat: libcFunction('int utimensat(int, void *, void *, int)'),
};
/** Before version 2.34, glibc does not export these from libc itself. */
const SYS =
  process.arch === 'x64'
    ? { mknodat: 259, timerCreate: 222, timerSettime: 223 }
    : { mknodat: 33, timerCreate: 107, timerSettime: 110 };

export const toBytes = (name: string) => Buffer.from(name, 'latin1');
const toCString = (name: string) => toBytes(`${name}\0`);
export const pathOfFd = (fd: number) => `/proc/self/fd/${fd}`;

function toTimespec(ns: bigint): bigint[] {
  const fraction = ((ns % NS_PER_SECOND) + NS_PER_SECOND) % NS_PER_SECOND;
  return [(ns - fraction) / NS_PER_SECOND, fraction];
}

export const changeDirectory = (fd: number) => check(c.fchdir(fd), 'fchdir');

/** Makes `to` share the blocks of `from`. Returns false if the filesystem cannot. */
export const reflink = (from: number, to: number) => c.ioctl(to, FICLONE, from) === 0;

/** Returns the first offset from `offset` on that may hold data, or infinity if only a hole follows. */
export function findData(fd: number, offset: number): number {
  const found = Number(c.lseek(fd, offset, SEEK_DATA));
  const isEnd = found < 0 && readErrno() === constants.errno.ENXIO;
  return isEnd ? Number.POSITIVE_INFINITY : Math.max(found, offset);
}

/** Before Linux 5.2, sync_file_range(2) may skip pages. */
const isRangeSyncComplete = !/^(?:[34]\.|5\.[01]\.)/.test(release());

/** Writes back all dirty pages of a file, if possible without the cost of flushing the device's cache. */
export function writeBack(fd: number): void {
  if (!isRangeSyncComplete) fdatasyncSync(fd);
  else check(c.syncFileRange(fd, 0, 0, SYNC_FILE_RANGE_WRITE_AND_WAIT), 'sync_file_range');
}

export type Xattrs = readonly (readonly [name: string, value: string])[];

/** Linux limits a value, and the list of names, to this size (xattr(7)). */
const scratch = Buffer.alloc(65_536);

const FUSE_SUPER_MAGIC = 0x65735546;

/** Omits the SELinux label, which belongs to the host, and attributes that are removed concurrently. */
export function readXattrs(fd: number): Xattrs {
  const length = Number(c.listxattr(pathOfFd(fd), scratch, scratch.length));
  if (length < 0) {
    const errno = readErrno();
    // Some FUSE programs without attributes, such as rclone, reply with EIO. A real failure also fails the file's read.
    const isFuse = () => statfsSync(pathOfFd(fd)).type === FUSE_SUPER_MAGIC;
    if (errno === constants.errno.ENOTSUP || (errno === constants.errno.EIO && isFuse())) return [];
    writeErrno(errno);
  }
  const names = scratch.toString('latin1', 0, check(length, 'listxattr')).split('\0');
  return names.flatMap((name) => {
    if (name === '' || name === 'security.selinux') return [];
    const size = Number(c.getxattr(pathOfFd(fd), toCString(name), scratch, scratch.length));
    if (size < 0 && readErrno() === constants.errno.ENODATA) return [];
    return [[name, scratch.toString('latin1', 0, check(size, 'getxattr'))] as const];
  });
}

export function readLinkTarget(fd: number): string {
  const length = check(Number(c.readlinkat(fd, '', scratch, scratch.length)), 'readlinkat');
  return scratch.toString('latin1', 0, length);
}

export function writeXattrs(path: string, xattrs: Xattrs): void {
  for (const [name, value] of xattrs)
    check(
      c.lsetxattr(toCString(path), toCString(name), toCString(value), value.length, 0),
      'lsetxattr',
    );
}

/** Best effort: most directories have none. */
export function removeDefaultAcl(path: string): void {
  c.removexattr(path, 'system.posix_acl_default');
}

export function setTimes(path: string, timeNs: bigint): void {
  const times = BigInt64Array.of(...toTimespec(timeNs), ...toTimespec(timeNs));
  check(c.utimensat(AT.FDCWD, toCString(path), times, AT.SYMLINK_NOFOLLOW), 'utimensat');
}

export function makeNode(path: string, mode: number, device: number): void {
  check(c.syscallWithPath(SYS.mknodat, AT.FDCWD, toCString(path), mode, device), 'mknodat');
}

/** Reads the clock from which files get their timestamps. It advances once per scheduler tick. */
export function readFileClockNs(): bigint {
  const time = new BigInt64Array(2);
  check(c.clockGettime(CLOCK.REALTIME_COARSE, time), 'clock_gettime');
  const [seconds = 0n, fraction = 0n] = time;
  return seconds * NS_PER_SECOND + fraction;
}

export function dieWithParent(): void {
  check(c.prctl(PR_SET_PDEATHSIG, constants.signals.SIGKILL), 'prctl');
}

/** Has the kernel kill this process after the delay, even if it is stopped then. @returns A function that cancels it. */
export function killSelfAfter(delayMs: number): () => void {
  // `struct sigevent` has the signal at byte 8. SIGEV_SIGNAL is zero.
  const event = new Int32Array(16).fill(constants.signals.SIGKILL, 2, 3);
  const timer = new Int32Array(1);
  check(c.syscall(SYS.timerCreate, CLOCK.MONOTONIC, event, timer, 0), 'timer_create');
  const set = (ns: number) => {
    const times = BigInt64Array.of(0n, 0n, ...toTimespec(BigInt(ns)));
    check(c.syscall(SYS.timerSettime, timer[0], null, times, 0), 'timer_settime');
  };
  set(Math.max(1, Math.round(delayMs * 1e6)));
  return () => set(0);
}
