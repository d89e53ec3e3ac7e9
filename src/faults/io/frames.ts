/** The devices and sockets through which the injector receives and sends frames. */
import { close } from 'node:fs';
import {
  AF,
  calls,
  encodeLinkLayerAddress,
  getLink,
  inNetnsOrHere,
  type Link,
  type Netlink,
  omitLinkLocal,
  openPlainTap,
  SOCK,
  setLink,
  trySocketOption,
} from '../../dataplane/io/index.ts';
import { openExemptSocket } from './sys.ts';

const TAP_QUEUE_PACKETS = 16_384;
const SEND_BUFFER_BYTES = 8 << 20;
const ETHERNET_HEADER_BYTES = 14;
const ETHERTYPE = { ipv4: 0x0800, ipv6: 0x86dd };

let tapsOpened = 0;

export const headerBytesOf = ({ framing }: Link): number =>
  framing === 'ethernet' ? ETHERNET_HEADER_BYTES : 0;

/** The device exists until its descriptor is closed. */
export interface FaultTap {
  readonly fd: number;
  readonly name: string;
  readonly index: number;
}

/** Opens a TAP with the framing of `link`. It has no offloads, so its packets are as on the wire. */
export async function openFaultTap(
  netlink: Netlink,
  netns: string | undefined,
  link: Link,
): Promise<FaultTap> {
  const { framing } = link;
  if (framing === 'other') throw new Error(`link ${link.name} is neither Ethernet nor plain IP`);
  const name = `shf${process.pid}-${(tapsOpened++ % 36 ** 4).toString(36)}`;
  const fd = inNetnsOrHere(netns, () => openPlainTap(name, framing));
  try {
    await omitLinkLocal(netlink, name);
    await setLink(netlink, { name, transmitQueueLength: TAP_QUEUE_PACKETS, isUp: true });
    return { fd, name, index: (await getLink(netlink, name)).index };
  } catch (error) {
    close(fd, () => {});
    throw error;
  }
}

/** Sends IP packets on a link. No fault affects them. */
export class FrameSender {
  readonly #headerBytes: number;
  readonly #addresses: Record<keyof typeof ETHERTYPE, Buffer>;
  #socket: number | undefined;

  constructor(netns: string | undefined, linkIndex: number, headerBytes: number) {
    this.#headerBytes = headerBytes;
    this.#addresses = {
      ipv4: encodeLinkLayerAddress(linkIndex, ETHERTYPE.ipv4),
      ipv6: encodeLinkLayerAddress(linkIndex, ETHERTYPE.ipv6),
    };
    this.#socket = inNetnsOrHere(netns, () => openExemptSocket(AF.PACKET, SOCK.RAW, 0));
    // Denied in a user namespace. Its links are virtual and free the buffer quickly, so the default suffices.
    trySocketOption(this.#socket, 'SO_SNDBUFFORCE', SEND_BUFFER_BYTES);
  }

  send(frame: Buffer): void {
    if (this.#socket === undefined) return;
    const isIpv4 = frame.readUInt8(this.#headerBytes) >> 4 === 4;
    const to = isIpv4 ? this.#addresses.ipv4 : this.#addresses.ipv6;
    calls().sendto(this.#socket, frame, frame.length, 0, to, to.length);
  }

  close(): void {
    if (this.#socket !== undefined) close(this.#socket, () => {});
    this.#socket = undefined;
  }
}
