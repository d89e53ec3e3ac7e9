/** Reads the sockets of a namespace from `/proc/net/tcp` and its kin, proc(5). Each `table` is the text of such a file. */
import { readFileSync } from 'node:fs';
import { errorCode } from '../../base/error.ts';
import { canonicalAddress } from '../../base/ip-address.ts';
import type { AcceptedConnection } from '../core/policy.ts';
import { listTcpListeners } from './netlink/tcp-diag.ts';
import { inNetnsOrHere } from './netns.ts';
import { isErrno } from './sys.ts';

/** `st` of listening sockets: TCP_LISTEN; for unconnected UDP sockets TCP_CLOSE. */
const LISTENING = { tcp: '0A', udp: '07' } as const;
const ESTABLISHED = '01';
const TIME_WAIT = '06';
/** Matches the local address and port of a socket, those of its peer, and its state. */
const SOCKET_LINE = /^ *\d+: (\w{8,32}):(\w{4}) (\w{8,32}):(\w{4}) (\w{2}) /gm;

function parseSockets(table: string) {
  return Array.from(
    table.matchAll(SOCKET_LINE),
    ([, own = '', port = '', peer = '', from = '', state]) => ({
      own,
      port: Number.parseInt(port, 16),
      peer,
      peerPort: Number.parseInt(from, 16),
      state,
    }),
  );
}

/** @throws SysError NETNS_NOT_FOUND, NETNS_INVALID, as do all functions here that take a namespace. */
function readTable(netns: string | undefined, protocol: 'tcp' | 'udp'): string {
  const read = (name: string) => {
    try {
      return readFileSync(`/proc/thread-self/net/${name}`, 'latin1');
    } catch (error) {
      // A kernel without IPv6 lacks the second file.
      if (errorCode(error) === 'ENOENT') return '';
      throw error;
    }
  };
  return inNetnsOrHere(netns, () => read(protocol) + read(`${protocol}6`));
}

interface BoundSocket {
  readonly address: string;
  readonly port: number;
  readonly inode: number;
}

/** Matches the local address and port of a socket, and its inode. A socket that no process holds has the inode 0. */
const INODE_LINE = /^ *\d+: (\w{8,32}):(\w{4})(?: +\S+){7} +([1-9]\d*) /gm;

/** Lists the sockets that processes hold in this namespace. */
export function listBoundSockets(protocol: 'tcp' | 'udp'): BoundSocket[] {
  const lines = readTable(undefined, protocol).matchAll(INODE_LINE);
  return Array.from(lines, ([, own = '', port = '', inode]) => ({
    address: readAddress(own),
    port: Number.parseInt(port, 16),
    inode: Number(inode),
  }));
}

/** A kernel without `tcp_diag` runs modprobe for each request, so it is asked only once. */
let lacksTcpDiag = false;

/** Ports on which programs in a namespace listen, except on loopback addresses. */
export function listeningPorts(
  netns: string,
  protocol: 'tcp' | 'udp',
  withLoopback = false,
): ReadonlySet<number> {
  const listed = readListeners(netns, protocol).filter(({ own }) => isListed(own, withLoopback));
  return new Set(listed.map(({ port }) => port));
}

export function listListeners(netns: string, protocol: 'tcp' | 'udp') {
  return readListeners(netns, protocol).map(({ own, port }) => ({
    address: readAddress(own),
    port,
  }));
}

function readListeners(netns: string, protocol: 'tcp' | 'udp'): { own: string; port: number }[] {
  // For `/proc/net/tcp` the kernel also walks the host's whole table of connections, which takes milliseconds.
  if (protocol === 'tcp' && !lacksTcpDiag) {
    try {
      return listTcpListeners(netns).map(({ address, port }) => ({
        own: printWords(address),
        port,
      }));
    } catch (error) {
      lacksTcpDiag = isErrno(error, 'ENOENT', 'EPROTONOSUPPORT');
    }
  }
  return parseSockets(readTable(netns, protocol)).filter(
    ({ state }) => state === LISTENING[protocol],
  );
}

export function listeningPortsIn(
  table: string,
  wanted: string,
  withLoopback = false,
): ReadonlySet<number> {
  const ports = new Set<number>();
  for (const [, own = '', port = '', , , state] of table.matchAll(SOCKET_LINE))
    if (state === wanted && isListed(own, withLoopback)) ports.add(Number.parseInt(port, 16));
  return ports;
}

