/** Reads the state of TCP sockets, sock_diag(7). The offsets are those of linux/inet_diag.h and linux/tcp.h. */
import { AF } from '../sockets.ts';
import { decodeAddress } from './addresses.ts';
import { decodeAttributes, NLM_F_DUMP, u8, u32 } from './message.ts';
import { Netlink } from './socket.ts';

const NETLINK_SOCK_DIAG = 4;
const SOCK_DIAG_BY_FAMILY = 20;
const IPPROTO_TCP = 6;
const TCP = { ESTABLISHED: 1, SYN_SENT: 2, FIN_WAIT1: 4, FIN_WAIT2: 5, LAST_ACK: 9, LISTEN: 10 };
const INET_DIAG_INFO = 2;
const IPV4_MAPPED = Buffer.from('00000000000000000000ffff', 'hex');
const SOCKID_BYTES = 48;
const DIAG_MSG = {
  family: 0,
  localPort: 4,
  remotePort: 6,
  localAddress: 8,
  remoteAddress: 24,
  bytes: 72,
};
const TCP_INFO = { lastDataSent: 44, bytesReceived: 128 };

/**
 * Returns the peer's address for each connection that has received nothing yet, and has sent nothing for `quietMs`.
 *
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID, SYS_CALL_FAILED (also in a kernel without `tcp_diag`).
 */
export function listSilentPeers(netns: string, quietMs: number): string[] {
  return dumpSockets(netns, [TCP.ESTABLISHED], 1 << (INET_DIAG_INFO - 1))
    .filter((body) => {
      const info = decodeAttributes(body, DIAG_MSG.bytes).get(INET_DIAG_INFO);
      if (info?.readBigUInt64LE(TCP_INFO.bytesReceived) !== 0n) return false;
      return info.readUInt32LE(TCP_INFO.lastDataSent) >= quietMs;
    })
    .map((body) => decodeAddress(addressAt(body, DIAG_MSG.remoteAddress)));
}

/** Returns the address and port of each listening socket. @throws SysError as `listSilentPeers` does. */
export function listTcpListeners(netns: string): { address: Buffer; port: number }[] {
  return dumpSockets(netns, [TCP.LISTEN]).map((body) => ({
    address: addressAt(body, DIAG_MSG.localAddress),
    port: body.readUInt16BE(DIAG_MSG.localPort),
  }));
}

/** Returns the address of each peer. `connected` includes sockets whose FIN is unacknowledged. @throws SysError as above. */
export function listTcpPeers(netns: string, state: 'connecting' | 'connected'): string[] {
  const states =
    state === 'connecting' ? [TCP.SYN_SENT] : [TCP.ESTABLISHED, TCP.FIN_WAIT1, TCP.LAST_ACK];
  return dumpSockets(netns, states).map((body) =>
    decodeAddress(wireAddressAt(body, DIAG_MSG.remoteAddress)),
  );
}

/** Returns both ends of each connection. `receiving` includes those that have closed their sending side. @throws SysError as above. */
export function listTcpSockets(
  netns: string | undefined,
  state: 'established' | 'receiving' = 'established',
): Record<'local' | 'remote', { address: Buffer; port: number }>[] {
  const states = state === 'receiving' ? [TCP.ESTABLISHED, TCP.FIN_WAIT2] : [TCP.ESTABLISHED];
  return dumpSockets(netns, states).map((body) => {
    const endAt = (address: number, port: number) => ({
      address: wireAddressAt(body, address),
      port: body.readUInt16BE(port),
    });
    return {
      local: endAt(DIAG_MSG.localAddress, DIAG_MSG.localPort),
      remote: endAt(DIAG_MSG.remoteAddress, DIAG_MSG.remotePort),
    };
  });
}

/** A dual-stack socket reports IPv4 addresses in mapped form. */
function wireAddressAt(body: Buffer, offset: number): Buffer {
  const bytes = addressAt(body, offset);
  return IPV4_MAPPED.equals(bytes.subarray(0, -4)) ? bytes.subarray(-4) : bytes;
}

/** @param extensions The mask of the attributes that each reply is to have. */
function dumpSockets(
  netns: string | undefined,
  states: readonly number[],
  extensions = 0,
): Buffer[] {
  using netlink = new Netlink(netns, NETLINK_SOCK_DIAG);
  const request = { what: 'list TCP sockets', type: SOCK_DIAG_BY_FAMILY, flags: NLM_F_DUMP };
  return [AF.INET, AF.INET6].flatMap((family) => {
    const header = u8(family, IPPROTO_TCP, extensions, 0);
    const parts = [
      header,
      u32(states.reduce((mask, state) => mask | (1 << state), 0)),
      Buffer.alloc(SOCKID_BYTES),
    ];
    return netlink.query({ ...request, parts });
  });
}

const addressAt = (body: Buffer, offset: number) =>
  body.subarray(offset, offset + (body[DIAG_MSG.family] === AF.INET ? 4 : 16));
