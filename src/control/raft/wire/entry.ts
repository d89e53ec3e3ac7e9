import { assert } from '../../../base/assert.ts';
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { ByteCodec } from '../../../base/codec.ts';
import { codec } from '../../../base/codec.ts';
import { MEMBERSHIP } from './members.ts';
import type { EntryKind, HardState, LogEntry, RaftId, SnapshotMeta } from './records.ts';

/**
 * Encoding of log entries, hard state and snapshot metadata, shared by messages and storage. `n` is a varint:
 *
 *   entries     n count; if it is not 0: n first index, then for each entry
 *               u8 kind, n term minus previous term (first entry: the term), n length, data
 *
 * Version and checksum belong to the enclosing message or file.
 */

/** Largest proposal, plus space for its envelope. */
export const ENTRY_BYTES_MAX = 1_600 * 1_024;
/** The limit is above the number of entries that fit into `uncommittedBytesMax`. */
export const ENTRIES_MAX = 1_048_576;

/** Stored on disk: append only. */
const KIND_CODE: Readonly<Record<EntryKind, number>> = { noop: 0, command: 1, members: 2 };
const KIND_OF: readonly EntryKind[] = ['noop', 'command', 'members'];

/** Kind, and two varints of maximum length for term and data length. */
const ENTRY_HEADER_BYTES = 17;

export const HARD_STATE = codec.struct<HardState>({
  term: codec.varint(),
  vote: codec.u48 as ByteCodec<RaftId | 0>,
  commitIndex: codec.varint(),
});

export const SNAPSHOT_META = codec.struct<SnapshotMeta>({
  index: codec.varint(),
  term: codec.varint(),
  members: MEMBERSHIP,
});

export const ENTRIES = codec.define(writeEntries, readEntries);

/** Upper bound of what `writeEntries` writes. */
export function entriesBytes(entries: readonly LogEntry[]): number {
  let sum = 2 * ENTRY_HEADER_BYTES;
  for (const { data } of entries) sum += ENTRY_HEADER_BYTES + data.length;
  return sum;
}

/** @param entries Contiguous, with non-decreasing terms. */
function writeEntries(writer: ByteWriter, entries: readonly LogEntry[]): void {
  assert(entries.length <= ENTRIES_MAX, 'at most ENTRIES_MAX entries');
  writer.varint(entries.length);
  const first = entries[0];
  if (first === undefined) return;
  writer.varint(first.index);
  let index = first.index;
  let term = 0;
  for (const entry of entries) {
    assert(
      entry.index === index && entry.term >= term,
      'entries are contiguous, terms never decrease',
    );
    assert(entry.data.length <= ENTRY_BYTES_MAX, 'at most ENTRY_BYTES_MAX bytes per entry');
    writer.u8(KIND_CODE[entry.kind]);
    writer.varint(entry.term - term);
    writer.block(entry.data);
    term = entry.term;
    index++;
  }
}

/** The `data` of the entries are views of the reader's bytes. */
function readEntries(reader: ByteReader): readonly LogEntry[] {
  const count = reader.varint(ENTRIES_MAX);
  const entries: LogEntry[] = [];
  if (count === 0) return entries;
  const first = reader.varint(Number.MAX_SAFE_INTEGER - ENTRIES_MAX);
  if (first === 0) reader.fail();
  let term = 0;
  for (let i = 0; i < count && !reader.failed; i++) {
    const kind = KIND_OF[reader.u8()];
    term += reader.varint(Number.MAX_SAFE_INTEGER - term);
    const data = reader.block(ENTRY_BYTES_MAX);
    if (kind === undefined || term === 0) reader.fail();
    else entries.push({ index: first + i, term, kind, data });
  }
  return entries;
}
