import { assert } from '../../base/assert.js';
import { ByteReader, ByteWriter, UINT48_MAX, utf8Bytes } from '../../base/bytes.js';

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

/**
 * A gossip message is one byte of version and one delta:
 *
 *   version u8 | delta
 *   delta: topic text8 | owner text8 | epoch u48 | from u48 | to u48 | count u32 | count x event
 *   event: key text8 | seq u48 | size u16 (0xffff: a tombstone) | value
 */
export function encodeGossip(delta: Delta): Buffer {
  const writer = new ByteWriter();
  writer.u8(VERSION);
  writeDelta(writer, delta, delta.events);
  return writer.finish();
}

/** Never throws. The values are views into `bytes`. */
export function decodeGossip(bytes: Uint8Array): Delta | DeltaDrop {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== VERSION) return 'delta_version';
  const delta = readDelta(reader);
  return delta !== undefined && reader.done ? delta : 'delta_malformed';
}

/** Encoded size. */
export function eventBytes(event: RecordEvent): number {
  return 1 + utf8Bytes(event.key) + 6 + 2 + (event.value?.length ?? 0);
}

/** Writes a delta with `events`, which may be a part of its events. */
export function writeDelta(
  writer: ByteWriter,
  head: DeltaHead,
  events: readonly RecordEvent[],
): void {
  assert(events.length <= EVENTS_MAX, 'a delta contains at most EVENTS_MAX events');
  writer.text8(head.topic);
  writer.text8(head.owner);
  writer.u48(head.epoch);
  writer.u48(head.from);
  writer.u48(head.to);
  writer.u32(events.length);
  for (const { key, seq, value } of events) {
    writer.text8(key);
    writer.u48(seq);
    writer.u16(value === undefined ? TOMBSTONE : value.length);
    if (value !== undefined) writer.bytes(value);
  }
}

/** Returns `undefined` if the bytes violate the layout or the rules of {@link Delta}. */
export function readDelta(reader: ByteReader): Delta | undefined {
  const topic = reader.text8();
  const owner = reader.text8();
  const epoch = reader.u48();
  const from = reader.u48();
  const to = reader.u48();
  const count = reader.u32();
  if (reader.failed || count > EVENTS_MAX || count > to - from) return undefined;
  if (!namesFit(topic, owner) || from > to || epoch === 0) return undefined;

  const events: RecordEvent[] = [];
  let before = from;
  for (let i = 0; i < count; i++) {
    const key = reader.text8();
    const seq = reader.u48();
    const size = reader.u16();
    if (size !== TOMBSTONE && size > VALUE_BYTES_MAX) return undefined;
    const value = size === TOMBSTONE ? undefined : reader.bytes(size);
    if (reader.failed || key === '' || seq <= before || seq > to) return undefined;
    before = seq;
    events.push({ key, seq, value });
  }
  return { topic, owner, epoch, from, to, events };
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
  /** The owner takes part in rounds. Releases before 0.5 do not, and omit this field. */
  readonly takesRounds: boolean;
}

const SUBSCRIPTION_BYTES = 8;

/** epoch u48 | active u8 | rounds u8 */
export function encodeSubscription(subscription: Subscription): Buffer {
  const writer = new ByteWriter(SUBSCRIPTION_BYTES);
  writer.u48(subscription.epoch);
  writer.u8(subscription.active ? 1 : 0);
  writer.flag(subscription.takesRounds);
  return writer.finish();
}

/** Returns `undefined` if malformed. Later versions may append fields. */
export function decodeSubscription(bytes: Uint8Array): Subscription | undefined {
  const reader = new ByteReader(bytes);
  const epoch = reader.u48();
  const active = reader.u8() === 1;
  const takesRounds = reader.remaining > 0 && reader.u8() === 1;
  const isValid = !reader.failed && epoch > 0 && epoch <= UINT48_MAX;
  return isValid ? { epoch, active, takesRounds } : undefined;
}
