import { constants } from 'node:os';
import { readErrno } from '../../base/io/ffi.ts';
import { portHolder } from '../../base/io/port-holder.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import { AF, bindSocket, openSocket, SOCK, setSocketOption, trySocketOption } from './sockets.ts';
import { calls, configured, isErrno } from './sys.ts';

/**
 * IP_PMTUDISC_OMIT, the same value for IPv6: leave DF clear, ignore path MTU messages, which can be forged, and fragment
 * what exceeds the link's MTU. A network that was switched to encryption keeps its plain MTU, and relies on that (ADR 46).
 */
const PMTUDISC_OMIT = 5;

const { EAGAIN, EINTR } = constants.errno;

// Results of `readFrame` and `writeFrame` other than a number of bytes.
const WOULD_BLOCK = -1;
/** The device was removed. */
export const FAILED = -2;

/** Reads one frame. @returns Bytes, `WOULD_BLOCK` or `FAILED`. */
export function readFrame(fd: number, target: Buffer): number {
  const count = Number(calls().read(fd, target, target.length));
  return count >= 0 ? count : failure();
}

/** Writes one frame. @returns Bytes, `WOULD_BLOCK` or `FAILED`. */
export function writeFrame(fd: number, frame: Buffer): number {
  const count = Number(calls().write(fd, frame, frame.length));
  return count >= 0 ? count : failure();
}

function failure(): number {
  const errno = readErrno();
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
  try {
    return configured(openSocket(family === 'ipv4' ? AF.INET : AF.INET6, SOCK.DGRAM), (fd) => {
      setOptions(fd, family, receiveBufferBytes);
      if (family === 'ipv6') setSocketOption(fd, 'IPV6_V6ONLY');
      bindSocket(fd, address, port);
    });
  } catch (error) {
    if (isErrno(error, 'EADDRINUSE')) throw portTaken(port, error);
    // With IPv6 disabled by sysctl, sockets can be opened but not bound to `::`.
    if (isErrno(error, 'EAFNOSUPPORT', 'EADDRNOTAVAIL')) return undefined;
    throw error;
  }
}

/** Gives a bound socket the options of `openVxlanSocket`. It may come from the native driver, which reads joined datagrams. */
export function adoptVxlanSocket(
  fd: number,
  family: 'ipv4' | 'ipv6',
  receiveBufferBytes: number,
): void {
  setOptions(fd, family, receiveBufferBytes);
  trySocketOption(fd, 'UDP_GRO', 0);
}

function setOptions(fd: number, family: 'ipv4' | 'ipv6', receiveBufferBytes: number): void {
  // SO_RCVBUFFORCE requires CAP_NET_ADMIN; SO_RCVBUF is limited by net.core.rmem_max.
  if (trySocketOption(fd, 'SO_RCVBUFFORCE', receiveBufferBytes) !== 0)
    setSocketOption(fd, 'SO_RCVBUF', receiveBufferBytes);
  const isIpv4 = family === 'ipv4';
  setSocketOption(fd, isIpv4 ? 'IP_MTU_DISCOVER' : 'IPV6_MTU_DISCOVER', PMTUDISC_OMIT);
  setSocketOption(fd, isIpv4 ? 'SO_NO_CHECK' : 'UDP_NO_CHECK6_RX');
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
