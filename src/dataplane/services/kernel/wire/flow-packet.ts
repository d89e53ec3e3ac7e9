/**
 * Reads and rewrites the frames on the balancer's TAP. Their checksums are complete, except those of kept first frames.
 */

import { type Fields, readWords } from '../../../kernel/wire/layout.ts';
import { addBytes, finishChecksum } from '../../../wire/checksum.ts';
import { ETHERNET_HEADER_BYTES } from '../../../wire/ethernet.ts';
import { ICMP_HEADER_BYTES } from '../../../wire/icmp.ts';
import {
  IPV4_CHECKSUM_OFFSET,
  IPV4_FRAGMENT_MASK,
  IPV4_FRAGMENT_OFFSET,
  IPV4_HEADER_BYTES,
  IPV4_IDENTIFICATION_OFFSET,
  IPV4_MORE_FRAGMENTS,
  IPV4_PROTOCOL_OFFSET,
  IPV4_SOURCE_OFFSET,
  PROTOCOL_ICMP,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
  pseudoHeaderSum4,
} from '../../../wire/ipv4.ts';
import {
  IPV6_FRAGMENT_BYTES,
  IPV6_FRAGMENT_MASK,
  IPV6_HEADER_BYTES,
  IPV6_SOURCE_OFFSET,
  PROTOCOL_FRAGMENT,
  pseudoHeaderSum6,
} from '../../../wire/ipv6.ts';
import { TCP_CHECKSUM_OFFSET, TCP_FLAGS_OFFSET, TCP_HEADER_BYTES } from '../../../wire/tcp.ts';

export type FlowKey = Fields<'flow_key'>;

const PORT_BYTES = 4;
const ICMP_CHECKSUM_OFFSET = 2;
const CHECKSUM_OFFSETS: Partial<Record<number, number>> = {
  [PROTOCOL_TCP]: TCP_CHECKSUM_OFFSET,
  [PROTOCOL_UDP]: 6,
};

/** An IP packet in a frame, or the one that an ICMP error quotes. `isUp`: it goes from the client to the server. */
export class FlowPacket {
  readonly frame: Buffer;
  readonly is4: boolean;
  readonly protocol: number;
  readonly isFragment: boolean;
  /** Offsets in the frame. `end` is what the header claims, and may lie beyond the frame. */
  readonly transport: number;
  readonly end: number;
  readonly #ip: number;
  readonly #isLaterFragment: boolean;

  private constructor(frame: Buffer, ip: number, is4: boolean) {
    this.frame = frame;
    this.is4 = is4;
    this.#ip = ip;
    if (is4) {
      const fragment = frame.readUInt16BE(ip + IPV4_FRAGMENT_OFFSET);
      this.protocol = frame.readUInt8(ip + IPV4_PROTOCOL_OFFSET);
      this.transport = ip + (frame.readUInt8(ip) & 15) * 4;
      this.end = ip + frame.readUInt16BE(ip + 2);
      this.#isLaterFragment = (fragment & IPV4_FRAGMENT_MASK) !== 0;
      this.isFragment = (fragment & IPV4_MORE_FRAGMENTS) !== 0;
      return;
    }
    const next = ip + IPV6_HEADER_BYTES;
    this.isFragment = frame[ip + 6] === PROTOCOL_FRAGMENT;
    this.#isLaterFragment =
      this.isFragment && (frame.readUInt16BE(next + 2) & IPV6_FRAGMENT_MASK) !== 0;
    this.protocol = frame.readUInt8(this.isFragment ? next : ip + 6);
    this.transport = next + (this.isFragment ? IPV6_FRAGMENT_BYTES : 0);
    this.end = next + frame.readUInt16BE(ip + 4);
  }

  /** @returns `undefined` if the frame does not reach to the ports, or is a later fragment. */
  static read(frame: Buffer, ip = ETHERNET_HEADER_BYTES): FlowPacket | undefined {
    const is4 = (frame[ip] ?? 0) >> 4 === 4;
    if (ip + (is4 ? IPV4_HEADER_BYTES : IPV6_HEADER_BYTES) + PORT_BYTES > frame.length)
      return undefined;
    const packet = new FlowPacket(frame, ip, is4);
    return packet.#isLaterFragment || packet.transport + PORT_BYTES > frame.length
      ? undefined
      : packet;
  }

  /** @returns `undefined` for any other frame. Only its addresses can be read and set. */
  static readLaterFragment(frame: Buffer): FlowPacket | undefined {
    const ip = ETHERNET_HEADER_BYTES;
    const is4 = (frame[ip] ?? 0) >> 4 === 4;
    if (ip + (is4 ? IPV4_HEADER_BYTES : IPV6_HEADER_BYTES + IPV6_FRAGMENT_BYTES) > frame.length)
      return undefined;
    const packet = new FlowPacket(frame, ip, is4);
    return packet.#isLaterFragment && packet.transport <= frame.length ? packet : undefined;
  }

