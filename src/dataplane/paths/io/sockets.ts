import { closeSync } from 'node:fs';
import {
  AF,
  attachFilter,
  bindSocket,
  calls,
  chooseSource,
  configured,
  encodeSocketAddress,
  NO_SOURCE,
  openSocket,
  SOCK,
  setSocketOption,
  trySocketOption,
  type UplinkBinding,
  type VtepSource,
} from '../../io/index.ts';
import { PROTOCOL_UDP } from '../../wire/ipv4.ts';
import { DROP } from '../../wire/socket-filters.ts';
import { UDP_CHECKSUM_OFFSET, UDP_HEADER_BYTES } from '../../wire/udp.ts';
import type { UdpEndpoint } from '../wire/messages.ts';

const IPV4 = { index: 0, domain: AF.INET as number, any: '0.0.0.0' };
const IPV6 = { index: 1, domain: AF.INET6, any: '::' };
/** Sets DF, never fragments, and ignores the path MTU that the kernel has learned: ip(7). */
const PMTUDISC_PROBE = 3;
const SEND_BUFFER_BYTES = 4 << 20;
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
  readonly #fds = new Map<number | string, number>();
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

  /**
   * @param via Applies to datagrams from the data port. Call `close` when the host's links have changed.
   * @returns Whether the kernel took the datagram.
   */
  send(
    envelope: Buffer,
    { address, port }: UdpEndpoint,
    isFromDataPort: boolean,
    via?: UplinkBinding,
  ): boolean {
    const fd = this.#socket(
      familyOf(address),
      isFromDataPort ? SOCK.RAW : SOCK.DGRAM,
      isFromDataPort ? via?.localAddress : chooseSource(this.#source, address),
      isFromDataPort ? via?.device : undefined,
    );
    const udpBytes = UDP_HEADER_BYTES + envelope.length;
    if (fd === -1 || udpBytes > UDP_BYTES_MAX) return false;
    if (this.#addresses.size >= ADDRESSES_MAX) this.#addresses.clear();
    const to = this.#addresses.getOrInsertComputed(address, () => encodeSocketAddress(address, 0));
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
  #socket(
    family: SocketFamily,
    type: number,
    source: string | undefined,
    device: string | undefined,
  ): number {
    const key =
      device !== undefined
        ? `${device} ${source}`
        : family.domain * 8 + type * 2 + Number(source !== undefined);
    const known = this.#fds.get(key);
    if (known !== undefined) return known;
    const fd = openEnvelopeSocket(family, type, source, device);
    if (fd !== -1) this.#fds.set(key, fd);
    return fd;
  }
}

/** Opens a socket that only sends, bound to the given address and interface. @returns -1 on failure. */
export function openEnvelopeSocket(
  family: SocketFamily,
  type: number,
  source?: string,
  device?: string,
): number {
  try {
    return configured(openSocket(family.domain, type, PROTOCOL_UDP), (fd) => {
      if (device !== undefined) setSocketOption(fd, 'SO_BINDTODEVICE', Buffer.from(device));
      if (source !== undefined) bindSocket(fd, source, 0);
      setSendOptions(fd, family);
      if (family === IPV6 && type === SOCK.RAW)
        trySocketOption(fd, 'IPV6_CHECKSUM', UDP_CHECKSUM_OFFSET);
      // A raw socket would queue a copy of every UDP datagram of the host.
      attachFilter(fd, [DROP]);
    });
  } catch {
    return -1;
  }
}

export function setSendOptions(fd: number, family: SocketFamily): void {
  trySocketOption(fd, family === IPV6 ? 'IPV6_MTU_DISCOVER' : 'IP_MTU_DISCOVER', PMTUDISC_PROBE);
  trySocketOption(fd, 'SO_SNDBUFFORCE', SEND_BUFFER_BYTES);
  // A socket that the portable driver has opened sends no checksums, which segmentation offload needs.
  trySocketOption(fd, 'SO_NO_CHECK', 0);
}
