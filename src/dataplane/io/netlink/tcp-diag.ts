/** Reads the state of TCP sockets, sock_diag(7). The offsets are those of linux/inet_diag.h and linux/tcp.h. */
import { AF } from '../sockets.js';
import { decodeAddress } from './addresses.js';
import { decodeAttributes, NLM_F_DUMP, u8, u32 } from './message.js';
import { Netlink } from './socket.js';

const NETLINK_SOCK_DIAG = 4;
const SOCK_DIAG_BY_FAMILY = 20;
const IPPROTO_TCP = 6;
const TCP_ESTABLISHED = 1;
const INET_DIAG_INFO = 2;
const SOCKID_BYTES = 48;
const DIAG_MSG = { remoteAddress: 24, bytes: 72 };
const TCP_INFO = { lastDataSent: 44, bytesReceived: 128 };

/**
 * Returns the peer's address for each connection that has received nothing yet, and has sent nothing for `quietMs`.
 *
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID, SYS_CALL_FAILED (also in a kernel without `tcp_diag`).
 */
export function listSilentPeers(netns: string, quietMs: number): string[] {
  const netlink = new Netlink(netns, NETLINK_SOCK_DIAG);
  const list = (family: number, addressBytes: number) => {
    const header = u8(family, IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), 0);
    const parts = [header, u32(1 << TCP_ESTABLISHED), Buffer.alloc(SOCKID_BYTES)];
    return netlink
      .query({ what: 'list TCP sockets', type: SOCK_DIAG_BY_FAMILY, flags: NLM_F_DUMP, parts })
      .filter((body) => {
        const info = decodeAttributes(body, DIAG_MSG.bytes).get(INET_DIAG_INFO);
        if (info?.readBigUInt64LE(TCP_INFO.bytesReceived) !== 0n) return false;
        return info.readUInt32LE(TCP_INFO.lastDataSent) >= quietMs;
      })
      .map((body) =>
        decodeAddress(body.subarray(DIAG_MSG.remoteAddress).subarray(0, addressBytes)),
      );
  };
  try {
    return [...list(AF.INET, 4), ...list(AF.INET6, 16)];
  } finally {
    netlink.close();
  }
}
