import { closeSync, readFileSync, statfsSync, statSync } from 'node:fs';
import { AssertionFailed, assert } from '../../base/assert.js';
import type { AcceptedConnection } from '../core/policy.js';
import {
  calls,
  check,
  isErrno,
  O_CLOEXEC,
  O_RDONLY,
  openTcpListener,
  openTcpSocket,
  openUdpSocket,
  SysError,
} from './sys.js';

const CLONE_NEWNET = 0x4000_0000;
/** `statfs` type of namespace files, `NSFS_MAGIC` in linux/magic.h. */
const NSFS_MAGIC = 0x6e73_6673;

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
    if (isErrno(error, 'ENOENT') || isErrno(error, 'ESRCH')) throw notFound(path);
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
  // /proc/self would be the main thread.
  const home = openNetns('/proc/thread-self/ns/net');
  try {
    const target = openNetns(path);
    try {
      check(calls().setns(target, CLONE_NEWNET), 'setns');
    } catch (error) {
      if (isErrno(error, 'EINVAL')) throw invalid(path);
      throw error;
    } finally {
      closeSync(target);
    }
    try {
      const result = work();
      assert(!(result instanceof Promise), 'work in a namespace is synchronous');
      return result;
    } finally {
      returnTo(home);
    }
  } finally {
    closeSync(home);
  }
}

/** Fatal on failure: everything else on this thread would run in the wrong namespace. */
function returnTo(home: number): void {
  if (calls().setns(home, CLONE_NEWNET) !== 0) {
    throw new AssertionFailed('the thread cannot return to its own network namespace');
  }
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
export function openTcpListenerInNetns(
  path: string | undefined,
  address: string,
  port: number,
): number {
  return inNetnsOrHere(path, () => openTcpListener(address, port));
}

/** Opens an unconnected TCP socket for the family of `address`; errors as for `openUdpInNetns`. */
export function openTcpClientInNetns(path: string | undefined, address: string): number {
  return inNetnsOrHere(path, () => openTcpSocket(address));
}

/** Names of all links in a namespace. */
export function linkNames(path: string | undefined): readonly string[] {
  const text = inNetnsOrHere(path, () => readFileSync('/proc/thread-self/net/dev', 'utf8'));
  return [...text.matchAll(/^ *([^\s:|]+):/gm)].map((match) => match[1] ?? '');
}

/** `st` in /proc/net: TCP_LISTEN; for unconnected UDP sockets TCP_CLOSE. */
const LISTENING = { tcp: '0A', udp: '07' } as const;
const TIME_WAIT = '06';
/** This matches the local address and port of a socket, and its state. */
const SOCKET_LINE = /^ *\d+: ([0-9A-F]{8,32}):([0-9A-F]{4}) \S+ ([0-9A-F]{2}) /gm;

/**
 * Ports on which programs in a namespace listen, except on loopback addresses.
 *
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID.
 */
export function listeningPorts(
  path: string,
  protocol: 'tcp' | 'udp',
  withLoopback = false,
): ReadonlySet<number> {
  return listeningPortsIn(readSocketTable(path, protocol), LISTENING[protocol], withLoopback);
}

export interface ClientCounts {
  readonly open: number;
  /** These connections are in TIME_WAIT. */
  readonly closed: number;
}

/** Counts the TCP connections to the ports of `listeningPorts`, and throws its errors. */
export function countClients(path: string): ClientCounts {
  return countClientsIn(readSocketTable(path, 'tcp'));
}

/** @param table Contents of `/proc/net/tcp`. */
export function countClientsIn(table: string): ClientCounts {
  const ports = listeningPortsIn(table, LISTENING.tcp);
  const counts = { open: 0, closed: 0 };
  for (const [, address = '', port = '', st] of table.matchAll(SOCKET_LINE))
    if (st !== LISTENING.tcp && !isLoopback(address) && ports.has(Number.parseInt(port, 16)))
      counts[st === TIME_WAIT ? 'closed' : 'open'] += 1;
  return counts;
}

const CONNECTION_LINE = /^ *\d+: (\w+):(\w{4}) (\w+):(\w{4}) (?!0A|06)/gm;

/** Lists the TCP connections to the ports of `listeningPorts`, and throws its errors. */
export function listClients(path: string | undefined): AcceptedConnection[] {
  return listClientsIn(readSocketTable(path, 'tcp'));
}

/** @param table Contents of `/proc/net/tcp`. */
export function listClientsIn(table: string): AcceptedConnection[] {
  const ports = listeningPortsIn(table, LISTENING.tcp);
  return Array.from(
    table.matchAll(CONNECTION_LINE),
    ([, own = '', port = '', peer = '', from = '']) => ({
      words: [...readWords(own), ...readWords(peer)],
      port: Number.parseInt(port, 16),
      peerPort: Number.parseInt(from, 16),
    }),
  ).filter(({ port }) => ports.has(port));
}

/** The kernel prints each word in host byte order, which is little-endian on x64 and arm64. */
function readWords(address: string): number[] {
  const bytes = Buffer.from(address, 'hex');
  const words = Array.from({ length: bytes.length / 4 }, (_, i) => bytes.readInt32LE(i * 4));
  return words.length === 1 ? [0, 0, 0xffff, ...words] : words;
}

function readSocketTable(path: string | undefined, protocol: 'tcp' | 'udp'): string {
  const read = (name: string) => readFileSync(`/proc/thread-self/net/${name}`, 'latin1');
  return inNetnsOrHere(path, () => read(protocol) + read(`${protocol}6`));
}

/** @param table Contents of `/proc/net/tcp` or similar, proc(5). */
export function listeningPortsIn(
  table: string,
  state: string,
  withLoopback = false,
): ReadonlySet<number> {
  const ports = new Set<number>();
  for (const [, address = '', port = '', st] of table.matchAll(SOCKET_LINE))
    if (st === state && (!isLoopback(address) || (withLoopback && isLocalhost(address))))
      ports.add(Number.parseInt(port, 16));
  return ports;
}

/** The kernel prints each word of the address in host byte order. */
function isLoopback(address: string): boolean {
  return /^(?:[0-9A-F]{6}7F|7F[0-9A-F]{6}|0{24}(?:01000000|00000001))$/.test(address);
}

/** Only 127.0.0.1 and ::1 count: the namespace's resolver listens on another loopback address. */
const isLocalhost = (address: string) => /^(?:0100007F|0{24}01000000)$/.test(address);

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
