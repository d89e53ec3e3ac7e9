import { assert, unreachable } from '../../base/assert.js';
import { ByteReader, ByteWriter } from '../../base/bytes.js';
import {
  type DeltaHead,
  namesFit,
  type RecordEvent,
  readDelta,
  writeDelta,
} from './record-delta.js';

export const EXCHANGE_MESSAGE_BYTES_MAX = 1 << 20;
export const DIGEST_BYTES = 32;
/** Owners in all vectors of one message. With the longest names they take 650 KiB. */
export const VECTOR_OWNERS_MAX = 8192;
export const EXCHANGE_TOPICS_MAX = 1024;
export const PAGE_PARTS_MAX = 16_384;

/** All writes up to `seq` of `epoch` are known. */
export interface OwnerVersion {
  readonly owner: string;
  readonly epoch: number;
  readonly seq: number;
}

export interface TopicDigest {
  readonly topic: string;
  /** Hash of the topic's version vector. */
  readonly digest: Uint8Array;
}

export interface TopicVector {
  readonly topic: string;
  readonly owners: readonly OwnerVersion[];
}

/** A part of a delta. The parts of one delta are consecutive, and `final` marks the last one. */
export interface DeltaPart {
  readonly head: DeltaHead;
  readonly events: readonly RecordEvent[];
  readonly final: boolean;
}

/**
 * Messages of one exchange. The initiator sends `digests`. The responder replies with the `vectors`
 * of the topics that differ; if there are none, both are done. The initiator sends its own vectors
 * of these topics. Then each side sends the writes that the other lacks in `page`s, the next one
 * after `more`.
 */
export type ExchangeMessage =
  | { readonly kind: 'digests'; readonly topics: readonly TopicDigest[] }
  /** `partial`: more topics differ than fit into the message, so another exchange should follow. */
  | { readonly kind: 'vectors'; readonly topics: readonly TopicVector[]; readonly partial: boolean }
  | { readonly kind: 'page'; readonly parts: readonly DeltaPart[]; readonly last: boolean }
  | { readonly kind: 'more' };

export type ExchangeDrop = 'exchange_oversized' | 'exchange_malformed' | 'exchange_type';

/** Numbers on the wire: append only. */
const TYPE = { digests: 1, vectors: 2, page: 3, more: 4 } as const;

/**
 *   digests: type u8 | count u16 | count x (topic text8 | digest 32 bytes)
 *   vectors: type u8 | partial u8 | count u16 | count x (topic text8 | owners u32 |
 *            owners x (owner text8 | epoch u48 | seq u48))
 *   page:    type u8 | last u8 | count u32 | count x (final u8 | delta)
 *   more:    type u8
 */
export function encodeExchange(message: ExchangeMessage): Buffer {
  const writer = new ByteWriter(1024);
  writer.u8(TYPE[message.kind]);
  switch (message.kind) {
    case 'digests':
      writer.u16(message.topics.length);
      for (const { topic, digest } of message.topics) {
        writer.text8(topic);
        writer.bytes(digest);
      }
      break;
    case 'vectors':
      writeVectors(writer, message.topics, message.partial);
      break;
    case 'page':
      writer.u8(message.last ? 1 : 0);
      writer.u32(message.parts.length);
      for (const { head, events, final } of message.parts) {
        writer.u8(final ? 1 : 0);
        writeDelta(writer, head, events);
      }
      break;
    case 'more':
      break;
    default:
      unreachable(message);
  }
  const bytes = writer.finish();
  assert(bytes.length <= EXCHANGE_MESSAGE_BYTES_MAX, 'senders limit the size of their messages');
  return bytes;
}

const READERS = new Map<number, (reader: ByteReader) => ExchangeMessage>([
  [TYPE.digests, (reader) => readDigests(reader, reader.u16())],
  [TYPE.vectors, readVectors],
  [TYPE.page, readPage],
  [TYPE.more, () => ({ kind: 'more' })],
]);

/** Never throws. Values are views into `bytes`. */
export function decodeExchange(bytes: Uint8Array): ExchangeMessage | ExchangeDrop {
  if (bytes.length > EXCHANGE_MESSAGE_BYTES_MAX) return 'exchange_oversized';
  const reader = new ByteReader(bytes);
  const read = READERS.get(reader.u8());
  if (read === undefined) return 'exchange_type';
  const message = read(reader);
  return reader.done ? message : 'exchange_malformed';
}

function writeVectors(writer: ByteWriter, topics: readonly TopicVector[], partial: boolean): void {
  writer.u8(partial ? 1 : 0);
  writer.u16(topics.length);
  for (const { topic, owners } of topics) {
    writer.text8(topic);
    writer.u32(owners.length);
    for (const { owner, epoch, seq } of owners) {
      writer.text8(owner);
      writer.u48(epoch);
      writer.u48(seq);
    }
  }
}

export function readDigests(reader: ByteReader, count: number) {
  const read = () => ({ topic: reader.text8(), digest: reader.bytes(DIGEST_BYTES) });
  return { kind: 'digests', topics: reader.list(count, EXCHANGE_TOPICS_MAX, read) } as const;
}

function readVectors(reader: ByteReader): ExchangeMessage {
  const partial = reader.u8() === 1;
  let ownersLeft = VECTOR_OWNERS_MAX;
  const topics = reader.list(reader.u16(), EXCHANGE_TOPICS_MAX, () => {
    const topic = reader.text8();
    const owners = reader.list(reader.u32(), ownersLeft, () => {
      const version = { owner: reader.text8(), epoch: reader.u48(), seq: reader.u48() };
      return namesFit(topic, version.owner) ? version : undefined;
    });
    ownersLeft -= owners.length;
    return { topic, owners };
  });
  return { kind: 'vectors', topics, partial };
}

function readPage(reader: ByteReader): ExchangeMessage {
  const last = reader.u8() === 1;
  const parts = reader.list(reader.u32(), PAGE_PARTS_MAX, () => {
    const final = reader.u8() === 1;
    const delta = readDelta(reader);
    if (delta === undefined) return undefined;
    const { events, ...head } = delta;
    return { head, events, final };
  });
  return { kind: 'page', parts, last };
}
