import { assert, unreachable } from '../../../base/assert.js';
import { ByteReader, ByteWriter } from '../../../base/bytes.js';
import {
  entriesBytes,
  readEntries,
  readSnapshotMeta,
  writeEntries,
  writeSnapshotMeta,
} from './entry.js';
import type { MessageBody, RaftId, RaftMessage } from './records.js';

/**
 * Encoding of a batch of messages (`n` is a varint):
 *
 *   u8 version, n count, then for each message: u8 kind, u48 from, u48 to, n term, body
 *
 *   pre_vote, vote               n last index, n last term, u8 transfer
 *   pre_vote_reply, vote_reply   u8 granted
 *   append                       n previous index, n previous term, n commit index, entries
 *   append_reply                 n index, u8 accepted, n hint index, n hint term
 *   heartbeat                    n commit index, n read round
 *   heartbeat_reply              n read round
 *   snapshot                     snapshot metadata
 *   timeout_now                  (empty)
 *   read_index                   n request
 *   read_index_reply             n request, n index
 *
 * Length and integrity are the transport's job.
 */

export const MESSAGES_MAX = 4_096;

const VERSION = 1;

/** Position is the code on the wire: append only. */
const KINDS = [
  'pre_vote',
  'pre_vote_reply',
  'vote',
  'vote_reply',
  'append',
  'append_reply',
  'heartbeat',
  'heartbeat_reply',
  'snapshot',
  'timeout_now',
  'read_index',
  'read_index_reply',
] as const satisfies readonly RaftMessage['kind'][];

const CODE_OF = new Map<RaftMessage['kind'], number>(KINDS.map((kind, code) => [kind, code]));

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
  writer.varint(messages.length);
  for (const message of messages) writeMessage(writer, message);
  return writer.finish();
}

/** Returns `undefined` if any message is malformed. The `data` of entries are views of `bytes`. */
export function decodeMessages(bytes: Uint8Array): RaftMessage[] | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== VERSION) return undefined;
  const messages = reader.list(reader.varint(), MESSAGES_MAX, () => readMessage(reader));
  return reader.done ? messages : undefined;
}

export function writeMessage(writer: ByteWriter, message: RaftMessage): void {
  writer.u8(CODE_OF.get(message.kind) as number);
  writer.u48(message.from);
  writer.u48(message.to);
  writer.varint(message.term);
  writeBody(writer, message);
}

function writeBody(writer: ByteWriter, message: RaftMessage): void {
  switch (message.kind) {
    case 'pre_vote':
    case 'vote':
      writer.varint(message.lastIndex);
      writer.varint(message.lastTerm);
      writer.flag(message.transfer);
      break;
    case 'pre_vote_reply':
    case 'vote_reply':
      writer.flag(message.granted);
      break;
    case 'append':
      writer.varint(message.prevIndex);
      writer.varint(message.prevTerm);
      writer.varint(message.commitIndex);
      writeEntries(writer, message.entries);
      break;
    case 'append_reply':
      writer.varint(message.index);
      writer.flag(message.accepted);
      writer.varint(message.hintIndex);
      writer.varint(message.hintTerm);
      break;
    case 'heartbeat':
      writer.varint(message.commitIndex);
      writer.varint(message.readRound);
      break;
    case 'heartbeat_reply':
      writer.varint(message.readRound);
      break;
    case 'snapshot':
      writeSnapshotMeta(writer, message.meta);
      break;
    case 'timeout_now':
      break;
    case 'read_index':
      writer.varint(message.request);
      break;
    case 'read_index_reply':
      writer.varint(message.request);
      writer.varint(message.index);
      break;
    default:
      unreachable(message);
  }
}

/** Returns whether a batch that cannot be decoded has a version or a kind of message that was added later. */
export function isNewerBatch(bytes: Uint8Array): boolean {
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  if (version !== VERSION) return version > VERSION;
  for (let left = reader.varint(MESSAGES_MAX); left > 0 && !reader.failed; left--) {
    const code = reader.u8();
    if (code >= KINDS.length) return true;
    readMessage(reader, code);
  }
  return false;
}

/** The result is invalid if `reader.failed`. */
export function readMessage(reader: ByteReader, code = reader.u8()): RaftMessage {
  const kind = KINDS[code];
  const from = reader.u48() as RaftId;
  const to = reader.u48() as RaftId;
  // Leaves space for a pre-vote's term, which is one higher.
  const term = reader.varint(Number.MAX_SAFE_INTEGER - 1);
  if (kind === undefined || from === 0 || to === 0 || term === 0) reader.fail();
  return { from, to, term, ...readBody(reader, kind ?? 'timeout_now') };
}

function readBody(reader: ByteReader, kind: RaftMessage['kind']): MessageBody {
  switch (kind) {
    case 'pre_vote':
    case 'vote':
      return {
        kind,
        lastIndex: reader.varint(),
        lastTerm: reader.varint(),
        transfer: reader.flag(),
      };
    case 'pre_vote_reply':
    case 'vote_reply':
      return { kind, granted: reader.flag() };
    case 'append':
      return {
        kind,
        prevIndex: reader.varint(),
        prevTerm: reader.varint(),
        commitIndex: reader.varint(),
        entries: readEntries(reader),
      };
    case 'append_reply':
      return {
        kind,
        index: reader.varint(),
        accepted: reader.flag(),
        hintIndex: reader.varint(),
        hintTerm: reader.varint(),
      };
    case 'heartbeat':
      return { kind, commitIndex: reader.varint(), readRound: reader.varint() };
    case 'heartbeat_reply':
      return { kind, readRound: reader.varint() };
    case 'snapshot':
      return { kind, meta: readSnapshotMeta(reader) };
    case 'timeout_now':
      return { kind };
    case 'read_index':
      return { kind, request: reader.varint() };
    case 'read_index_reply':
      return { kind, request: reader.varint(), index: reader.varint() };
    default:
      return unreachable(kind);
  }
}
