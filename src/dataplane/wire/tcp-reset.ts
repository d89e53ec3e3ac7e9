import { addBytes, finishChecksum } from './checksum.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERTYPE_IPV4,
  ETHERTYPE_IPV6,
  encodeEthernetHeader,
} from './ethernet.ts';
import { encodeIpv4Header, IPV4_HEADER_BYTES, PROTOCOL_TCP, pseudoHeaderSum4 } from './ipv4.ts';
import {
  encodeIpv6Header,
  IPV6_DESTINATION_OFFSET,
  IPV6_HEADER_BYTES,
  IPV6_SOURCE_OFFSET,
  pseudoHeaderSum6,
} from './ipv6.ts';
import {
  TCP_ACK,
  TCP_CHECKSUM_OFFSET,
  TCP_HEADER_BYTES,
  TCP_RST,
  TCP_WINDOW_OFFSET,
} from './tcp.ts';

/** A TCP reset, RFC 9293 §3.5.2. */
export interface Reset {
  /** Source address at `from`, destination at `to`: four words each, IPv4 mapped into IPv6. */
  readonly words: Int32Array;
  readonly from: number;
  readonly to: number;
  /** Source port in the high half. */
  readonly ports: number;
  readonly sequence: number;
  readonly acknowledgment: number;
  readonly isAck: boolean;
  readonly window?: number;
  /** The segment lacks the RST flag, and only makes its receiver send an acknowledgment. */
  readonly isProbe?: boolean;
}

const TTL = 64;
/** The 16 bits of data offset and flags: five words, no options. */
const DATA_OFFSET = 0x5000;

export function resetFrameBytes({ words, to }: Reset): number {
  const ipBytes = isIpv4(words, to) ? IPV4_HEADER_BYTES : IPV6_HEADER_BYTES;
  return ETHERNET_HEADER_BYTES + ipBytes + TCP_HEADER_BYTES;
}

/** @returns Arena offset of the frame; -1 if the scratch area is full. Rare, so it may allocate. */
export function writeReset(
  batch: { readonly view: DataView; reserve(bytes: number): number },
  destinationMac: number,
  sourceMac: number,
  reset: Reset,
): number {
  const { view } = batch;
  const { words, from, to, ports, sequence, acknowledgment, isAck } = reset;
  const frame = batch.reserve(resetFrameBytes(reset));
  if (frame === -1) return -1;
  const ip = frame + ETHERNET_HEADER_BYTES;
  const is4 = isIpv4(words, to);
  const etherType = is4 ? ETHERTYPE_IPV4 : ETHERTYPE_IPV6;
  encodeEthernetHeader(view, frame, destinationMac, sourceMac, etherType);
  let tcp: number;
  if (is4) {
    const source = (words[from + 3] as number) >>> 0;
    const destination = (words[to + 3] as number) >>> 0;
    encodeIpv4Header(view, ip, source, destination, PROTOCOL_TCP, TTL, TCP_HEADER_BYTES);
    tcp = ip + IPV4_HEADER_BYTES;
  } else {
    encodeIpv6Header(view, ip, PROTOCOL_TCP, TTL, TCP_HEADER_BYTES);
    for (let i = 0; i < 4; i++) {
      view.setInt32(ip + IPV6_SOURCE_OFFSET + i * 4, words[from + i] as number);
      view.setInt32(ip + IPV6_DESTINATION_OFFSET + i * 4, words[to + i] as number);
    }
    tcp = ip + IPV6_HEADER_BYTES;
  }
  view.setInt32(tcp, ports);
  view.setInt32(tcp + 4, sequence);
  view.setInt32(tcp + 8, acknowledgment);
  view.setUint16(tcp + 12, DATA_OFFSET | (reset.isProbe ? 0 : TCP_RST) | (isAck ? TCP_ACK : 0));
  view.setUint16(tcp + TCP_WINDOW_OFFSET, reset.window ?? 0);
  view.setUint32(tcp + TCP_CHECKSUM_OFFSET, 0);
  const pseudo = is4
    ? pseudoHeaderSum4(view, ip, PROTOCOL_TCP, TCP_HEADER_BYTES)
    : pseudoHeaderSum6(view, ip, PROTOCOL_TCP, TCP_HEADER_BYTES);
  const sum = addBytes(view, tcp, TCP_HEADER_BYTES, pseudo);
  view.setUint16(tcp + TCP_CHECKSUM_OFFSET, finishChecksum(sum));
  return frame;
}

function isIpv4(words: Int32Array, at: number): boolean {
  return words[at] === 0 && words[at + 1] === 0 && words[at + 2] === 0xffff;
}

export interface End {
  readonly mac: number;
  /** 4 or 16 bytes. */
  readonly address: Buffer;
  readonly port: number;
}

export function encodeSegment(
  from: End,
  to: End,
  fields: Omit<Reset, 'words' | 'from' | 'to' | 'ports'>,
): Buffer {
  const words = Int32Array.from(
    [from, to].flatMap(({ address }) =>
      address.length === 4
        ? [0, 0, 0xffff, address.readInt32BE()]
        : [0, 4, 8, 12].map((at) => address.readInt32BE(at)),
    ),
  );
  const reset = { ...fields, words, from: 0, to: 4, ports: (from.port << 16) | to.port };
  const view = new DataView(new ArrayBuffer(resetFrameBytes(reset)));
  writeReset({ view, reserve: () => 0 }, to.mac, from.mac, reset);
  return Buffer.from(view.buffer);
}

/**
 * A reset needs the connection's exact sequence numbers (RFC 5961 §3). This segment is outside the window, so an idle
 * socket responds with an acknowledgment that reveals them.
 */
export const encodeProbe = (from: End, to: End): Buffer =>
  encodeSegment(from, to, { sequence: 0, acknowledgment: 0, isAck: true, isProbe: true });
