/** Encodes parts of messages and files on their own. The product has them only inside these. */
import { codec } from '../../../../src/base/codec.ts';
import { ENTRIES, HARD_STATE, SNAPSHOT_META } from '../../../../src/control/raft/wire/entry.ts';
import type {
  HardState,
  LogEntry,
  SnapshotMeta,
} from '../../../../src/control/raft/wire/records.ts';

export const encodeEntries = (entries: readonly LogEntry[]): Uint8Array =>
  codec.encode(ENTRIES, entries);
export const decodeEntries = (bytes: Uint8Array) => codec.decode(ENTRIES, bytes);
export const encodeSnapshotMeta = (meta: SnapshotMeta): Uint8Array =>
  codec.encode(SNAPSHOT_META, meta);
export const decodeSnapshotMeta = (bytes: Uint8Array) => codec.decode(SNAPSHOT_META, bytes);
export const encodeHardState = (state: HardState): Uint8Array => codec.encode(HARD_STATE, state);
export const decodeHardState = (bytes: Uint8Array) => codec.decode(HARD_STATE, bytes);
