import { crc32 } from 'node:zlib';
import { codec } from '../../../../base/codec.ts';
import { encodeFrame } from '../../../../base/frames.ts';
import type { RaftId, RaftMessage, SnapshotMeta, Term } from '../../core/types.ts';
import { SNAPSHOT_META } from '../../wire/entry.ts';
import { RAFT_ID } from '../../wire/members.ts';
import { encodeMessages, MESSAGES_MAX, messageBytes } from '../../wire/message.ts';

/**
 * Frames between members: a big-endian u32 length and a body. A connection starts with `hello`. Then a connection for
 * `log` carries batches of messages. On one for `snapshot` the leader sends an `offer` and `chunk`s, and the follower
 * the other kinds of `SnapshotFrame`: `accept` with the offset to start from, `ack` with that after a chunk, and `done`
 * when the snapshot is durable.
 */

export const CHUNK_BYTES_MAX = 256 << 10;
/** Largest frame of a snapshot connection; an offer contains the membership. */
export const SNAPSHOT_FRAME_BYTES_MAX = CHUNK_BYTES_MAX + (128 << 10);
/** Limits disk space and memory that a leader can make a follower use. */
export const SNAPSHOT_BYTES_MAX = 2 ** 31;

const DIGEST_BYTES = 32;

/** `SR`, and the version. */
const MAGIC = Buffer.of(0x53, 0x52, 1);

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

const { block, oneOf, struct, union } = codec;
const n = codec.varint();

const HELLO = struct<RaftHello>({ from: RAFT_ID, to: RAFT_ID });

const CHUNK = codec.define<Uint8Array>(
  (writer, data) => {
    writer.u32(crc32(data));
    writer.block(data);
  },
  (reader) => {
    const crc = reader.u32();
    const data = reader.block(CHUNK_BYTES_MAX);
    if (data.length === 0 || crc32(data) !== crc) reader.fail();
    return data;
  },
);

const SNAPSHOT_FRAME = union<SnapshotFrame>({
  offer: [1, { term: n, meta: SNAPSHOT_META, sizeBytes: n, digest: block(DIGEST_BYTES) }],
  accept: [2, { offsetBytes: n }],
  chunk: [3, { offsetBytes: n, data: CHUNK }],
  ack: [4, { offsetBytes: n }],
  done: [5, {}],
  reject: [6, { reason: oneOf(REJECTIONS) }],
});

export function encodeHello(hello: RaftHello): Uint8Array {
  return encodeFrame(Buffer.concat([MAGIC, codec.encode(HELLO, hello)]));
}

/** Returns `undefined` if malformed, or of another version. */
export function decodeHello(body: Uint8Array): RaftHello | undefined {
  const isKnown = MAGIC.equals(body.subarray(0, MAGIC.length));
  return isKnown ? codec.decode(HELLO, body.subarray(MAGIC.length)) : undefined;
}

export function encodeSnapshotFrame(frame: SnapshotFrame): Uint8Array {
  return encodeFrame(codec.encode(SNAPSHOT_FRAME, frame));
}

/** Returns `undefined` if malformed, or if a chunk's checksum is wrong. */
export const decodeSnapshotFrame = (body: Uint8Array) => codec.decode(SNAPSHOT_FRAME, body);

/** Largest frame of messages. */
export const FRAME_BYTES_MAX = 4 << 20;

/** Encodes messages in as few frames as possible, in order. */
export function encodeFrames(messages: readonly RaftMessage[]): Uint8Array[] {
  const frames: Uint8Array[] = [];
  for (let at = 0; at < messages.length;) {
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
