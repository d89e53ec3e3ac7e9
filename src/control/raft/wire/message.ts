import { assert } from '../../../base/assert.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { codec } from '../../../base/codec.ts';
import { ENTRIES, entriesBytes, SNAPSHOT_META } from './entry.ts';
import { RAFT_ID } from './members.ts';
import type { RaftMessage } from './records.ts';

/** A batch is one byte with the version, and a list of messages. Length and integrity are the transport's job. */
export const MESSAGES_MAX = 4_096;

const VERSION = 1;

const { flag, list, union, varint, where } = codec;
const n = varint();

/** The limit leaves space for a pre-vote's term, which is one higher. */
const TERM = where(varint(Number.MAX_SAFE_INTEGER - 1), (term) => term !== 0);
const ENVELOPE = { from: RAFT_ID, to: RAFT_ID, term: TERM };
const VOTE = { ...ENVELOPE, lastIndex: n, lastTerm: n, transfer: flag };
const VOTE_REPLY = { ...ENVELOPE, granted: flag };

/** Codes are never reused. */
const MESSAGE = union<RaftMessage>({
  pre_vote: [0, VOTE],
  pre_vote_reply: [1, VOTE_REPLY],
  vote: [2, VOTE],
  vote_reply: [3, VOTE_REPLY],
  append: [4, { ...ENVELOPE, prevIndex: n, prevTerm: n, commitIndex: n, entries: ENTRIES }],
  append_reply: [5, { ...ENVELOPE, index: n, accepted: flag, hintIndex: n, hintTerm: n }],
  heartbeat: [6, { ...ENVELOPE, commitIndex: n, readRound: n }],
  heartbeat_reply: [7, { ...ENVELOPE, readRound: n }],
  snapshot: [8, { ...ENVELOPE, meta: SNAPSHOT_META }],
  timeout_now: [9, ENVELOPE],
  read_index: [10, { ...ENVELOPE, request: n }],
  read_index_reply: [11, { ...ENVELOPE, request: n, index: n }],
  rest_heartbeat: [12, { ...ENVELOPE, commitIndex: n, readRound: n }],
});
const MESSAGES = list(n, MESSAGES_MAX, MESSAGE);

/** Upper bound for a message without entries and membership. */
const MESSAGE_BYTES = 64;

/** Upper bound of the encoded size, for cutting batches. Does not cover the membership of a `snapshot`. */
export function messageBytes(message: RaftMessage): number {
  return MESSAGE_BYTES + (message.kind === 'append' ? entriesBytes(message.entries) : 0);
}

/** @param messages At most `MESSAGES_MAX`. */
export function encodeMessages(messages: readonly RaftMessage[]): Uint8Array {
  assert(messages.length <= MESSAGES_MAX, 'at most MESSAGES_MAX messages');
  const writer = new ByteWriter(messages.reduce((sum, m) => sum + messageBytes(m), 8));
  writer.u8(VERSION);
  MESSAGES.write(writer, messages);
  return writer.finish();
}

/** Returns `undefined` if any message is malformed. The `data` of entries are views of `bytes`. */
export function decodeMessages(bytes: Uint8Array): readonly RaftMessage[] | undefined {
  return bytes[0] === VERSION ? codec.decode(MESSAGES, bytes.subarray(1)) : undefined;
}

/** Returns whether a batch that cannot be decoded has a version or a kind of message that was added later. */
export function isNewerBatch(bytes: Uint8Array): boolean {
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  if (version !== VERSION) return version > VERSION;
  for (let left = reader.varint(MESSAGES_MAX); left > 0 && !reader.failed; left--)
    if (MESSAGE.read(reader) === undefined) return true;
  return false;
}
