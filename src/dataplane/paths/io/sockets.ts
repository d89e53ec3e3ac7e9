import { closeSync } from 'node:fs';
import koffi from 'koffi';
import { entryOf } from '../../../base/collections.js';
import {
  calls,
  chooseSource,
  encodeSocketAddress,
  int32,
  NO_SOURCE,
  type VtepSource,
} from '../../io/index.js';
import { PROTOCOL_UDP } from '../../wire/ipv4.js';
import { UDP_CHECKSUM_OFFSET, UDP_HEADER_BYTES } from '../../wire/udp.js';
import type { UdpEndpoint } from '../wire/messages.js';

export const SOCK_DGRAM = 2;
export const SOCK_RAW = 3;
const SOCK_NONBLOCK_CLOEXEC = 0o4000 | 0o2000000;
const SOL_SOCKET = 1;
const SO_NO_CHECK = 11;
const SO_ATTACH_FILTER = 26;
const SO_SNDBUFFORCE = 32;
const IPV4 = { index: 0, domain: 2, level: 0, mtuDiscover: 10, any: '0.0.0.0' };
const IPV6 = { index: 1, domain: 10, level: 41, mtuDiscover: 23, any: '::' };
const IPV6_CHECKSUM = 7;
/** Sets DF, never fragments, and ignores the path MTU that the kernel has learned: ip(7). */
const PMTUDISC_PROBE = 3;
const SEND_BUFFER_BYTES = 4 << 20;
const BPF_RET_K = 6;
const ADDRESSES_MAX = 4096;
const UDP_BYTES_MAX = 0xffff;

export type SocketFamily = typeof IPV4;

export const familyOf = (address: string): SocketFamily => (address.includes(':') ? IPV6 : IPV4);

/**
 * Sends the envelopes that TypeScript builds; the packet driver receives them. Those from the data port need a raw socket, because on the kernel
 * path the vxlan device holds that port. Each socket is opened on first use.
 *
 * The others are probes of VXLAN, and have its source address. Envelopes from the data port keep that of the route, and
 * so pass networks that would drop the advertised one.
 */
export class EnvelopeSockets {
  readonly #dataPort: number;
  readonly #fds = new Map<number, number>();
  readonly #addresses = new Map<string, Buffer>();
  readonly #datagram = Buffer.alloc(UDP_BYTES_MAX);

  #source = NO_SOURCE;

  constructor(dataPort: number) {
    this.#dataPort = dataPort;
  }

  setSource(source: VtepSource): void {
    this.#source = source;
    this.close();
  }

  /** @returns Whether the kernel took the datagram. */
  send(envelope: Buffer, { address, port }: UdpEndpoint, isFromDataPort: boolean): boolean {
    const fd = this.#socket(
      familyOf(address),
      isFromDataPort ? SOCK_RAW : SOCK_DGRAM,
      isFromDataPort ? undefined : chooseSource(this.#source, address),
    );
    const udpBytes = UDP_HEADER_BYTES + envelope.length;
    if (fd === -1 || udpBytes > UDP_BYTES_MAX) return false;
    if (this.#addresses.size >= ADDRESSES_MAX) this.#addresses.clear();
    const to = entryOf(this.#addresses, address, () => encodeSocketAddress(address, 0));
    to.writeUInt16BE(isFromDataPort ? 0 : port, 2);
    if (!isFromDataPort)
      return calls().sendto(fd, envelope, envelope.length, 0, to, to.length) >= 0;
    // Over IPv4 the checksum stays 0: the envelope is authenticated.
    const datagram = this.#datagram;
    datagram.writeUInt16BE(this.#dataPort, 0);
    datagram.writeUInt16BE(port, 2);
    datagram.writeUInt16BE(udpBytes, 4);
    datagram.set(envelope, UDP_HEADER_BYTES);
    return calls().sendto(fd, datagram, udpBytes, 0, to, to.length) >= 0;
  }

  close(): void {
    for (const fd of this.#fds.values()) closeSync(fd);
    this.#fds.clear();
  }

  /** Returns -1 if the host lacks the address, its family or CAP_NET_RAW. Routes that need none of them still work. */
  #socket(family: SocketFamily, type: number, source: string | undefined): number {
    const key = family.domain * 8 + type * 2 + Number(source !== undefined);
    const known = this.#fds.get(key);
    if (known !== undefined) return known;
    const fd = openEnvelopeSocket(family, type, source);
    if (fd !== -1) this.#fds.set(key, fd);
    return fd;
  }
}

/** Opens a socket that only sends. @param source It is bound to this address. @returns -1 on failure. */
export function openEnvelopeSocket(family: SocketFamily, type: number, source?: string): number {
  const c = calls();
  const fd: number = c.socket(family.domain, type | SOCK_NONBLOCK_CLOEXEC, PROTOCOL_UDP);
  if (fd === -1) return fd;
  const local = source === undefined ? undefined : encodeSocketAddress(source, 0);
  if (local !== undefined && c.bind(fd, local, local.length) !== 0) {
    closeSync(fd);
    return -1;
  }
  setSendOptions(fd, family);
  if (family === IPV6 && type === SOCK_RAW)
    c.setsockopt(fd, family.level, IPV6_CHECKSUM, int32(UDP_CHECKSUM_OFFSET), 4);
  dropInput(fd);
  return fd;
}

export function setSendOptions(fd: number, family: SocketFamily): void {
  const c = calls();
  c.setsockopt(fd, family.level, family.mtuDiscover, int32(PMTUDISC_PROBE), 4);
  c.setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, int32(SEND_BUFFER_BYTES), 4);
  // A socket that the portable driver has opened sends no checksums, which segmentation offload needs.
  c.setsockopt(fd, SOL_SOCKET, SO_NO_CHECK, int32(0), 4);
}

/** A raw socket would queue a copy of every UDP datagram of the host. */
function dropInput(fd: number): void {
  const instruction = koffi.alloc('uint64_t', 1);
  koffi.encode(instruction, 'uint64_t', BPF_RET_K);
  // `struct sock_fprog` on x64 and arm64.
  const program = BigUint64Array.of(1n, koffi.address(instruction));
  calls().setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, program, program.byteLength);
  koffi.free(instruction);
}
