import { crc32 } from 'node:zlib';
import { ByteReader, ByteWriter } from '../../../../base/bytes.js';
import { encodeFrame, FRAME_HEADER_BYTES } from '../../../../base/frames.js';
import type { RaftId, RaftMessage, SnapshotMeta, Term } from '../../core/types.js';
import { readSnapshotMeta, writeSnapshotMeta } from '../../wire/entry.js';
import { encodeMessages, MESSAGES_MAX, messageBytes } from '../../wire/message.js';

/**
 * Frames between members: a big-endian u32 length and a body. A connection starts with `hello`. Then a connection for
 * `log` carries batches of messages, and one for `snapshot` the following frames (`n` is a varint):
 *
 *   hello    'S' 'R' u8 version, u48 from, u48 to
 *   offer    u8 1, n term, snapshot metadata, n content bytes,       leader
 *            n 32, SHA-256 of the content
 *   accept   u8 2, n offset to start from                            follower
 *   chunk    u8 3, n offset, u32 crc of the data, n length, data     leader
 *   ack      u8 4, n offset after the chunk                          follower
 *   done     u8 5                                                    follower: the snapshot is durable
 *   reject   u8 6, u8 reason                                         follower
 */

export const CHUNK_BYTES_MAX = 256 << 10;
/** Largest frame of a snapshot connection; an offer contains the membership. */
export const SNAPSHOT_FRAME_BYTES_MAX = CHUNK_BYTES_MAX + (128 << 10);
/** Limits disk space and memory that a leader can make a follower use. */
export const SNAPSHOT_BYTES_MAX = 2 ** 31;

const DIGEST_BYTES = 32;

const VERSION = 1;
const MAGIC = [0x53, 0x52] as const;

export interface RaftHello {
  readonly from: RaftId;
  readonly to: RaftId;
}

/** Position is the code on the wire: append only. */
const REJECTIONS = [
  /** The follower is in a later term. */
  'stale',
  /** The follower receives another snapshot. */
  'busy',
  /** Wrong checksum, or unexpected offset. */
  'damaged',
  /** Writing to disk failed. */
  'disk',
  'too_large',
] as const;

export type SnapshotFrame =
  | {
      readonly kind: 'offer';
      readonly term: Term;
      readonly meta: SnapshotMeta;
      readonly sizeBytes: number;
      /** SHA-256 of the content. */
      readonly digest: Uint8Array;
    }
  | { readonly kind: 'accept' | 'ack'; readonly offsetBytes: number }
  | { readonly kind: 'chunk'; readonly offsetBytes: number; readonly data: Uint8Array }
  | { readonly kind: 'done' }
  | { readonly kind: 'reject'; readonly reason: (typeof REJECTIONS)[number] };

const CODES = { offer: 1, accept: 2, chunk: 3, ack: 4, done: 5, reject: 6 } as const;

export function encodeHello(hello: RaftHello): Uint8Array {
  const writer = frameWriter(32);
  for (const byte of MAGIC) writer.u8(byte);
  writer.u8(VERSION);
  writer.u48(hello.from);
  writer.u48(hello.to);
  return finishFrame(writer);
}

/** Returns `undefined` if malformed, or of another version. */
export function decodeHello(body: Uint8Array): RaftHello | undefined {
  const reader = new ByteReader(body);
  for (const byte of MAGIC) if (reader.u8() !== byte) reader.fail();
  if (reader.u8() !== VERSION) reader.fail();
  const from = reader.u48() as RaftId;
  const to = reader.u48() as RaftId;
  return reader.done && from !== 0 && to !== 0 ? { from, to } : undefined;
}

export function encodeSnapshotFrame(frame: SnapshotFrame): Uint8Array {
  const writer = frameWriter(frame.kind === 'chunk' ? frame.data.length + 32 : 64);
  writer.u8(CODES[frame.kind]);
  switch (frame.kind) {
    case 'offer':
      writer.varint(frame.term);
      writeSnapshotMeta(writer, frame.meta);
      writer.varint(frame.sizeBytes);
      writer.block(frame.digest);
      break;
    case 'accept':
    case 'ack':
      writer.varint(frame.offsetBytes);
      break;
    case 'chunk':
      writer.varint(frame.offsetBytes);
      writer.u32(crc32(frame.data));
      writer.block(frame.data);
      break;
    case 'reject':
      writer.u8(REJECTIONS.indexOf(frame.reason));
      break;
    case 'done':
      break;
  }
  return finishFrame(writer);
}

/** Returns `undefined` if malformed, or if a chunk's checksum is wrong. */
export function decodeSnapshotFrame(body: Uint8Array): SnapshotFrame | undefined {
  const reader = new ByteReader(body);
  const frame = readSnapshotFrame(reader);
  return reader.done ? frame : undefined;
}

function readSnapshotFrame(reader: ByteReader): SnapshotFrame | undefined {
  switch (reader.u8()) {
    case CODES.offer:
      return {
        kind: 'offer',
        term: reader.varint(),
        meta: readSnapshotMeta(reader),
        sizeBytes: reader.varint(),
        digest: reader.block(DIGEST_BYTES),
      };
    case CODES.accept:
      return { kind: 'accept', offsetBytes: reader.varint() };
    case CODES.ack:
      return { kind: 'ack', offsetBytes: reader.varint() };
    case CODES.chunk: {
      const offsetBytes = reader.varint();
      const crc = reader.u32();
      const data = reader.block(CHUNK_BYTES_MAX);
      return data.length > 0 && crc32(data) === crc
        ? { kind: 'chunk', offsetBytes, data }
        : undefined;
    }
    case CODES.done:
      return { kind: 'done' };
    case CODES.reject: {
      const reason = REJECTIONS[reader.u8()];
      return reason === undefined ? undefined : { kind: 'reject', reason };
    }
    default:
      return undefined;
  }
}

/** Leaves space for the length, which `finishFrame` fills in. */
function frameWriter(bodyBytes: number): ByteWriter {
  const writer = new ByteWriter(FRAME_HEADER_BYTES + bodyBytes);
  for (let i = 0; i < FRAME_HEADER_BYTES; i++) writer.u8(0);
  return writer;
}

function finishFrame(writer: ByteWriter): Uint8Array {
  const frame = writer.finish();
  frame.writeUInt32BE(frame.length - FRAME_HEADER_BYTES);
  return frame;
}

/** Largest frame of messages. */
export const FRAME_BYTES_MAX = 4 << 20;

/** Encodes messages in as few frames as possible, in order. */
export function encodeFrames(messages: readonly RaftMessage[]): Uint8Array[] {
  const frames: Uint8Array[] = [];
  for (let at = 0; at < messages.length; ) {
    const end = batchEnd(messages, at);
    const body = encodeMessages(
      at === 0 && end === messages.length ? messages : messages.slice(at, end),
    );
    frames.push(encodeFrame(body));
    at = end;
  }
  return frames;
}

/** Includes at least one message: the core limits its size. */
function batchEnd(messages: readonly RaftMessage[], from: number): number {
  let bytes = 0;
  let end = from;
  while (end < messages.length && end - from < MESSAGES_MAX) {
    bytes += messageBytes(messages[end] as RaftMessage);
    if (bytes > FRAME_BYTES_MAX && end > from) break;
    end++;
  }
  return end;
}
