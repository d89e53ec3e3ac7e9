import { assert } from '../../base/assert.ts';
import { ByteReader, utf8Bytes } from '../../base/bytes.ts';
import { codec } from '../../base/codec.ts';

export const VALUE_BYTES_MAX = 4096;
export const KEY_BYTES_MAX = 255;
export const TOPIC_BYTES_MAX = 64;
export const OWNER_BYTES_MAX = 64;
/**
 * Events per delta: enough for the maximum of live records and tombstones of one owner and topic.
 */
export const EVENTS_MAX = 4096;

/** Topic of all members, with the subscriptions of each owner. */
export const DIRECTORY = '';

/** A write; `value` is undefined in a deletion. */
export interface RecordEvent {
  readonly key: string;
  /** Starts at 1 and increases with each write of the owner to the topic in this epoch. */
  readonly seq: number;
  readonly value: Uint8Array | undefined;
}

/**
 * The difference between an owner's records after write `from` and after write `to`: the last write
 * of each key in between. With `from` 0 it is the full state, which also replaces all records of
 * lower epochs. Gossip and anti-entropy both send deltas.
 */
export interface Delta {
  readonly topic: string;
  readonly owner: string;
  readonly epoch: number;
  readonly from: number;
  readonly to: number;
  /** In ascending order of `seq`, each in (from, to]. */
  readonly events: readonly RecordEvent[];
}

export type DeltaDrop = 'delta_version' | 'delta_malformed';

export type DeltaHead = Omit<Delta, 'events'>;

const VERSION = 1;
const TOMBSTONE = 0xffff;

const { flag, list, struct, text8, u32, u48, where } = codec;

/** The size in 16 bits, or `TOMBSTONE`, and then the bytes. */
const VALUE = codec.define<Uint8Array | undefined>(
  (writer, value) => {
    writer.u16(value === undefined ? TOMBSTONE : value.length);
    if (value !== undefined) writer.bytes(value);
  },
  (reader) => {
    const size = reader.u16();
    if (size === TOMBSTONE) return undefined;
    return reader.bytes(size > VALUE_BYTES_MAX ? reader.fail() : size);
  },
);

const EVENTS = list(u32, EVENTS_MAX, struct<RecordEvent>({ key: text8, seq: u48, value: VALUE }));

export const DELTA_EVENTS = codec.define<readonly RecordEvent[]>((writer, events) => {
  assert(events.length <= EVENTS_MAX, 'a delta contains at most EVENTS_MAX events');
  EVENTS.write(writer, events);
}, EVENTS.read);

export const DELTA_HEAD = { topic: text8, owner: text8, epoch: u48, from: u48, to: u48 };

export const DELTA = where(struct<Delta>({ ...DELTA_HEAD, events: DELTA_EVENTS }), (delta) =>
  isValidDelta(delta, delta.events),
);

/** Checks the rules of {@link Delta}. @param events May be a part of its events. */
export function isValidDelta(head: DeltaHead, events: readonly RecordEvent[]): boolean {
  const { topic, owner, epoch, from, to } = head;
  if (!namesFit(topic, owner) || from > to || epoch === 0) return false;
  return events.every(
    ({ key, seq }, i) => key !== '' && seq > (events[i - 1]?.seq ?? from) && seq <= to,
  );
}

/** A gossip message is one byte of version and one delta. */
export function encodeGossip(delta: Delta): Buffer {
  return Buffer.concat([Buffer.of(VERSION), codec.encode(DELTA, delta)]);
}

/** Never throws. The values are views into `bytes`. */
export function decodeGossip(bytes: Uint8Array): Delta | DeltaDrop {
  if (bytes[0] !== VERSION) return 'delta_version';
  return codec.decode(DELTA, bytes.subarray(1)) ?? 'delta_malformed';
}

/** Encoded size. */
export function eventBytes(event: RecordEvent): number {
  return 1 + utf8Bytes(event.key) + 6 + 2 + (event.value?.length ?? 0);
}

/** The directory's topic is the empty string. */
export function namesFit(topic: string, owner: string): boolean {
  if (utf8Bytes(topic) > TOPIC_BYTES_MAX) return false;
  return owner !== '' && utf8Bytes(owner) <= OWNER_BYTES_MAX;
}

/** Value of a directory record: an owner's subscription to a topic. */
export interface Subscription {
  /** The owner's epoch on the topic. Records written in lower epochs are invalid. */
  readonly epoch: number;
  /** False after unsubscribing: records written in `epoch` are invalid too. */
  readonly active: boolean;
}

/** The last flag is always set, and is ignored when read. */
const SUBSCRIPTION = struct<Subscription & { readonly reserved: boolean }>({
  epoch: u48,
  active: flag,
  reserved: flag,
});

export const encodeSubscription = (value: Subscription) =>
  codec.encode(SUBSCRIPTION, { ...value, reserved: true }, 8);

/** Returns `undefined` if malformed. Later versions may append fields. */
export function decodeSubscription(bytes: Uint8Array): Subscription | undefined {
  const reader = new ByteReader(bytes);
  const epoch = reader.u48();
  const active = reader.u8() === 1;
  return !reader.failed && epoch > 0 ? { epoch, active } : undefined;
}
