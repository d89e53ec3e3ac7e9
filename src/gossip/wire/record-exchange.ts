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

const READERS = new Map<number, (reader: ByteReader) => ExchangeMessage | undefined>([
  [TYPE.digests, readDigests],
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
  return message !== undefined && reader.done ? message : 'exchange_malformed';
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

function readDigests(reader: ByteReader): ExchangeMessage | undefined {
  const count = reader.u16();
  if (count > EXCHANGE_TOPICS_MAX) return undefined;
  const topics: TopicDigest[] = [];
  for (let i = 0; i < count && !reader.failed; i++) {
    const topic = reader.text8();
    topics.push({ topic, digest: reader.bytes(DIGEST_BYTES) });
  }
  return !reader.failed ? { kind: 'digests', topics } : undefined;
}

function readVectors(reader: ByteReader): ExchangeMessage | undefined {
  const partial = reader.u8() === 1;
  const count = reader.u16();
  if (count > EXCHANGE_TOPICS_MAX) return undefined;
  const topics: TopicVector[] = [];
  let ownersLeft = VECTOR_OWNERS_MAX;
  for (let i = 0; i < count && !reader.failed; i++) {
    const topic = reader.text8();
    const ownerCount = reader.u32();
    if (ownerCount > ownersLeft) return undefined;
    ownersLeft -= ownerCount;
    const owners: OwnerVersion[] = [];
    for (let j = 0; j < ownerCount && !reader.failed; j++) {
      const owner = reader.text8();
      const epoch = reader.u48();
      const seq = reader.u48();
      if (reader.failed || !namesFit(topic, owner)) return undefined;
      owners.push({ owner, epoch, seq });
    }
    topics.push({ topic, owners });
  }
  return !reader.failed ? { kind: 'vectors', topics, partial } : undefined;
}

function readPage(reader: ByteReader): ExchangeMessage | undefined {
  const last = reader.u8() === 1;
  const count = reader.u32();
  if (count > PAGE_PARTS_MAX) return undefined;
  const parts: DeltaPart[] = [];
  for (let i = 0; i < count; i++) {
    const final = reader.u8() === 1;
    const delta = readDelta(reader);
    if (delta === undefined) return undefined;
    const { events, ...head } = delta;
    parts.push({ head, events, final });
  }
  return { kind: 'page', parts, last };
}
