import type {
  HardState,
  LogEntry,
  LogIndex,
  Membership,
  RaftRestart,
  SnapshotMeta,
} from '../../core/types.ts';
import { encodeMembers } from '../../wire/members.ts';

/** One write of a `RaftPersist`. Atomic: after a crash the storage has all of it, or nothing. */
export interface StorageWrite {
  /** Contiguous; the first index is at most one after the stored log (or after `reset`). */
  readonly entries: readonly LogEntry[];
  readonly reset: SnapshotMeta | undefined;
  /** `commitIndex` is at most the last index of the log after this write. */
  readonly hardState: HardState | undefined;
}

/** `full`: the disk is full; neither this write nor later queued ones were stored. Writing may be retried. */
export type StorageFailure =
  { readonly kind: 'full' } | { readonly kind: 'failed'; readonly error: Error };

/** Stable storage of one member: log, hard state and snapshots. */
export interface RaftStorage {
  /** State found when the storage was opened. */
  readonly restart: RaftRestart;
  /** Removes the entries from `restart`, so that the storage does not keep the whole recovered log in memory. */
  releaseRestart(): void;
  /**
   * Queues a write. Writes become durable in order; queued writes share a flush. `durable` is called once per write, in
   * order, and never synchronously. After `failed` the process must exit: a failed fsync leaves the content of the disk
   * unknown, so it is never retried.
   */
  write(write: StorageWrite, durable: (failure?: StorageFailure) => void): void;
  /**
   * Stores a snapshot of the local state machine atomically, and removes old ones.
   * @throws RaftStorageError RAFT_STORAGE_FULL: nothing was changed.
   */
  saveSnapshot(
    meta: SnapshotMeta,
    data: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): Promise<void>;
  /** The latest snapshot; `undefined` if there is none. */
  openSnapshot(): Promise<SnapshotReader | undefined>;
  /**
   * Starts or resumes receiving a snapshot from the leader. Abandons an earlier unfinished one.
   *
   * @param digest SHA-256 of the content. Required for resuming: two leaders may encode the same state differently.
   */
  receiveSnapshot(
    meta: SnapshotMeta,
    sizeBytes: number,
    digest?: Uint8Array,
  ): Promise<SnapshotWriter>;
  /** Allows removing segments without entries after `index`: a snapshot covers them. */
  compact(index: LogIndex): void;
  stats(): StorageStats;
  /** Completes queued writes first. */
  close(): Promise<void>;
}

export interface SnapshotReader {
  readonly meta: SnapshotMeta;
  /** Size of the decrypted content. */
  readonly sizeBytes: number;
  /** SHA-256 of the decrypted content. */
  readonly digest: Uint8Array;
  /** Up to `lengthBytes` from `offsetBytes`; empty at the end. @throws RaftStorageError RAFT_STORAGE_CORRUPT */
  read(offsetBytes: number, lengthBytes: number): Promise<Uint8Array>;
  close(): Promise<void>;
}

export interface SnapshotWriter {
  /** Bytes already stored by an interrupted attempt: continue here. */
  readonly offsetBytes: number;
  write(chunk: Uint8Array): Promise<void>;
  /** Resolves when the snapshot is durable. @throws Error if size or digest differ from those announced. */
  finish(): Promise<void>;
  /** Closes the writer. Stored bytes are kept for another attempt. */
  abandon(): Promise<void>;
}

export interface StorageStats {
  readonly segments: number;
  readonly bytes: number;
  readonly flushes: number;
  readonly entriesWritten: number;
  /** Duration of recent flushes, in milliseconds: median and maximum. */
  readonly flushMsP50: number;
  readonly flushMsMax: number;
  readonly full: boolean;
}

/**
 * Appends a membership to the stored log, in a new term and without consensus. On empty storage this bootstraps a
 * group. On existing storage it recovers a group that has lost its quorum for good: all entries of this log become
 * committed.
 *
 * Call it only while no `RaftNode` uses the storage, and reopen the storage afterwards.
 */
export async function forceMembership(storage: RaftStorage, members: Membership): Promise<void> {
  const { hardState, snapshot, entries } = storage.restart;
  const last = entries.at(-1) ?? snapshot;
  const term = Math.max(hardState.term, last.term) + 1;
  const failure = await new Promise<StorageFailure | undefined>((resolve) => {
    storage.write(
      {
        entries: [{ index: last.index + 1, term, kind: 'members', data: encodeMembers(members) }],
        reset: undefined,
        hardState: { term, vote: 0, commitIndex: hardState.commitIndex },
      },
      resolve,
    );
  });
  if (failure?.kind === 'failed') throw failure.error;
  if (failure?.kind === 'full') throw new Error('disk full: free space, then try again');
}
