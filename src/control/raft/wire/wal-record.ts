import { ByteReader, ByteWriter } from '../../../base/bytes.js';
import {
  decodeHardState,
  encodeHardState,
  entriesBytes,
  readEntries,
  readSnapshotMeta,
  writeEntries,
  writeSnapshotMeta,
} from './entry.js';
import type { HardState, LogEntry, LogIndex, SnapshotMeta, Term } from './records.js';

/**
 * Content of a frame: records up to the end of the frame.
 *
 *   1 head        u8 reset, n last index, n last term, n length, hard state, snapshot
 *   2 hard state  n length, hard state
 *   3 entries     entries
 *
 * The first record of a segment, and only that one, is its head: the state of the log at the start of the segment, so
 * that earlier segments can be deleted.
 */
export interface WalHead {
  /** The log restarts here after `base`. Earlier segments are void. */
  readonly isReset: boolean;
  /** End of the log at the start of this segment. */
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  readonly hardState: HardState;
  /** Snapshot after which the log last restarted. */
  readonly base: SnapshotMeta;
}

export type WalRecord =
  | { readonly kind: 'head'; readonly head: WalHead }
  | { readonly kind: 'hard_state'; readonly hardState: HardState }
  | { readonly kind: 'entries'; readonly entries: readonly LogEntry[] };

/** Stored on disk: append only. */
const HEAD = 1;
const HARD_STATE = 2;
const ENTRIES = 3;

const HARD_STATE_BYTES_MAX = 64;

export function encodeWalRecords(records: readonly WalRecord[]): Buffer {
  let sizeBytes = 0;
  for (const record of records) {
    if (record.kind === 'entries') sizeBytes += 1 + entriesBytes(record.entries);
    else sizeBytes += record.kind === 'head' ? 512 : 32;
  }
  const writer = new ByteWriter(sizeBytes);
  for (const record of records) writeRecord(writer, record);
  return writer.finish();
}

/** Returns `undefined` if malformed. The `data` of entries are views of `bytes`. */
export function decodeWalRecords(bytes: Uint8Array): WalRecord[] | undefined {
  const reader = new ByteReader(bytes);
  const records: WalRecord[] = [];
  while (reader.remaining > 0) {
    const record = readRecord(reader);
    if (record === undefined) return undefined;
    records.push(record);
  }
  return reader.done ? records : undefined;
}

function writeRecord(writer: ByteWriter, record: WalRecord): void {
  switch (record.kind) {
    case 'head':
      writer.u8(HEAD);
      writer.u8(record.head.isReset ? 1 : 0);
      writer.varint(record.head.lastIndex);
      writer.varint(record.head.lastTerm);
      writer.block(encodeHardState(record.head.hardState));
      writeSnapshotMeta(writer, record.head.base);
      break;
    case 'hard_state':
      writer.u8(HARD_STATE);
      writer.block(encodeHardState(record.hardState));
      break;
    case 'entries':
      writer.u8(ENTRIES);
      writeEntries(writer, record.entries);
      break;
  }
}

function readRecord(reader: ByteReader): WalRecord | undefined {
  switch (reader.u8()) {
    case HEAD: {
      const isReset = reader.u8() === 1;
      const lastIndex = reader.varint();
      const lastTerm = reader.varint();
      const hardState = decodeHardState(reader.block(HARD_STATE_BYTES_MAX));
      const base = readSnapshotMeta(reader);
      if (hardState === undefined || reader.failed) return undefined;
      return { kind: 'head', head: { isReset, lastIndex, lastTerm, hardState, base } };
    }
    case HARD_STATE: {
      const hardState = decodeHardState(reader.block(HARD_STATE_BYTES_MAX));
      return hardState === undefined ? undefined : { kind: 'hard_state', hardState };
    }
    case ENTRIES: {
      const entries = readEntries(reader);
      return reader.failed ? undefined : { kind: 'entries', entries };
    }
    default:
      return undefined;
  }
}
