import { closeSync, writeSync } from 'node:fs';
import { isIPv4, isIPv6 } from 'node:net';
import { constants } from 'node:os';
import ipaddr from 'ipaddr.js';
import koffi from 'koffi';
import { assert } from '../../base/assert.js';
import { AgentError, errorCode } from '../../base/error.js';

export type SysErrorDetail =
  /** `errno` is the name (`EBUSY`), or the number if it has none. */
  | { readonly code: 'SYS_CALL_FAILED'; readonly call: string; readonly errno: string }
  | { readonly code: 'NETNS_NOT_FOUND'; readonly path: string }
  /** The path exists but is not a network namespace. */
  | { readonly code: 'NETNS_INVALID'; readonly path: string }
  /** A change of links, routes or firewall rules failed; `output` is the tool's error output. */
  | { readonly code: 'LINK_CHANGE_FAILED'; readonly output: string };

export class SysError extends AgentError<SysErrorDetail> {}

const ERRNO_NAMES = new Map(
  Object.entries(constants.errno).map(([name, number]) => [number, name] as const),
);

/**
 * libc functions through the FFI. `koffi.load(null)` searches the process itself, whose libc (glibc or
 * musl) is loaded. `ioctl` is variadic; on all Linux ABIs supported by Node variadic integers and
 * pointers are passed like named parameters.
 */
function loadCalls() {
  const libc = koffi.load(null);
  return {
    open: libc.func('open', 'int', ['str', 'int']),
    setns: libc.func('setns', 'int', ['int', 'int']),
    ioctlPointer: libc.func('ioctl', 'int', ['int', 'ulong', 'void *']),
    ioctlValue: libc.func('ioctl', 'int', ['int', 'ulong', 'long']),
    socket: libc.func('socket', 'int', ['int', 'int', 'int']),
    setsockopt: libc.func('setsockopt', 'int', ['int', 'int', 'int', 'void *', 'uint']),
    bind: libc.func('bind', 'int', ['int', 'void *', 'uint']),
    getsockname: libc.func('getsockname', 'int', ['int', 'void *', 'void *']),
    getpeername: libc.func('getpeername', 'int', ['int', 'void *', 'void *']),
    getsockopt: libc.func('getsockopt', 'int', ['int', 'int', 'int', 'void *', 'void *']),
    connect: libc.func('connect', 'int', ['int', 'void *', 'uint']),
    send: libc.func('send', 'long', ['int', 'void *', 'size_t', 'int']),
    sendto: libc.func('sendto', 'long', ['int', 'void *', 'size_t', 'int', 'void *', 'uint']),
    recv: libc.func('recv', 'long', ['int', 'void *', 'size_t', 'int']),
    read: libc.func('read', 'long', ['int', 'void *', 'size_t']),
    getpagesize: libc.func('getpagesize', 'int', []),
    mmap: libc.func('mmap', 'intptr_t', ['void *', 'size_t', 'int', 'int', 'int', 'long']),
    munmap: libc.func('munmap', 'int', ['intptr_t', 'size_t']),
    recvfrom: libc.func('recvfrom', 'long', ['int', 'void *', 'size_t', 'int', 'void *', 'void *']),
    syscall: libc.func('syscall', 'long', ['long', 'long', 'void *', 'long']),
    listen: libc.func('listen', 'int', ['int', 'int']),
    fcntl: libc.func('fcntl', 'int', ['int', 'int', 'long']),
    flock: libc.func('flock', 'int', ['int', 'int']),
    memfdCreate: libc.func('memfd_create', 'int', ['str', 'uint']),
  };
}

type Calls = ReturnType<typeof loadCalls>;

let loaded: Calls | undefined;

/** Loaded on first use, because most commands need none. */
export function calls(): Calls {
  loaded ??= loadCalls();
  return loaded;
}

/** Throws if `result` is -1. Must be called directly after the system call, because it reads `errno`. */
export function check(result: number, call: string): number {
  if (result !== -1) return result;
  throw errnoError(koffi.errno(), call);
}

/** @param explanation The kernel's own text, if it gave one. */
export function errnoError(number: number, call: string, explanation = ''): SysError {
  const errno = ERRNO_NAMES.get(number) ?? String(number);
  const message = `${call}: ${errno}${explanation === '' ? '' : ` (${explanation})`}`;
  return new SysError({ code: 'SYS_CALL_FAILED', call, errno }, message);
}

