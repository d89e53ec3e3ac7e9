import { readFileSync, statfsSync, statSync } from 'node:fs';
import { AssertionFailed, assert } from '../../base/assert.ts';
import { ownFd } from '../../base/io/own-fd.ts';
import { openTcpListener, openTcpSocket, openUdpSocket } from './sockets.ts';
import { calls, check, isErrno, O_CLOEXEC, O_RDONLY, SysError } from './sys.ts';

const CLONE_NEWNET = 0x4000_0000;
/** `statfs` type of namespace files, `NSFS_MAGIC` in linux/magic.h. */
const NSFS_MAGIC = 0x6e73_6673;
/** /proc/self would be the main thread. */
const OWN_NETNS = '/proc/thread-self/ns/net';

/** Folder of named namespaces, ip-netns(8). */
export const NETNS_FOLDER = '/run/netns';

/** The network namespace file of a process; valid while the process exists. */
export function netnsPathOfPid(pid: number): string {
  return `/proc/${pid}/ns/net`;
}

/** Resolves a path or a name of `ip netns`. */
export function netnsPathOf(pathOrName: string): string {
  return pathOrName.includes('/') ? pathOrName : `${NETNS_FOLDER}/${pathOrName}`;
}

function notFound(path: string): SysError {
  const pid = /^\/proc\/(\d+)\/ns\/net$/.exec(path)?.[1];
  const what = pid === undefined ? `network namespace ${path}` : `process ${pid}`;
  return new SysError({ code: 'NETNS_NOT_FOUND', path }, `${what} does not exist`);
}

/**
 * Identifies a namespace independently of the path: device and inode of its file. A new namespace may
 * get the inode of a deleted one, so compare other properties too, such as the TAP's name and MAC.
 *
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID.
 */
export function netnsIdentity(path: string): string {
  try {
    const { dev, ino } = statSync(path, { bigint: true });
    // After a reboot the files of `ip netns add` are ordinary files.
    if (statfsSync(path).type !== NSFS_MAGIC) throw invalid(path);
    return `${dev}:${ino}`;
  } catch (error) {
    if (error instanceof SysError) throw error;
    throw notFound(path);
  }
}

function invalid(path: string): SysError {
  const message = `${path} is not a network namespace`;
  return new SysError({ code: 'NETNS_INVALID', path }, message);
}

/** @returns A descriptor, owned by the caller. */
export function openNetns(path: string): number {
  try {
    return check(calls().open(path, O_RDONLY | O_CLOEXEC), `open ${path}`);
  } catch (error) {
    if (isErrno(error, 'ENOENT', 'ESRCH')) throw notFound(path);
    throw error;
  }
}

/** Moves the calling thread to the namespace at `path`. @throws SysError NETNS_NOT_FOUND, NETNS_INVALID. */
export function enterNetns(path: string): void {
  using target = ownFd(openNetns(path));
  try {
    check(calls().setns(target.fd, CLONE_NEWNET), 'setns');
  } catch (error) {
    if (isErrno(error, 'EINVAL')) throw invalid(path);
    throw error;
  }
}

/**
 * Runs `work` with the calling thread switched to the namespace at `path`.
 *
 * `work` must be synchronous: during an `await` other code would run in the wrong namespace. Sockets
 * and TAPs stay in the namespace in which they were opened.
 *
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID; errors of `work`.
 */
export function inNetns<Result>(path: string, work: () => Result): Result {
  using home = ownFd(openNetns(OWN_NETNS));
  enterNetns(path);
  try {
    const result = work();
    assert(!(result instanceof Promise), 'work in a namespace is synchronous');
    return result;
  } finally {
    returnTo(home.fd);
  }
}

/** Fatal on failure: everything else on this thread would run in the wrong namespace. */
function returnTo(home: number): void {
  if (calls().setns(home, CLONE_NEWNET) !== 0) {
    throw new AssertionFailed('the thread cannot return to its own network namespace');
  }
}

/** Creates an empty namespace. @returns The descriptor that keeps it alive, owned by the caller. */
export function createNetns(): number {
  return inNetns(OWN_NETNS, () => {
    check(calls().unshare(CLONE_NEWNET), 'unshare');
    return openNetns(OWN_NETNS);
  });
}

/** Runs `work` with the path of an empty namespace, which ends with it. */
export async function withNewNetns<Result>(
  work: (path: string) => Promise<Result>,
): Promise<Result> {
  using netns = ownFd(createNetns());
  return await work(`/proc/self/fd/${netns.fd}`);
}

/** Runs `work` with `inNetns`, or in the current namespace if `path` is `undefined`. */
export function inNetnsOrHere<Result>(path: string | undefined, work: () => Result): Result {
  return path === undefined ? work() : inNetns(path, work);
}

/**
 * Opens a bound UDP socket in a namespace, for `dgram`'s `bind({ fd })`, which takes ownership.
 *
 * @param path `undefined`: the caller's own namespace.
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID, SYS_CALL_FAILED (`EADDRINUSE`, `EADDRNOTAVAIL`).
 */
export function openUdpInNetns(path: string | undefined, address: string, port: number): number {
  return inNetnsOrHere(path, () => openUdpSocket(address, port));
}

/** Opens a TCP listener for `net`'s `listen({ fd })`; errors as for `openUdpInNetns`. */
export function openTcpListenerInNetns(path: string | undefined, address: string, port: number) {
  return inNetnsOrHere(path, () => openTcpListener(address, port));
}

/** Opens an unconnected TCP socket for the family of `address`; errors as for `openUdpInNetns`. */
export function openTcpClientInNetns(path: string | undefined, address: string): number {
  return inNetnsOrHere(path, () => openTcpSocket(address));
}

/** Names of all links in a namespace. */
export function linkNames(path: string | undefined): readonly string[] {
  const text = inNetnsOrHere(path, () => readFileSync('/proc/thread-self/net/dev', 'utf8'));
  return Array.from(text.matchAll(/^ *([^\s:|]+):/gm), (match) => match[1] ?? '');
}

/** Highest number tried. */
const LINKS_MAX = 4096;

/** The first free name of the form `eth0`, `eth1`, … in a namespace. */
export function freeLinkName(path: string | undefined, stem = 'eth', first = 0): string {
  const taken = new Set(linkNames(path));
  for (let i = first; i < LINKS_MAX; i++) {
    if (!taken.has(`${stem}${i}`)) return `${stem}${i}`;
  }
  throw new SysError(
    { code: 'LINK_CHANGE_FAILED', output: '' },
    `no free link name ${stem}N in the namespace`,
  );
}
