import { assert } from '../../../base/assert.ts';
import type { LogEntry, LogIndex, Term } from './types.ts';

/** Overhead per entry in memory and messages, so that empty entries count towards the limits too. */
const ENTRY_OVERHEAD_BYTES = 64;

/** Size of an entry with this data, as counted by all byte limits. */
export function bytesOf(data: Uint8Array): number {
  return ENTRY_OVERHEAD_BYTES + data.length;
}

/** Logs that share a position are identical up to it (log matching; Raft paper, figure 3). */
export interface LogPosition {
  readonly index: LogIndex;
  readonly term: Term;
}

/**
 * The log since the last compaction, held in memory.
 *
 * Invariant: `entries[i].index === base.index + 1 + i`, and terms never decrease. `base` is the last compacted
 * position, which the state machine has applied or a snapshot covers.
 */
export class RaftLog {
  #base: LogPosition;
  #entries: LogEntry[];

  constructor(base: LogPosition, entries: readonly LogEntry[]) {
    this.#base = { index: base.index, term: base.term };
    this.#entries = [];
    for (const entry of entries) this.append(entry);
  }

  get base(): LogPosition {
    return this.#base;
  }

  get lastIndex(): LogIndex {
    return this.#base.index + this.#entries.length;
  }

  get lastTerm(): Term {
    return this.#entries.at(-1)?.term ?? this.#base.term;
  }

  /** Returns `undefined` if compacted or beyond the end. */
  termAt(index: LogIndex): Term | undefined {
    if (index === this.#base.index) return this.#base.term;
    return this.#entries[index - this.#base.index - 1]?.term;
  }

  has(position: LogPosition): boolean {
    return this.termAt(position.index) === position.term;
  }

  /** Entries `first` to `last`, both included and in the log; empty if `last < first`. */
  slice(first: LogIndex, last: LogIndex): readonly LogEntry[] {
    if (last < first) return [];
    assert(first > this.#base.index && last <= this.lastIndex, 'the entries are in the log');
    return this.#entries.slice(first - this.#base.index - 1, last - this.#base.index);
  }

  /** Entries from `first` up to `bytesMax`, but at least one if any exists. */
  batch(first: LogIndex, bytesMax: number): readonly LogEntry[] {
    const start = first - this.#base.index - 1;
    assert(start >= 0, 'the entries are in the log');
    let end = start;
    for (let bytes = 0; end < this.#entries.length; end++) {
      bytes += bytesOf((this.#entries[end] as LogEntry).data);
      if (bytes > bytesMax && end > start) break;
    }
    return this.#entries.slice(start, end);
  }

  append(entry: LogEntry): void {
    assert(entry.index === this.lastIndex + 1, 'entries are contiguous');
    assert(entry.term >= this.lastTerm, 'terms never decrease');
    this.#entries.push(entry);
  }

  /** Removes `index` and all later entries. */
  truncateFrom(index: LogIndex): void {
    assert(index > this.#base.index, 'compacted entries are committed');
    this.#entries.length = Math.min(this.#entries.length, index - this.#base.index - 1);
  }

  /** Discards entries up to and including `index`, which must be applied. */
  compactTo(index: LogIndex): void {
    const term = this.termAt(index);
    assert(term !== undefined, 'compacted index is in the log');
    this.#entries = this.#entries.slice(index - this.#base.index);
    this.#base = { index, term };
  }

  /** Replaces the log with an empty one that follows a snapshot. */
  reset(base: LogPosition): void {
    this.#base = { index: base.index, term: base.term };
    this.#entries = [];
  }

  /** Returns whether a candidate whose log ends at `last` is at least as up-to-date as this log (Raft paper, 5.4.1). */
  isUpToDate(last: LogPosition): boolean {
    return (
      last.term > this.lastTerm || (last.term === this.lastTerm && last.index >= this.lastIndex)
    );
  }

  /**
   * Returns the last position with an index up to `limit.index` and a term up to `limit.term`. A log that contains
   * `limit` cannot match this one after that position, so a rejected probe skips a whole term instead of one entry.
   * Follower and leader both use it. The returned term is 0 if it was compacted.
   */
  findConflictByTerm(limit: LogPosition): LogPosition {
    let index = Math.min(limit.index, this.lastIndex);
    while (index > this.#base.index && (this.termAt(index) as Term) > limit.term) index--;
    const term = this.termAt(index);
    return { index, term: term === undefined || term > limit.term ? 0 : term };
  }

  /** Returns the first of `entries` that this log lacks. Their predecessor is in the log. */
  firstNew(entries: readonly LogEntry[]): LogEntry | undefined {
    return entries.find((entry) => !this.has(entry));
  }
}
