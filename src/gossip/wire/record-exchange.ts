import { assert } from '../../base/assert.ts';
import { ByteReader } from '../../base/bytes.ts';
import { codec } from '../../base/codec.ts';
import { sumOf } from '../../base/collections.ts';
import {
  DELTA_EVENTS,
  DELTA_HEAD,
  type DeltaHead,
  isValidDelta,
  namesFit,
  type RecordEvent,
} from './record-delta.ts';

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

const { bytes, flag, list, struct, text8, u16, u32, u48, union, where } = codec;

export const TOPIC_DIGEST = struct<TopicDigest>({ topic: text8, digest: bytes(DIGEST_BYTES) });

const OWNER = struct<OwnerVersion>({ owner: text8, epoch: u48, seq: u48 });
const VECTOR = where(
  struct<TopicVector>({ topic: text8, owners: list(u32, VECTOR_OWNERS_MAX, OWNER) }),
  ({ topic, owners }) => owners.every(({ owner }) => namesFit(topic, owner)),
);
const VECTORS = where(
  list(u16, EXCHANGE_TOPICS_MAX, VECTOR),
  (topics) => sumOf(topics, ({ owners }) => owners.length) <= VECTOR_OWNERS_MAX,
);
const PART = where(
  struct<DeltaPart>({ final: flag, head: struct<DeltaHead>(DELTA_HEAD), events: DELTA_EVENTS }),
  ({ head, events }) => isValidDelta(head, events),
);

/** Codes are never reused. */
const MESSAGE = union<ExchangeMessage>({
  digests: [1, { topics: list(u16, EXCHANGE_TOPICS_MAX, TOPIC_DIGEST) }],
  vectors: [2, { partial: flag, topics: VECTORS }],
  page: [3, { last: flag, parts: list(u32, PAGE_PARTS_MAX, PART) }],
  more: [4, {}],
});

export function encodeExchange(message: ExchangeMessage): Buffer {
  const body = codec.encode(MESSAGE, message, 1024);
  assert(body.length <= EXCHANGE_MESSAGE_BYTES_MAX, 'senders limit the size of their messages');
  return body;
}

/** Never throws. Values are views into `body`. */
export function decodeExchange(body: Uint8Array): ExchangeMessage | ExchangeDrop {
  if (body.length > EXCHANGE_MESSAGE_BYTES_MAX) return 'exchange_oversized';
  const reader = new ByteReader(body);
  const message = MESSAGE.read(reader);
  if (message === undefined) return 'exchange_type';
  return reader.done ? message : 'exchange_malformed';
}
