import { type PacketBatch, ROW_NEEDS_CHECKSUM } from '../../../core/batch.ts';
import {
  addressDelta,
  adjustChecksum,
  adjustPartialChecksum,
  replaceWord,
} from '../../../wire/checksum.ts';
import { ETHERNET_HEADER_BYTES, ETHERTYPE_IPV4, ETHERTYPE_IPV6 } from '../../../wire/ethernet.ts';
import {
  decodeIpv4Header,
  IPV4_CHECKSUM_OFFSET,
  IPV4_DESTINATION_OFFSET,
  IPV4_FRAGMENT_MASK,
  IPV4_FRAGMENT_OFFSET,
  IPV4_IDENTIFICATION_OFFSET,
  IPV4_MORE_FRAGMENTS,
  IPV4_PROTOCOL_OFFSET,
  IPV4_SOURCE_OFFSET,
  IPV4_TOTAL_LENGTH_OFFSET,
  PROTOCOL_TCP,
} from '../../../wire/ipv4.ts';
import {
  decodeIpv6Header,
  IPV6_DESTINATION_OFFSET,
  IPV6_FRAGMENT_BYTES,
  IPV6_FRAGMENT_MASK,
  IPV6_HEADER_BYTES,
  IPV6_PAYLOAD_LENGTH_OFFSET,
  IPV6_SOURCE_OFFSET,
  PROTOCOL_FRAGMENT,
} from '../../../wire/ipv6.ts';
import { TCP_CHECKSUM_OFFSET } from '../../../wire/tcp.ts';
import { UDP_CHECKSUM_OFFSET } from '../../../wire/udp.ts';
import { BACKEND_PORTS, FLOW_WORDS, type FlowTable, PORTS } from './flow-table.ts';

/**
 * The IP packet that is being processed, or the one that it quotes. An instance serves all packets, so that none is
 * allocated. Addresses are four signed 32-bit words, IPv4 mapped into IPv6 (RFC 4291 §2.5.5.2).
 */
export class VipPacket {
  /** Arena offset of the IP header. */
  ip = 0;
  is4 = true;
  protocol = 0;
  /** Arena offset of the transport header. */
  transport = 0;
  /** Arena offset of the end of the packet, without Ethernet padding. */
  end = 0;
  /** False for later fragments, which carry no transport header. */
  isFirst = true;
  isFragment = false;
  /** The same in all fragments of a packet. */
  identification = 0;
  readonly source: Int32Array;
  readonly destination: Int32Array;
  /** Words of a flow, laid out as in `FlowTable`: to look one up, or as loaded by `loadFlow`. */
  readonly key = new Int32Array(FLOW_WORDS);

  /** The addresses are read into these arrays. */
  constructor(source: Int32Array = new Int32Array(4), destination: Int32Array = new Int32Array(4)) {
    this.source = source;
    this.destination = destination;
  }

  /** @returns False if the frame contains no packet that can be translated. */
  read(view: DataView, frame: number, end: number, etherType: number): boolean {
    const is4 = etherType === ETHERTYPE_IPV4;
    if (!is4 && etherType !== ETHERTYPE_IPV6) return false;
    return this.readAt(view, frame + ETHERNET_HEADER_BYTES, end, is4);
  }

  readAt(view: DataView, ip: number, end: number, is4: boolean): boolean {
    this.ip = ip;
    this.is4 = is4;
    return is4 ? this.#read4(view, ip, end) : this.#read6(view, ip, end);
  }

