import { closeSync, fchownSync } from 'node:fs';
import { BPF } from '../wire/socket-filters.js';
import { inNetns } from './netns.js';
import { attachFilter, bindSocket, openTcpSocket, setSocketOption } from './sockets.js';
import { calls, check, isErrno } from './sys.js';

/**
 * Gives all new connections to a port to the second of its wildcard listeners, whenever it has two (SO_REUSEPORT in
 * socket(7)). When the first closes, the second takes its place. The setting lasts as long as the port has a listener.
 *
 * @param uid The listeners belong to this user, as all of one group must.
 * @throws SysError
 */
export function preferNewerListener(netns: string, port: number, uid: number): void {
  const { fd, address } = inNetns(netns, openWildcard);
  try {
    fchownSync(fd, uid, -1);
    setSocketOption(fd, 'SO_REUSEADDR');
    setSocketOption(fd, 'SO_REUSEPORT');
    bindSocket(fd, address, port);
    // Only a listener can set the group's program, so this socket is one for a moment.
    check(calls().listen(fd, 64), 'listen');
    attachFilter(fd, [[BPF.RETURN, 0, 0, 1]], 'SO_ATTACH_REUSEPORT_CBPF');
  } finally {
    closeSync(fd);
  }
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
