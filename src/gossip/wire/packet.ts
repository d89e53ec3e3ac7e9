import { unreachable } from '../../base/assert.ts';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { decodeEndpoint, encodeEndpoint, endpointBytes, type MemberEndpoint } from './endpoint.ts';
import {
  decodeMemberId,
  decodeUpdate,
  encodeUpdate,
  type Incarnation,
  isMemberId,
  type MemberId,
  type MemberUpdate,
  updateBytes,
} from './update.ts';

/** A gossip datagram after decryption. */
export interface Packet {
  readonly from: MemberId;
  /** The sender's own incarnation: a receiver that knows a newer one or a suspicion replies with it. */
  readonly incarnation: Incarnation;
  readonly messages: readonly SwimMessage[];
}

export type SwimMessage =
  /** Answered with `ack`. Without a `target`, any member at that address answers. */
  | { readonly kind: 'ping'; readonly seq: number; readonly target: MemberId | undefined }
  | { readonly kind: 'ack'; readonly seq: number }
  /** Lifeguard's negative acknowledgement: the relay is alive, but the target of its ping did not answer. */
  | { readonly kind: 'nack'; readonly seq: number }
  /** SWIM's ping-req: asks the receiver to probe `target`. Answered with `ack` or `nack`. */
  | {
      readonly kind: 'pingRequest';
      readonly seq: number;
      readonly target: MemberId;
      readonly endpoint: MemberEndpoint;
    }
  | { readonly kind: 'update'; readonly update: MemberUpdate }
  /** Asks the receiver for its own update. */
  | { readonly kind: 'query' }
  /** The source of a member's datagrams outside its NAT, as another member has seen it. */
  | { readonly kind: 'mapping'; readonly member: MemberId; readonly endpoint: MemberEndpoint }
  /** Hashes of the sender's member table, one per bucket of members. */
  | {
      readonly kind: 'digest';
      /** Requests the receiver's digest. */
      readonly wantsReply: boolean;
      /** The sender is overloaded and sent no updates: repeat the request later. */
      readonly busy: boolean;
      readonly buckets: readonly number[];
    };

export const PACKET_VERSION = 1;
/** Hashes in a digest. A power of two. */
export const DIGEST_BUCKETS = 64;

/** Numbers on the wire: append only, never reuse. 9 and 10 are retired. */
const TYPE = {
  ping: 1,
  ack: 2,
  nack: 3,
  pingRequest: 4,
  update: 5,
  digest: 6,
  mapping: 7,
  query: 8,
} as const;

const FLAG_WANTS_REPLY = 0x01;
const FLAG_BUSY = 0x02;
const MESSAGE_HEADER_BYTES = 3;

/** Drop reasons, also the names of their counters. */
export type PacketDrop = 'packet_truncated' | 'packet_version' | 'packet_malformed';

export interface DecodedPacket {
  readonly packet: Packet;
  /** Messages of unknown types, sent by a newer version and skipped. */
  readonly messagesUnknown: number;
}

/**
 * Layout, big-endian:
 *
 *  +--------+--------+---------------+--------+--------+--------+--------+
 *  |version | length |  from ...     |            incarnation            |
 *  +--------+--------+---------------+--------+--------+--------+--------+
 *  then messages up to the end:
 *  +--------+--------+--------+---------------------
 *  |  type  |      length     |  body ...
 *  +--------+--------+--------+---------------------
 *
 * For compatibility with newer versions, messages of unknown types and unknown trailing bytes of a
 * body are skipped.
 */
export function encodePacket(packet: Packet): Buffer {
  const writer = new ByteWriter(swimPacketBytes(packet));
  writer.u8(PACKET_VERSION);
  writer.text8(packet.from);
  writer.u32(packet.incarnation);
  for (const message of packet.messages) {
    writer.u8(TYPE[message.kind]);
    writer.u16(swimMessageBytes(message) - MESSAGE_HEADER_BYTES);
    encodeBody(writer, message);
  }
  return writer.finish();
}

/** Never throws. */
export function decodePacket(bytes: Buffer): DecodedPacket | PacketDrop {
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  if (reader.failed) return 'packet_truncated';
  if (version !== PACKET_VERSION) return 'packet_version';
  const from = decodeMemberId(reader);
  const incarnation = reader.u32() as Incarnation;
  if (reader.failed) return 'packet_truncated';
  if (from === undefined) return 'packet_malformed';

  const messages: SwimMessage[] = [];
  let messagesUnknown = 0;
  while (reader.remaining > 0) {
    const type = reader.u8();
    const body = reader.part(reader.u16());
    if (reader.failed) return 'packet_truncated';
    const message = decodeBody(type, body);
    if (message === 'malformed') return 'packet_malformed';
    if (message === 'unknown') messagesUnknown += 1;
    else messages.push(message);
  }
  const packet = { from, incarnation, messages };
  return { packet, messagesUnknown };
}