  #read4(view: DataView, ip: number, end: number): boolean {
    const headerBytes = decodeIpv4Header(view, ip, end);
    if (typeof headerBytes !== 'number') return false;
    const fragment = view.getUint16(ip + IPV4_FRAGMENT_OFFSET);
    this.isFirst = (fragment & IPV4_FRAGMENT_MASK) === 0;
    this.isFragment = (fragment & (IPV4_FRAGMENT_MASK | IPV4_MORE_FRAGMENTS)) !== 0;
    this.identification = view.getUint16(ip + IPV4_IDENTIFICATION_OFFSET);
    this.protocol = view.getUint8(ip + IPV4_PROTOCOL_OFFSET);
    this.transport = ip + headerBytes;
    // The frame may be padded; the length of a super-frame may not fit the field.
    const total = view.getUint16(ip + IPV4_TOTAL_LENGTH_OFFSET);
    this.end = total >= headerBytes && ip + total <= end ? ip + total : end;
    readMapped(view, ip + IPV4_SOURCE_OFFSET, this.source);
    readMapped(view, ip + IPV4_DESTINATION_OFFSET, this.destination);
    return true;
  }

  #read6(view: DataView, ip: number, end: number): boolean {
    const nextHeader = decodeIpv6Header(view, ip, end);
    if (typeof nextHeader !== 'number') return false;
    this.isFirst = true;
    this.isFragment = false;
    this.protocol = nextHeader;
    this.transport = ip + IPV6_HEADER_BYTES;
    const payload = view.getUint16(ip + IPV6_PAYLOAD_LENGTH_OFFSET);
    const packetEnd = this.transport + payload;
    this.end = payload > 0 && packetEnd <= end ? packetEnd : end;
    readPacketWords(view, ip + IPV6_SOURCE_OFFSET, this.source);
    readPacketWords(view, ip + IPV6_DESTINATION_OFFSET, this.destination);
    return nextHeader !== PROTOCOL_FRAGMENT || this.#readFragmentHeader(view, this.transport);
  }

  #readFragmentHeader(view: DataView, at: number): boolean {
    if (at + IPV6_FRAGMENT_BYTES > this.end) return false;
    this.protocol = view.getUint8(at);
    this.isFirst = (view.getUint16(at + 2) & IPV6_FRAGMENT_MASK) === 0;
    this.isFragment = true;
    this.identification = view.getInt32(at + 4);
    this.transport = at + IPV6_FRAGMENT_BYTES;
    return true;
  }

  loadFlow(flows: FlowTable, flow: number): void {
    for (let at = 0; at < FLOW_WORDS; at++) this.key[at] = flows.word(flow, at);
  }

  /** Sets the source to the address at `word` of `key`; checksums are left to the caller. */
  writeSource(view: DataView, word: number): void {
    this.#writeAddress(view, this.is4 ? IPV4_SOURCE_OFFSET : IPV6_SOURCE_OFFSET, word);
  }

  /** Sets the destination to the address at `word` of `key`; checksums are left to the caller. */
  writeDestination(view: DataView, word: number): void {
    this.#writeAddress(view, this.is4 ? IPV4_DESTINATION_OFFSET : IPV6_DESTINATION_OFFSET, word);
  }

  #writeAddress(view: DataView, offset: number, word: number): void {
    const { key, ip } = this;
    if (this.is4) {
      view.setInt32(ip + offset, key[word + 3] as number);
      return;
    }
    for (let i = 0; i < 4; i++) view.setInt32(ip + offset + i * 4, key[word + i] as number);
  }

  /** Gives a TCP or UDP packet the client's port of the side that it goes to, if the two differ. */
  writeClientPort(batch: PacketBatch, row: number, isUp: boolean): void {
    if (this.key[PORTS] === this.key[BACKEND_PORTS] || !this.isFirst) return;
    const port = (this.key[isUp ? BACKEND_PORTS : PORTS] as number) >>> 16;
    const delta = replaceWord(batch.view, this.transport + (isUp ? 0 : 2), port);
    // A partial checksum covers only the pseudo-header.
    if (((batch.rowFlags[row] as number) & ROW_NEEDS_CHECKSUM) === 0)
      this.#adjustTransport(batch, row, delta);
  }

  /** Checksum difference when the address at `from` of `key` is replaced by the one at `to`. */
  delta(from: number, to: number): number {
    return addressDelta(this.key, from, this.key, to);
  }

  /** Updates the IPv4 header and the TCP or UDP checksum after an address changed by `delta`. */
  adjustChecksums(batch: PacketBatch, row: number, delta: number): void {
    if (this.is4) adjustChecksum(batch.view, this.ip + IPV4_CHECKSUM_OFFSET, delta);
    if (this.isFirst) this.#adjustTransport(batch, row, delta);
  }

  #adjustTransport(batch: PacketBatch, row: number, delta: number): void {
    const { view } = batch;
    const isTcp = this.protocol === PROTOCOL_TCP;
    const at = this.transport + (isTcp ? TCP_CHECKSUM_OFFSET : UDP_CHECKSUM_OFFSET);
    if (at + 2 > this.end) return;
    if (((batch.rowFlags[row] as number) & ROW_NEEDS_CHECKSUM) !== 0) {
      adjustPartialChecksum(view, at, delta);
    } else if (isTcp || view.getUint16(at) !== 0) {
      adjustChecksum(view, at, delta);
      // In UDP zero means "no checksum" (RFC 768).
      if (!isTcp && view.getUint16(at) === 0) view.setUint16(at, 0xffff);
    }
  }
}

/** Reads an IPv4 address as `::ffff:a.b.c.d`. */
function readMapped(view: DataView, at: number, words: Int32Array): void {
  words[0] = 0;
  words[1] = 0;
  words[2] = 0xffff;
  words[3] = view.getInt32(at);
}

function readPacketWords(view: DataView, at: number, words: Int32Array): void {
  for (let i = 0; i < 4; i++) words[i] = view.getInt32(at + i * 4);
}
