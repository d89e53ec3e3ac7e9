import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { codec } from '../../../base/codec.ts';
import { ENTRIES, entriesBytes, HARD_STATE, SNAPSHOT_META } from './entry.ts';
import type { HardState, LogEntry, LogIndex, SnapshotMeta, Term } from './records.ts';

/**
 * Content of a frame: records up to the end of the frame.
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

const HARD_STATE_BYTES_MAX = 64;

/** A hard state is stored with its length. */
const STORED_STATE = codec.define<HardState>(
  (writer, state) => writer.block(codec.encode(HARD_STATE, state, 24)),
  (reader) =>
    (codec.decode(HARD_STATE, reader.block(HARD_STATE_BYTES_MAX)) ?? reader.fail()) as HardState,
);

const HEAD = codec.struct<WalHead>({
  isReset: codec.flag,
  lastIndex: codec.varint(),
  lastTerm: codec.varint(),
  hardState: STORED_STATE,
  base: SNAPSHOT_META,
});

/** Codes are never reused. */
const RECORD = codec.union<WalRecord>({
  head: [1, { head: HEAD }],
  hard_state: [2, { hardState: STORED_STATE }],
  entries: [3, { entries: ENTRIES }],
});

export function encodeWalRecords(records: readonly WalRecord[]): Buffer {
  let sizeBytes = 0;
  for (const record of records) {
    if (record.kind === 'entries') sizeBytes += 1 + entriesBytes(record.entries);
    else sizeBytes += record.kind === 'head' ? 512 : 32;
  }
  const writer = new ByteWriter(sizeBytes);
  for (const record of records) RECORD.write(writer, record);
  return writer.finish();
}

/** Returns `undefined` if malformed. The `data` of entries are views of `bytes`. */
export function decodeWalRecords(bytes: Uint8Array): WalRecord[] | undefined {
  const reader = new ByteReader(bytes);
  const records: WalRecord[] = [];
  while (reader.remaining > 0) records.push(RECORD.read(reader));
  return reader.done ? records : undefined;
}