/** Length of the output of `encodePacket`. */
export function swimPacketBytes(packet: Packet): number {
  let bytes = packetHeaderBytes(packet.from);
  for (const message of packet.messages) bytes += swimMessageBytes(message);
  return bytes;
}

export function packetHeaderBytes(from: MemberId): number {
  return 6 + from.length;
}

/** Includes the message header. */
export function swimMessageBytes(message: SwimMessage): number {
  return MESSAGE_HEADER_BYTES + bodyBytes(message);
}

function bodyBytes(message: SwimMessage): number {
  switch (message.kind) {
    case 'ping':
      return 5 + (message.target?.length ?? 0);
    case 'ack':
    case 'nack':
      return 4;
    case 'query':
      return 0;
    case 'pingRequest':
      return 5 + message.target.length + endpointBytes(message.endpoint);
    case 'mapping':
      return 1 + message.member.length + endpointBytes(message.endpoint);
    case 'update':
      return updateBytes(message.update);
    case 'digest':
      return 1 + 4 * DIGEST_BUCKETS;
    default:
      return unreachable(message);
  }
}

function encodeBody(writer: ByteWriter, message: SwimMessage): void {
  switch (message.kind) {
    case 'ping':
      writer.u32(message.seq);
      writer.text8(message.target ?? '');
      return;
    case 'ack':
    case 'nack':
      writer.u32(message.seq);
      return;
    case 'pingRequest':
      writer.u32(message.seq);
      writer.text8(message.target);
      encodeEndpoint(writer, message.endpoint);
      return;
    case 'mapping':
      writer.text8(message.member);
      encodeEndpoint(writer, message.endpoint);
      return;
    case 'query':
      return;
    case 'update':
      encodeUpdate(writer, message.update);
      return;
    case 'digest':
      writer.u8((message.wantsReply ? FLAG_WANTS_REPLY : 0) | (message.busy ? FLAG_BUSY : 0));
      for (const bucket of message.buckets) writer.u32(bucket);
      return;
    default:
      unreachable(message);
  }
}

function decodeBody(type: number, body: ByteReader): SwimMessage | 'unknown' | 'malformed' {
  switch (type) {
    case TYPE.ping:
      return decodePing(body);
    case TYPE.ack:
    case TYPE.nack: {
      const seq = body.u32();
      if (body.failed) return 'malformed';
      return { kind: type === TYPE.ack ? 'ack' : 'nack', seq };
    }
    case TYPE.pingRequest: {
      const seq = body.u32();
      const target = decodeMemberId(body);
      const endpoint = decodeEndpoint(body);
      if (body.failed || target === undefined || endpoint === undefined) return 'malformed';
      return { kind: 'pingRequest', seq, target, endpoint };
    }
    case TYPE.update: {
      const update = decodeUpdate(body);
      return update === undefined ? 'malformed' : { kind: 'update', update };
    }
    case TYPE.query:
      return { kind: 'query' };
    case TYPE.mapping:
      return decodeMapping(body);
    case TYPE.digest:
      return decodeDigest(body);
    default:
      return 'unknown';
  }
}

function decodePing(body: ByteReader): SwimMessage | 'malformed' {
  const seq = body.u32();
  const length = body.u8();
  if (body.failed) return 'malformed';
  if (length === 0) return { kind: 'ping', seq, target: undefined };
  const target = body.bytes(length).toString('latin1');
  return !body.failed && isMemberId(target) ? { kind: 'ping', seq, target } : 'malformed';
}

function decodeMapping(body: ByteReader): SwimMessage | 'malformed' {
  const member = decodeMemberId(body);
  const endpoint = decodeEndpoint(body);
  return member === undefined || endpoint === undefined
    ? 'malformed'
    : { kind: 'mapping', member, endpoint };
}

function decodeDigest(body: ByteReader): SwimMessage | 'malformed' {
  const flags = body.u8();
  const buckets: number[] = [];
  for (let i = 0; i < DIGEST_BUCKETS; i++) buckets.push(body.u32());
  if (body.failed) return 'malformed';
  return {
    kind: 'digest',
    wantsReply: (flags & FLAG_WANTS_REPLY) !== 0,
    busy: (flags & FLAG_BUSY) !== 0,
    buckets,
  };
}
