import { readFileSync } from 'node:fs';
import { errorCode } from '../../base/error.js';
import { canonicalAddress } from '../../base/ip-address.js';
import { inNetnsOrHere } from './netns.js';

const STATE = { established: '01', listening: '0A' };
const SOCKET_LINE =
  /^ *\d+: ([0-9A-F]{8,32}):([0-9A-F]{4}) ([0-9A-F]{8,32}):[0-9A-F]{4} ([0-9A-F]{2}) /gm;

/** These established connections have the same addresses and the same local port. */
export interface TcpConnections {
  readonly local: string;
  readonly remote: string;
  readonly port: number;
  readonly count: number;
}

/** Lists the connections at the ports on which a namespace listens. @throws SysError NETNS_NOT_FOUND, NETNS_INVALID. */
export function listTcpConnections(netns: string | undefined): TcpConnections[] {
  const read = (name: string) => {
    try {
      return readFileSync(`/proc/thread-self/net/${name}`, 'latin1');
    } catch (error) {
      // A kernel without IPv6 lacks the second file.
      if (errorCode(error) === 'ENOENT') return '';
      throw error;
    }
  };
  return parseTcpConnections(inNetnsOrHere(netns, () => read('tcp') + read('tcp6')));
}

/** @param table The contents of `/proc/net/tcp` and `tcp6`, proc(5). */
export function parseTcpConnections(table: string): TcpConnections[] {
  const sockets = [...table.matchAll(SOCKET_LINE)];
  const listening = new Set(sockets.flatMap((one) => (one[4] === STATE.listening ? one[2] : [])));
  const counts = new Map<string, number>();
  for (const [, local, port, remote, state] of sockets) {
    const key = `${local} ${remote} ${port}`;
    if (state === STATE.established && listening.has(port))
      counts.set(key, (counts.get(key) ?? 0) + 1);
  }
  return Array.from(counts, ([key, count]) => {
    const [local = '', remote = '', port = ''] = key.split(' ');
    return {
      local: decodeAddress(local),
      remote: decodeAddress(remote),
      port: Number.parseInt(port, 16),
      count,
    };
  });
}

/** The kernel prints each word of an address in host byte order. */
function decodeAddress(hex: string): string {
  const bytes = Buffer.from(hex, 'hex').swap32();
  if (bytes.length === 4) return bytes.join('.');
  return canonicalAddress(bytes.toString('hex').replace(/(.{4})(?!$)/g, '$1:')) ?? '';
}