  /** Returns the packet quoted in this ICMP error, or `undefined` if the checksum is bad. */
  quoted(): FlowPacket | undefined {
    if (this.end > this.frame.length || this.#checksum() !== 0) return undefined;
    return FlowPacket.read(this.frame, this.transport + ICMP_HEADER_BYTES);
  }

  tcp(): { flags: number; sequence: number; acknowledgment: number } | undefined {
    const { frame, transport } = this;
    if (this.protocol !== PROTOCOL_TCP || transport + TCP_HEADER_BYTES > frame.length)
      return undefined;
    return {
      flags: frame.readUInt8(transport + TCP_FLAGS_OFFSET),
      sequence: frame.readUInt32BE(transport + 4),
      acknowledgment: frame.readUInt32BE(transport + 8),
    };
  }

  key(veth: number, isUp: boolean): FlowKey {
    return {
      client: this.#address(!isUp),
      server: this.#address(isUp),
      veth,
      client_port: this.frame.readUInt16BE(this.transport + (isUp ? 0 : 2)),
      server_port: this.frame.readUInt16BE(this.transport + (isUp ? 2 : 0)),
      protocol: this.protocol,
    };
  }

  /**
   * Returns the key of a fragment in the map `fragmented`. It has the identification in place of ports, and the
   * direction.
   */
  fragmentKey(veth: number, isUp: boolean): FlowKey {
    const at = this.is4 ? this.#ip + IPV4_IDENTIFICATION_OFFSET : this.transport - 4;
    return {
      client: this.#address(!isUp),
      server: this.#address(isUp),
      veth,
      client_port: this.frame.readUInt16BE(at),
      server_port: this.is4 ? 0 : this.frame.readUInt16BE(at + 2),
      protocol: this.protocol | (isUp ? 0x100 : 0),
    };
  }

  setServer(words: readonly number[], isUp: boolean): void {
    const { frame } = this;
    const at = this.#addressOffset(isUp);
    for (const [i, word] of words.slice(this.is4 ? 3 : 0).entries())
      frame.writeInt32BE(word | 0, at + i * 4);
    if (!this.is4) return;
    frame.writeUInt16BE(0, this.#ip + IPV4_CHECKSUM_OFFSET);
    const sum = addBytes(this.#view(), this.#ip, this.transport - this.#ip, 0);
    frame.writeUInt16BE(finishChecksum(sum), this.#ip + IPV4_CHECKSUM_OFFSET);
  }

  setPorts(to: Pick<FlowKey, 'client_port' | 'server_port'>, isUp: boolean): void {
    this.frame.writeUInt16BE(to.client_port, this.transport + (isUp ? 0 : 2));
    this.frame.writeUInt16BE(to.server_port, this.transport + (isUp ? 2 : 0));
  }

  /** Computes the checksum of TCP, UDP or ICMP. @returns The frame up to the packet's end, if it is whole. */
  finish(): Buffer | undefined {
    const at = this.transport + (CHECKSUM_OFFSETS[this.protocol] ?? ICMP_CHECKSUM_OFFSET);
    if (this.isFragment || at + 2 > this.end || this.end > this.frame.length) return undefined;
    this.frame.writeUInt16BE(0, at);
    // A zero would mean "no checksum" in UDP.
    this.frame.writeUInt16BE(this.#checksum() || 0xffff, at);
    return this.frame.subarray(0, this.end);
  }

  #checksum(): number {
    const view = this.#view();
    const length = Math.max(0, this.end - this.transport);
    const pseudoSum = this.is4 ? pseudoHeaderSum4 : pseudoHeaderSum6;
    const pseudo =
      this.protocol === PROTOCOL_ICMP ? 0 : pseudoSum(view, this.#ip, this.protocol, length);
    return finishChecksum(addBytes(view, this.transport, length, pseudo));
  }

  #view(): DataView {
    return new DataView(this.frame.buffer, this.frame.byteOffset, this.frame.length);
  }

  #addressOffset(isDestination: boolean): number {
    const [source, bytes] = this.is4 ? [IPV4_SOURCE_OFFSET, 4] : [IPV6_SOURCE_OFFSET, 16];
    return this.#ip + source + (isDestination ? bytes : 0);
  }

  #address(isDestination: boolean): number[] {
    const at = this.#addressOffset(isDestination);
    return this.is4 ? [0, 0, 0xffff, this.frame.readInt32BE(at)] : readWords(this.frame, at);
  }
}