/** Returns whether `error` is a failed system call with this `errno` name. */
export function isErrno(error: unknown, errno: string): boolean {
  return (
    error instanceof SysError &&
    error.detail.code === 'SYS_CALL_FAILED' &&
    error.detail.errno === errno
  );
}

export const O_RDONLY = 0;
export const O_RDWR = 2;
export const O_NONBLOCK = 0o4000;
export const O_CLOEXEC = 0o2000000;

const AF_UNIX = 1;
const AF_INET = 2;
const AF_INET6 = 10;
const SOCK_STREAM = 1;
const SOCK_DGRAM = 2;
const SOCK_NONBLOCK = O_NONBLOCK;
const SOCK_CLOEXEC = O_CLOEXEC;
const SOL_SOCKET = 1;
const SO_REUSEADDR = 2;
const IPPROTO_IP = 0;
const IP_FREEBIND = 15;
const IP_TRANSPARENT = 19;
const IP_BIND_ADDRESS_NO_PORT = 24;
const IPV6_TRANSPARENT = 75;
const IPPROTO_IPV6 = 41;
const IPV6_V6ONLY = 26;

// linux/sockios.h and linux/if.h
const SIOCGIFFLAGS = 0x8913;
const SIOCSIFFLAGS = 0x8914;
const IFF_UP = 1;
/** Size of an interface name with its terminating NUL. */
export const IFNAMSIZ = 16;
/** Size of `struct ifreq`: the name, then a union, of which only the flags are used here. */
const IFREQ_BYTES = 40;

export function encodeIfreq(name: string, flags = 0): Buffer {
  assert(Buffer.byteLength(name) < IFNAMSIZ, 'the interface name fits ifreq');
  const ifreq = Buffer.alloc(IFREQ_BYTES);
  ifreq.write(name, 0);
  ifreq.set(new Uint8Array(Uint16Array.of(flags).buffer), IFNAMSIZ);
  return ifreq;
}

const LISTEN_BACKLOG = 64;

/** Encodes a `sockaddr_in` or `sockaddr_in6`; only the family is in host byte order. */
export function encodeSocketAddress(address: string, port: number): Buffer {
  const bytes = ipaddr.parse(address).toByteArray();
  const target = Buffer.alloc(isIPv4(address) ? 16 : 28);
  const family = isIPv4(address) ? AF_INET : AF_INET6;
  new DataView(target.buffer, target.byteOffset).setUint16(0, family, isLittleEndian);
  target.writeUInt16BE(port, 2);
  target.set(bytes, isIPv4(address) ? 4 : 8);
  return target;
}

const isLittleEndian = new Uint8Array(new Uint16Array([1]).buffer)[0] === 1;

/** An `int` to pass by pointer. */
export function int32(value: number): Int32Array {
  return Int32Array.of(value);
}

function openBoundSocket(type: number, address: string, port: number): number {
  assert(isIPv4(address) || isIPv6(address), 'the address is a literal');
  const c = calls();
  const family = isIPv4(address) ? AF_INET : AF_INET6;
  const fd = check(c.socket(family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), 'socket');
  try {
    // Allows a restarted agent to bind its port while old connections are in TIME-WAIT, and a server in
    // the namespace to bind the wildcard address beside this UDP socket, if it sets the option too.
    check(c.setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, int32(1), 4), 'setsockopt SO_REUSEADDR');
    if (family === AF_INET6) {
      check(c.setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, int32(1), 4), 'setsockopt IPV6_V6ONLY');
    }
    if (isLoopback(address)) raiseLoopbackLink(fd);
    const target = encodeSocketAddress(address, port);
    check(c.bind(fd, target, target.length), `bind ${address} port ${port}`);
    if (type === SOCK_STREAM) check(c.listen(fd, LISTEN_BACKLOG), 'listen');
  } catch (error) {
    closeSync(fd);
    throw error;
  }
  return fd;
}

export function boundPort(fd: number): number {
  const address = Buffer.alloc(28);
  check(calls().getsockname(fd, address, int32(address.length)), 'getsockname');
  return address.readUInt16BE(2);
}

function isLoopback(address: string): boolean {
  return ipaddr.parse(address).range() === 'loopback';
}

/**
 * Brings `lo` up in the socket's namespace. Until `lo` has been up there are no local routes, and the
 * kernel treats every address as broadcast: binding succeeds, but replies come from another address.
 */
