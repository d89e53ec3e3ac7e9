import { fchownSync } from 'node:fs';
import { ownFd } from '../../base/io/own-fd.ts';
import { LANE_MARKER, LANES_MAX } from '../wire/encrypted.ts';
import { BPF, type Instruction } from '../wire/socket-filters.ts';
import { inNetns } from './netns.ts';
import {
  AF,
  attachFilter,
  bindSocket,
  boundPort,
  openSocket,
  openTcpSocket,
  SOCK,
  setSocketOption,
} from './sockets.ts';
import { calls, check, configured, isErrno } from './sys.ts';

/** Selects the socket whose position in the group is the datagram's lane. */
const BY_LANE: readonly Instruction[] = [
  [BPF.LOAD_BYTE, 0, 0, 0],
  [BPF.XOR, 0, 0, LANE_MARKER],
  [BPF.JUMP_IF_AT_LEAST, 1, 0, LANES_MAX],
  [BPF.RETURN_A, 0, 0, 0],
  [BPF.RETURN, 0, 0, 0],
];

/** Opens the socket of the next lane, on the port of the packet thread's socket `first`. @throws SysError */
export function openLaneSocket(first: number, isIpv6: boolean): number {
  return configured(openSocket(isIpv6 ? AF.INET6 : AF.INET, SOCK.DGRAM), (fd) => {
    for (const each of [first, fd]) setSocketOption(each, 'SO_REUSEPORT');
    if (isIpv6) setSocketOption(fd, 'IPV6_V6ONLY');
    bindSocket(fd, isIpv6 ? '::' : '0.0.0.0', boundPort(first));
    attachFilter(fd, BY_LANE, 'SO_ATTACH_REUSEPORT_CBPF');
  });
}

/**
 * Gives all new connections to a port to the second of its wildcard listeners, whenever it has two (SO_REUSEPORT in
 * socket(7)). When the first closes, the second takes its place. The setting lasts as long as the port has a listener.
 *
 * @param uid The listeners belong to this user, as all of one group must.
 * @throws SysError
 */
export function preferNewerListener(netns: string, port: number, uid: number): void {
  const { fd, address } = inNetns(netns, openWildcard);
  using _socket = ownFd(fd);
  fchownSync(fd, uid, -1);
  setSocketOption(fd, 'SO_REUSEADDR');
  setSocketOption(fd, 'SO_REUSEPORT');
  bindSocket(fd, address, port);
  // Only a listener can set the group's program, so this socket is one for a moment.
  check(calls().listen(fd, 64), 'listen');
  attachFilter(fd, [[BPF.RETURN, 0, 0, 1]], 'SO_ATTACH_REUSEPORT_CBPF');
}

/** A server listens with one socket for both families, unless the kernel has no IPv6. */
function openWildcard(): { fd: number; address: string } {
  try {
    return { fd: openTcpSocket('::'), address: '::' };
  } catch (error) {
    if (!isErrno(error, 'EAFNOSUPPORT')) throw error;
    return { fd: openTcpSocket('0.0.0.0'), address: '0.0.0.0' };
  }
}