/** Returns the TCP connections to the ports of `listeningPorts`, including those in TIME_WAIT. */
function parseClients(table: string) {
  const ports = listeningPortsIn(table, LISTENING.tcp);
  return parseSockets(table).filter(
    ({ state, port }) => state !== LISTENING.tcp && ports.has(port),
  );
}

export interface ClientCounts {
  readonly open: number;
  /** These connections are in TIME_WAIT. */
  readonly closed: number;
}

export const countClients = (netns: string) => countClientsIn(readTable(netns, 'tcp'));

export function countClientsIn(table: string): ClientCounts {
  const clients = parseClients(table).filter(({ own }) => !isLoopback(own));
  const closed = clients.filter(({ state }) => state === TIME_WAIT).length;
  return { open: clients.length - closed, closed };
}

export const listClients = (netns: string | undefined) => listClientsIn(readTable(netns, 'tcp'));

export function listClientsIn(table: string): AcceptedConnection[] {
  return parseClients(table)
    .filter(({ state }) => state !== TIME_WAIT)
    .map(({ own, peer, port, peerPort }) => ({
      words: [own, peer].flatMap(readWords),
      port,
      peerPort,
    }));
}

/** These established connections have the same addresses and the same local port. */
export interface TcpConnections {
  readonly local: string;
  readonly remote: string;
  readonly port: number;
  readonly count: number;
}

/** Lists the connections at the ports on which a namespace listens. */
export const listTcpConnections = (netns: string | undefined) =>
  parseTcpConnections(readTable(netns, 'tcp'));

export function parseTcpConnections(table: string): TcpConnections[] {
  const sockets = parseSockets(table);
  const listening = new Set(
    sockets.flatMap(({ state, port }) => (state === LISTENING.tcp ? port : [])),
  );
  const counts = new Map<string, number>();
  for (const { own, peer, port, state } of sockets) {
    const key = `${own} ${peer} ${port}`;
    if (state === ESTABLISHED && listening.has(port)) counts.set(key, (counts.get(key) ?? 0) + 1);
  }
  return Array.from(counts, ([key, count]) => {
    const [own = '', peer = '', port] = key.split(' ');
    return { local: readAddress(own), remote: readAddress(peer), port: Number(port), count };
  });
}

/** Matches both ports of an established socket with a retransmission timer, and the time left in units of 10 ms. */
const RETRANSMITTING_LINE =
  /^ *\d+: \w{8,32}:(\w{4}) \w{8,32}:(\w{4}) 01 \w{8}:\w{8} 01:(\w{8}) /gm;

/** Lists this namespace's connections that have unacknowledged data, with the time until their next retransmission. */
export const listRetransmitting = () => parseRetransmitting(readTable(undefined, 'tcp'));

export function parseRetransmitting(table: string) {
  return Array.from(table.matchAll(RETRANSMITTING_LINE), ([, port = '', from = '', left = '']) => ({
    port: Number.parseInt(port, 16),
    peerPort: Number.parseInt(from, 16),
    waitMs: 10 * Number.parseInt(left, 16),
  }));
}

/** The kernel prints each word of an address in host byte order, which is little-endian on x64 and arm64. */
function readWords(hex: string): number[] {
  const bytes = Buffer.from(hex, 'hex');
  const words = Array.from({ length: bytes.length / 4 }, (_, i) => bytes.readInt32LE(i * 4));
  return words.length === 1 ? [0, 0, 0xffff, ...words] : words;
}

const printWords = (address: Buffer) => Buffer.from(address).swap32().toString('hex').toUpperCase();

function readAddress(hex: string): string {
  const bytes = Buffer.from(hex, 'hex').swap32();
  if (bytes.length === 4) return bytes.join('.');
  return canonicalAddress(bytes.toString('hex').replace(/(.{4})(?!$)/g, '$1:')) ?? '';
}

const isListed = (hex: string, withLoopback: boolean) =>
  !isLoopback(hex) || (withLoopback && isLocalhost(hex));

const isLoopback = (hex: string) =>
  /^(?:[0-9A-F]{6}7F|7F[0-9A-F]{6}|0{24}(?:01000000|00000001)|0{16}FFFF0{4}[0-9A-F]{6}7F)$/.test(
    hex,
  );

/** Only 127.0.0.1 and ::1 count: the namespace's resolver listens on another loopback address. */
const isLocalhost = (hex: string) => /^(?:(?:0{16}FFFF0{4})?0100007F|0{24}01000000)$/.test(hex);
