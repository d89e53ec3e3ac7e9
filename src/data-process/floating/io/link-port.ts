import { createHmac, timingSafeEqual } from 'node:crypto';
import { chunks } from '../../../base/collections.ts';
import { SIGNATURE_BYTES } from '../../../base/io/ed25519.ts';
import { RawSocket } from '../../../dataplane/io/index.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_SOURCE_OFFSET,
  ETHERTYPE_ARP,
  ETHERTYPE_IPV6,
  encodeEthernetHeader,
  parseMac,
  readMac,
} from '../../../dataplane/wire/ethernet.ts';
import {
  answerFilter,
  BROADCAST_MAC,
  decodeAnswer,
  encodeAnnouncement,
  encodeProbe,
} from '../../../dataplane/wire/neighbor-frames.ts';
import type { ElectionInput } from '../core/election.ts';
import type { HostLink } from '../core/sites.ts';
import {
  ADDRESS_ENTRIES_MAX,
  type AddressEntry,
  decodeFloatingMessage,
  ETHERTYPE_FLOATING,
  encodeFloatingMessage,
  floatingMessageBytes,
} from '../wire/messages.ts';
import type { FrameTrust } from './frame-trust.ts';

const TAG_BYTES = 16;
const BUFFER_BYTES = 256 << 10;

export interface LinkPortOptions {
  readonly self: string;
  readonly trust: Pick<FrameTrust, 'sign' | 'isFrom' | 'isSignedBy'>;
  /** The first key signs, and all verify. */
  keys(): readonly Uint8Array[];
  onInput(input: Extract<ElectionInput, { mac: number }>): void;
}

/** The tag covers the frame from its source MAC on. The label keeps this use of the swarm's keys apart from others. */
const tagOf = (key: Uint8Array, frame: Uint8Array) =>
  createHmac('sha256', key)
    .update('shoal floating addresses 1')
    .update(frame.subarray(ETHERNET_SOURCE_OFFSET))
    .digest()
    .subarray(0, TAG_BYTES);

/** Sends and receives the frames of the election on one link. Packet sockets come before the host's firewall. */
export class LinkPort {
  readonly #link: HostLink;
  readonly #mac: number;
  readonly #options: LinkPortOptions;
  readonly #messages: RawSocket;
  /** The key says whether the socket is that of IPv6. */
  readonly #answers = new Map<boolean, { readonly socket: RawSocket; readonly watched: string }>();

  /** @throws SysError SYS_CALL_FAILED */
  constructor(link: HostLink, options: LinkPortOptions) {
    this.#link = link;
    this.#mac = parseMac(link.mac ?? '') ?? 0;
    this.#options = options;
    this.#messages = this.#open(ETHERTYPE_FLOATING, undefined, (frame) => this.#onMessage(frame));
  }

  isOn({ index, name, mac }: HostLink): boolean {
    return index === this.#link.index && name === this.#link.name && mac === this.#link.mac;
  }

  /** Reports the answers about these addresses from now on. @throws SysError SYS_CALL_FAILED */
  watch(addresses: readonly string[]): void {
    for (const isV6 of [false, true]) {
      const own = addresses.filter((address) => address.includes(':') === isV6);
      const before = this.#answers.get(isV6);
      if (own.join() === (before?.watched ?? '')) continue;
      if (own.length === 0) this.#answers.delete(isV6);
      else {
        const type = isV6 ? ETHERTYPE_IPV6 : ETHERTYPE_ARP;
        const socket = this.#open(type, answerFilter(isV6, own), (frame) => this.#onAnswer(frame));
        this.#answers.set(isV6, { socket, watched: own.join() });
      }
      before?.socket.close();
    }
  }

  send(entries: readonly AddressEntry[]): void {
    for (const some of chunks(entries, ADDRESS_ENTRIES_MAX)) this.#sendMessage(some);
  }

  sendReceipt(): void {
    this.#sendMessage([]);
  }

  probe(address: string): void {
    this.#messages.send(encodeProbe(this.#mac, address));
  }

  announce(address: string): void {
    this.#messages.send(encodeAnnouncement(this.#mac, address));
  }

  close(): void {
    this.#messages.close();
    for (const { socket } of this.#answers.values()) socket.close();
  }

  #sendMessage(entries: readonly AddressEntry[]): void {
    const [key] = this.#options.keys();
    if (key === undefined) return;
    const header = new Uint8Array(ETHERNET_HEADER_BYTES);
    encodeEthernetHeader(
      new DataView(header.buffer),
      0,
      BROADCAST_MAC,
      this.#mac,
      ETHERTYPE_FLOATING,
    );
    const frame = Buffer.concat([
      header,
      encodeFloatingMessage({ node: this.#options.self, entries }),
    ]);
    const tagged = Buffer.concat([frame, tagOf(key, frame)]);
    this.#messages.send(Buffer.concat([tagged, this.#options.trust.sign(tagged)]));
  }

  #open(
    etherType: number,
    filter: ReturnType<typeof answerFilter> | undefined,
    onFrame: (frame: Buffer) => void,
  ): RawSocket {
    const link = this.#link.name;
    const bufferBytes = BUFFER_BYTES;
    const socket = RawSocket.onLink({ link, header: 'ethernet', etherType, filter, bufferBytes });
    socket.listen(({ bytes }) => onFrame(bytes));
    return socket;
  }

  /** A node of another swarm fails the check, and so counts as a foreign host. */
  #onMessage(frame: Buffer): void {
    const body = frame.subarray(ETHERNET_HEADER_BYTES);
    const end = ETHERNET_HEADER_BYTES + floatingMessageBytes(body);
    if (end + TAG_BYTES > frame.length) return;
    const tag = frame.subarray(end, end + TAG_BYTES);
    const isTagged = (key: Uint8Array) => timingSafeEqual(tag, tagOf(key, frame.subarray(0, end)));
    const message = decodeFloatingMessage(body);
    if (message === undefined) return;
    const tagged = frame.subarray(0, end + TAG_BYTES);
    const signature = frame.subarray(tagged.length, tagged.length + SIGNATURE_BYTES);
    const { keys, trust } = this.#options;
    const isProven = keys().some(isTagged)
      ? trust.isFrom(message.node, tagged, signature)
      : trust.isSignedBy(message.node, tagged, signature);
    if (!isProven) return;
    const mac = readMac(new DataView(frame.buffer, frame.byteOffset), ETHERNET_SOURCE_OFFSET);
    this.#options.onInput({ kind: 'message', link: this.#link.name, mac, message });
  }

  #onAnswer(frame: Buffer): void {
    const answer = decodeAnswer(frame);
    if (answer !== undefined)
      this.#options.onInput({ kind: 'answer', link: this.#link.name, ...answer });
  }
}
