import { assert } from '../../../base/assert.ts';
import type { RaftLog } from './log.ts';
import type { HardState, LogIndex, RaftMessage, RaftPersist, SnapshotMeta } from './types.ts';

interface Inflight {
  readonly persistId: number;
  readonly hardState: HardState | undefined;
  /** The log is durable up to here once this write completes. Lowered if the log is truncated meanwhile. */
  stableIndex: LogIndex;
}

/**
 * Tracks which part of the in-memory Raft state is durable.
 *
 * Raft requires the term, the vote and log entries to be on disk before other members rely on them (Ongaro's thesis,
 * 3.8). Blocking on each write would stall heartbeats and replication (10.2.1), so the core changes its state in memory
 * and continues. `take` turns the accumulated changes into a numbered write, and `persisted` reports its completion.
 * Writes complete in order, so a message that depends on the current state simply waits for the latest write.
 *
 * The difficult case is a new leader replacing entries whose write is still in flight: that write's completion says
 * nothing about the entries that now have those indexes. See `truncateFrom`.
 *
 * Invariants:
 * - `stableIndex <= submittedIndex <= log.lastIndex`.
 * - Up to `stableIndex`, the disk has the same log as memory, and no write in flight will change that.
 * - A message passed to `sendAfter` is released only when all earlier changes to term, vote and log are durable.
 */
export class PendingWrites {
  #stableIndex: LogIndex;
  #submittedIndex: LogIndex;
  #submitted: HardState;
  #durable: HardState;
  #reset: SnapshotMeta | undefined;
  #messages: RaftMessage[] = [];
  readonly #inflights: Inflight[] = [];
  #lastPersistId = 0;

  /** Starts from the state already on disk. @param lastIndex Index of the last log entry stored there. */
  constructor(hardState: HardState, lastIndex: LogIndex) {
    this.#submitted = hardState;
    this.#durable = hardState;
    this.#stableIndex = lastIndex;
    this.#submittedIndex = lastIndex;
  }

  /** Index of the last entry that is durable on this member. */
  get stableIndex(): LogIndex {
    return this.#stableIndex;
  }

  get durable(): HardState {
    return this.#durable;
  }

  /** Holds `message` back until all changes made so far to the term, vote and log have been written to disk. */
  sendAfter(message: RaftMessage): void {
    this.#messages.push(message);
  }

  /** Records that the log was truncated: entries from `index` on must be written again before they count as durable. */
  truncateFrom(index: LogIndex): void {
    this.#stableIndex = Math.min(this.#stableIndex, index - 1);
    this.#submittedIndex = Math.min(this.#submittedIndex, index - 1);
    // Disk writes in flight must not mark the truncated entries as durable when they complete, so lower their indexes
    // too. Checking the entry's term at completion would not be enough: a later leader may restore the same entry in
    // memory while a queued write is about to overwrite it on disk (an ABA problem).
    for (const inflight of this.#inflights)
      inflight.stableIndex = Math.min(inflight.stableIndex, index - 1);
  }

  /** Records that an installed snapshot, which is already durable, has replaced the log. */
  reset(meta: SnapshotMeta): void {
    this.truncateFrom(meta.index + 1);
    this.#reset = meta;
    this.#stableIndex = meta.index;
    this.#submittedIndex = meta.index;
  }

  /**
   * Returns the next write with the messages that wait for it. The write is empty if its messages only wait for earlier
   * writes. If there is nothing to write or wait for, returns the messages to send immediately.
   */
  take(log: RaftLog, now: HardState): RaftPersist | { readonly sendNow: readonly RaftMessage[] } {
    const entries = log.slice(this.#submittedIndex + 1, log.lastIndex);
    const reset = this.#reset;
    const hardState = this.#isDue(now, entries.length > 0 || reset !== undefined) ? now : undefined;
    const messages = this.#messages;
    this.#messages = [];
    const idle = entries.length === 0 && reset === undefined && hardState === undefined;
    if (idle && (messages.length === 0 || this.#inflights.length === 0))
      return { sendNow: messages };

    const persistId = ++this.#lastPersistId;
    this.#inflights.push({ persistId, hardState, stableIndex: log.lastIndex });
    this.#submittedIndex = log.lastIndex;
    this.#reset = undefined;
    if (hardState !== undefined) this.#submitted = hardState;
    return { persistId, entries, reset, hardState, messages };
  }

  persisted(persistId: number): void {
    assert(persistId <= this.#lastPersistId, 'persisted write was submitted');
    while (this.#inflights.length > 0 && (this.#inflights[0] as Inflight).persistId <= persistId) {
      const { stableIndex, hardState } = this.#inflights.shift() as Inflight;
      this.#stableIndex = Math.max(this.#stableIndex, stableIndex);
      if (hardState !== undefined) this.#durable = hardState;
    }
  }

  /**
   * Whether the hard state must be written. The commit index can be learned again after a restart, so it is only saved
   * along with other changes, and never causes a flush of its own.
   */
  #isDue(now: HardState, hasOtherChanges: boolean): boolean {
    const { term, vote, commitIndex } = this.#submitted;
    return (
      now.term !== term || now.vote !== vote || (hasOtherChanges && now.commitIndex !== commitIndex)
    );
  }
}
