/** Finds this process's sockets by their properties, whichever driver has opened them. */
import { closeSync, fstatSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { setTimeout as delay, setImmediate } from 'node:timers/promises';
import ipaddr from 'ipaddr.js';
import { withoutZone } from '../../base/ip-address.ts';
import { PROTOCOL_TCP, PROTOCOL_UDP } from '../wire/ipv4.ts';
import { AF, readSocketOption, trySocketOption } from './sockets.ts';
import { calls, int32 } from './sys.ts';

/** Opens the network namespace of a socket; linux/sockios.h. */
const SIOCGSKNS = 0x894c;
const SOCKADDR_IN6_BYTES = 28;
const DESCRIPTORS_PER_TURN = 128;

type Protocol = 'tcp' | 'udp';

/** -1 if `fd` is no socket. */
const optionOf = (fd: number, name: Parameters<typeof readSocketOption>[1]) =>
  readSocketOption(fd, name, int32(-1))[0] as number;

/** Each proxied connection has two descriptors, so the search yields to the event loop, which serves UDP ports and DNS. */
async function findDescriptors(matches: (fd: number) => boolean): Promise<number[]> {
  const all = (await readdir('/proc/self/fd')).map(Number);
  const found: number[] = [];
  for (let first = 0; first < all.length; first += DESCRIPTORS_PER_TURN) {
    if (first > 0) await setImmediate();
    found.push(...all.slice(first, first + DESCRIPTORS_PER_TURN).filter(matches));
  }
  // A descriptor may have been closed or reused meanwhile.
  return found.filter(matches);
}

/** Returns the descriptors of this process's TCP listeners and unconnected UDP sockets. */
export function listeningSockets(): Promise<number[]> {
  const peer = Buffer.alloc(SOCKADDR_IN6_BYTES);
  return findDescriptors((fd) => {
    const protocol = optionOf(fd, 'SO_PROTOCOL');
    if (protocol === PROTOCOL_TCP) return optionOf(fd, 'SO_ACCEPTCONN') === 1;
    return protocol === PROTOCOL_UDP && calls().getpeername(fd, peer, int32(peer.length)) !== 0;
  });
}

/** Has each idle TCP connection from a foreign address send a keep-alive probe. Calls must not overlap. */
export async function probeTransparentSockets(): Promise<void> {
  const transparent = await findDescriptors((fd) => optionOf(fd, 'IP_TRANSPARENT') === 1);
  const sockets = transparent.map((fd) => [fd, optionOf(fd, 'TCP_KEEPIDLE')] as const);
  for (const [fd] of sockets) trySocketOption(fd, 'TCP_KEEPIDLE', 1);
  await delay(1500);
  // The descriptor may be another socket's by now.
  for (const [fd, seconds] of sockets)
    if (optionOf(fd, 'TCP_KEEPIDLE') === 1) trySocketOption(fd, 'TCP_KEEPIDLE', seconds);
}

/** IPv4 and mapped addresses are the same, and so are the wildcards of both families. */
function keyOf(netnsId: string, protocol: Protocol, address: string, port: number): string {
  const ip = ipaddr.process(withoutZone(address));
  return `${netnsId} ${protocol} ${ip.range() === 'unspecified' ? '*' : ip} ${port}`;
}

function describe(fd: number): string | undefined {
  const family = optionOf(fd, 'SO_DOMAIN');
  if (family !== AF.INET && family !== AF.INET6) return undefined;
  const netns = calls().ioctlValue(fd, SIOCGSKNS, 0);
  if (netns === -1) return undefined;
  const { dev, ino } = fstatSync(netns, { bigint: true });
  closeSync(netns);
  const own = Buffer.alloc(SOCKADDR_IN6_BYTES);
  calls().getsockname(fd, own, int32(own.length));
  const bytes = family === AF.INET ? own.subarray(4, 8) : own.subarray(8, 24);
  const protocol = optionOf(fd, 'SO_PROTOCOL') === PROTOCOL_TCP ? 'tcp' : 'udp';
  const address = ipaddr.fromByteArray([...bytes]).toString();
  return keyOf(`${dev}:${ino}`, protocol, address, own.readUInt16BE(2));
}

/** Owns inherited sockets until they are taken. */
export class InheritedSockets {
  readonly #fds = new Map<string, number>();
  /** Descriptors that are no sockets. They keep the programs attached that steer clients to the sockets. */
  readonly #others: number[] = [];

  constructor(fds: readonly number[]) {
    for (const fd of fds) {
      const key = describe(fd);
      if (optionOf(fd, 'SO_DOMAIN') === -1) this.#others.push(fd);
      else if (key === undefined || this.#fds.has(key)) closeSync(fd);
      else this.#fds.set(key, fd);
    }
  }

  has(...socket: Parameters<typeof keyOf>): boolean {
    return this.#fds.has(keyOf(...socket));
  }

  /** @param netnsId A result of `netnsIdentity`. */
  take(
    netnsId: string,
    protocol: Protocol,
    address: string,
    port: number,
  ): { readonly fd: number; readonly isIpv6: boolean } | undefined {
    const key = keyOf(netnsId, protocol, address, port);
    const fd = this.#fds.get(key);
    this.#fds.delete(key);
    return fd === undefined ? undefined : { fd, isIpv6: optionOf(fd, 'SO_DOMAIN') === AF.INET6 };
  }

  /** Closes those that were not taken. */
  close(): void {
    for (const fd of [...this.#fds.values(), ...this.#others.splice(0)]) closeSync(fd);
    this.#fds.clear();
  }
}
