import { closeSync } from 'node:fs';
import { constants } from 'node:os';
import koffi from 'koffi';
import { portHolder } from '../../base/io/port-holder.js';
import { SwarmError } from '../../model/swarm-error.js';
import { calls, check, encodeSocketAddress, int32, isErrno } from './sys.js';

const AF_INET = 2;
const AF_INET6 = 10;
const SOCK_DGRAM_NONBLOCK_CLOEXEC = 2 | 0o4000 | 0o2000000;

const SOL_SOCKET = 1;
const SO_RCVBUF = 8;
const SO_NO_CHECK = 11;
const SO_RCVBUFFORCE = 33;
const SO_MEMINFO = 55;
const IPPROTO_IP = 0;
const IP_MTU_DISCOVER = 10;
const IPPROTO_IPV6 = 41;
const IPV6_MTU_DISCOVER = 23;
const IPV6_V6ONLY = 26;
const IPPROTO_UDP = 17;
const UDP_NO_CHECK6_RX = 102;
const UDP_GRO = 104;
/**
 * IP_PMTUDISC_INTERFACE, the same value for IPv6: never fragment locally (a VTEP must not, RFC 7348
 * §4.3), leave DF clear, and ignore path MTU messages, which can be forged.
 */
const PMTUDISC_INTERFACE = 4;

/** `SO_MEMINFO` returns nine 32-bit words; the last one counts drops. */
const MEMINFO_WORDS = 9;
const MEMINFO_DROPS = 8;

const EAGAIN = constants.errno.EAGAIN;
const EINTR = constants.errno.EINTR;

function loadFileCalls() {
  const libc = koffi.load(null);
  return {
    read: libc.func('read', 'int64_t', ['int', 'void *', 'size_t']),
    write: libc.func('write', 'int64_t', ['int', 'void *', 'size_t']),
    getsockopt: libc.func('getsockopt', 'int', ['int', 'int', 'int', 'void *', 'void *']),
  };
}

let loaded: ReturnType<typeof loadFileCalls> | undefined;

// Results of `readFrame` and `writeFrame` other than a number of bytes.
export const WOULD_BLOCK = -1;
/** The device was removed. */
export const FAILED = -2;

/** Reads one frame. @returns Bytes, `WOULD_BLOCK` or `FAILED`. */
export function readFrame(fd: number, target: Buffer): number {
  loaded ??= loadFileCalls();
  const count = Number(loaded.read(fd, target, target.length));
  return count >= 0 ? count : failure();
}

/** Writes one frame. @returns Bytes, `WOULD_BLOCK` or `FAILED`. */
export function writeFrame(fd: number, frame: Buffer): number {
  loaded ??= loadFileCalls();
  const count = Number(loaded.write(fd, frame, frame.length));
  return count >= 0 ? count : failure();
}

function failure(): number {
  const errno = koffi.errno();
  return errno === EAGAIN || errno === EINTR ? WOULD_BLOCK : FAILED;
}

/**
 * Opens a UDP socket for VXLAN: no outer checksum on IPv4 (RFC 7348 §4.1), zero checksums accepted on
 * IPv6 (RFC 6935), no fragmentation.
 *
 * @param port 0: chosen by the kernel.
 * @param address Default: all of the family.
 * @returns The descriptor; `undefined` if the address or its family is not available.
 * @throws SwarmError SWARM_PORT_TAKEN; SysError for anything else.
 */
export function openVxlanSocket(
  family: 'ipv4' | 'ipv6',
  port: number,
  receiveBufferBytes: number,
  address = family === 'ipv4' ? '0.0.0.0' : '::',
): number | undefined {
  const c = calls();
  let fd: number;
  try {
    const domain = family === 'ipv4' ? AF_INET : AF_INET6;
    fd = check(c.socket(domain, SOCK_DGRAM_NONBLOCK_CLOEXEC, 0), 'socket');
  } catch (error) {
    if (isErrno(error, 'EAFNOSUPPORT')) return undefined;
    throw error;
  }
  try {
    setOptions(fd, family, receiveBufferBytes);
    if (family === 'ipv6')
      check(c.setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, int32(1), 4), 'setsockopt IPV6_V6ONLY');
    const local = encodeSocketAddress(address, port);
    check(c.bind(fd, local, local.length), `bind port ${port}`);
  } catch (error) {
    closeSync(fd);
    if (isErrno(error, 'EADDRINUSE')) throw portTaken(port, error);
    // With IPv6 disabled by sysctl, sockets can be opened but not bound to `::`.
    if (isErrno(error, 'EADDRNOTAVAIL')) return undefined;
    throw error;
  }
  return fd;
}

/** Gives a bound socket the options of `openVxlanSocket`. It may come from the native driver, which reads joined datagrams. */
export function adoptVxlanSocket(
  fd: number,
  family: 'ipv4' | 'ipv6',
  receiveBufferBytes: number,
): void {
  setOptions(fd, family, receiveBufferBytes);
  calls().setsockopt(fd, IPPROTO_UDP, UDP_GRO, int32(0), 4);
}

function setOptions(fd: number, family: 'ipv4' | 'ipv6', receiveBufferBytes: number): void {
  const set = (level: number, option: number, value: number) =>
    calls().setsockopt(fd, level, option, int32(value), 4);
  // SO_RCVBUFFORCE requires CAP_NET_ADMIN; SO_RCVBUF is limited by net.core.rmem_max.
  if (set(SOL_SOCKET, SO_RCVBUFFORCE, receiveBufferBytes) !== 0)
    check(set(SOL_SOCKET, SO_RCVBUF, receiveBufferBytes), 'setsockopt SO_RCVBUF');
  if (family === 'ipv4') {
    check(set(SOL_SOCKET, SO_NO_CHECK, 1), 'setsockopt SO_NO_CHECK');
    check(set(IPPROTO_IP, IP_MTU_DISCOVER, PMTUDISC_INTERFACE), 'setsockopt IP_MTU_DISCOVER');
    return;
  }
  check(set(IPPROTO_IPV6, IPV6_MTU_DISCOVER, PMTUDISC_INTERFACE), 'setsockopt IPV6_MTU_DISCOVER');
  check(set(IPPROTO_UDP, UDP_NO_CHECK6_RX, 1), 'setsockopt UDP_NO_CHECK6_RX');
}

/** Error for a VXLAN port that another process uses. */
export function portTaken(port: number, cause: unknown): SwarmError {
  const by = portHolder('udp', port);
  return new SwarmError(
    { code: 'SWARM_PORT_TAKEN', port, protocol: 'udp', by },
    `UDP port ${port} is used by ${by}: stop that process, or configure another data path port`,
    { cause },
  );
}

/** Datagrams dropped because the socket's receive buffer was full; 0 if the kernel does not report it. */
export function socketDrops(fd: number): number {
  loaded ??= loadFileCalls();
  const info = new Uint32Array(MEMINFO_WORDS);
  const length = Uint32Array.of(info.byteLength);
  const result = loaded.getsockopt(fd, SOL_SOCKET, SO_MEMINFO, info, length);
  return result === 0 ? (info[MEMINFO_DROPS] ?? 0) : 0;
}
