import { closeSync, fchownSync } from 'node:fs';
import { inNetns } from './netns.js';
import { attachFilter } from './raw-socket.js';
import { calls, check, encodeSocketAddress, int32, isErrno, openTcpSocket } from './sys.js';

const SOL_SOCKET = 1;
const SO_REUSEADDR = 2;
const SO_REUSEPORT = 15;
const SO_ATTACH_REUSEPORT_CBPF = 51;
const BPF_RET_K = 0x06;

/**
 * Gives all new connections to a port to the second of its wildcard listeners, whenever it has two (SO_REUSEPORT in
 * socket(7)). When the first closes, the second takes its place. The setting lasts as long as the port has a listener.
 *
 * @param uid The listeners belong to this user, as all of one group must.
 * @throws SysError
 */
export function preferNewerListener(netns: string, port: number, uid: number): void {
  const c = calls();
  const { fd, address } = inNetns(netns, openWildcard);
  try {
    fchownSync(fd, uid, -1);
    for (const option of [SO_REUSEADDR, SO_REUSEPORT])
      check(c.setsockopt(fd, SOL_SOCKET, option, int32(1), 4), 'setsockopt');
    const target = encodeSocketAddress(address, port);
    check(c.bind(fd, target, target.length), `bind port ${port}`);
    // Only a listener can set the group's program, so this socket is one for a moment.
    check(c.listen(fd, 64), 'listen');
    attachFilter(fd, [[BPF_RET_K, 0, 0, 1]], SO_ATTACH_REUSEPORT_CBPF);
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