function raiseLoopbackLink(fd: number): void {
  const c = calls();
  const ifreq = encodeIfreq('lo');
  check(c.ioctlPointer(fd, SIOCGIFFLAGS, ifreq), 'SIOCGIFFLAGS lo');
  const flags = new DataView(ifreq.buffer, ifreq.byteOffset + IFNAMSIZ, 2);
  const held = flags.getUint16(0, isLittleEndian);
  if ((held & IFF_UP) !== 0) return;
  flags.setUint16(0, held | IFF_UP, isLittleEndian);
  check(c.ioctlPointer(fd, SIOCSIFFLAGS, ifreq), 'SIOCSIFFLAGS lo');
}

/** Opens a bound UDP socket, for `dgram`'s `bind({ fd })`. */
export function openUdpSocket(address: string, port: number): number {
  return openBoundSocket(SOCK_DGRAM, address, port);
}

/** Opens a TCP listener, for `net`'s `listen({ fd })`. */
export function openTcpListener(address: string, port: number): number {
  return openBoundSocket(SOCK_STREAM, address, port);
}

/** Binds a socket to an address that the host need not have (IP_FREEBIND, ip(7)). */
export function openFreeSocket(protocol: 'tcp' | 'udp', address: string, port: number): number {
  const c = calls();
  const family = isIPv4(address) ? AF_INET : AF_INET6;
  const type = protocol === 'tcp' ? SOCK_STREAM : SOCK_DGRAM;
  const fd = check(c.socket(family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), 'socket');
  try {
    // For UDP the option would let another program bind the same port.
    if (protocol === 'tcp') c.setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, int32(1), 4);
    check(c.setsockopt(fd, IPPROTO_IP, IP_FREEBIND, int32(1), 4), 'setsockopt IP_FREEBIND');
    const target = encodeSocketAddress(address, port);
    check(c.bind(fd, target, target.length), `bind ${address} port ${port}`);
  } catch (error) {
    closeSync(fd);
    throw error;
  }
  return fd;
}

/** Opens an unbound TCP socket for the family of `address`, for `net.Socket`'s `fd`. */
export function openTcpSocket(address: string): number {
  const family = isIPv4(address) ? AF_INET : AF_INET6;
  return check(calls().socket(family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), 'socket');
}

/**
 * Opens a TCP socket bound to a foreign address (IP_TRANSPARENT, ip(7)), for `net.Socket`'s `fd`.
 * Replies must be routed to this host. Requires CAP_NET_ADMIN.
 *
 * @param port 0: chosen by the kernel.
 * @throws SysError SYS_CALL_FAILED: `EPERM`, `EADDRINUSE`, …
 */
export function openTcpSocketAs(address: string, port: number): number {
  const c = calls();
  const fd = openTcpSocket(address);
  const on = int32(1);
  try {
    check(c.setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, on, 4), 'setsockopt SO_REUSEADDR');
    const [level, option] = isIPv4(address)
      ? [IPPROTO_IP, IP_TRANSPARENT]
      : [IPPROTO_IPV6, IPV6_TRANSPARENT];
    check(c.setsockopt(fd, level, option, on, 4), 'setsockopt IP_TRANSPARENT');
    // The kernel chooses the port on connect, so that one port can serve several destinations.
    if (port === 0)
      check(
        c.setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, on, 4),
        'setsockopt IP_BIND_ADDRESS_NO_PORT',
      );
    const source = encodeSocketAddress(address, port);
    check(c.bind(fd, source, source.length), `bind ${address} port ${port}`);
  } catch (error) {
    closeSync(fd);
    throw error;
  }
  return fd;
}

/** Node has no unix datagram sockets. @param path Abstract if it begins with NUL. @throws SysError SYS_CALL_FAILED */
export function sendUnixDatagram(path: string, data: Uint8Array): void {
  const c = calls();
  const fd = check(c.socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), 'socket');
  try {
    const target = Buffer.concat([
      new Uint8Array(Uint16Array.of(AF_UNIX).buffer),
      Buffer.from(path),
    ]);
    check(c.connect(fd, target, target.length), 'connect');
    check(c.send(fd, data, data.length, 0), 'send');
  } finally {
    closeSync(fd);
  }
}

/** Wakes the thread that polls the eventfd. EAGAIN means that the counter is full, so it is awake. */
export function signalEventfd(fd: number): void {
  try {
    writeSync(fd, new Uint8Array(BigUint64Array.of(1n).buffer));
  } catch (error) {
    if (errorCode(error) !== 'EAGAIN') throw error;
  }
}
