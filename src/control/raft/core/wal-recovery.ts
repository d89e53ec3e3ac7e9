import type { WalHead, WalRecord } from '../wire/wal-record.ts';
import type { HardState, LogEntry, LogIndex, RaftRestart, SnapshotMeta, Term } from './types.ts';
import type { SegmentScan } from './wal-scan.ts';

/** A scanned segment with a valid head record, which describes the state of the log where the segment starts. */
export interface RecoveredSegment extends SegmentScan {
  readonly file: string;
  readonly sequence: number;
  readonly head: WalHead;
}

/**
 * The log's last index and term, its base snapshot and the Raft hard state. Each new segment file starts with this
 * summary.
 */
export type LogState = Omit<WalHead, 'isReset'>;

export type WalRecovery =
  | {
      readonly kind: 'restart';
      readonly restart: RaftRestart;
      readonly state: LogState;
      /** True if the log was discarded, because it ends before the snapshot or conflicts with it. */
      readonly isReset: boolean;
      /** End of the valid part of the last segment. The frame after it is torn and was never acknowledged. */
      readonly torn: { readonly file: string; readonly offsetBytes: number } | undefined;
    }
  | {
      readonly kind: 'refused';
      readonly file: string;
      readonly offsetBytes: number;
      readonly reason: string;
    };

export const NO_SNAPSHOT: SnapshotMeta = { index: 0, term: 0, members: [] };
export const NO_HARD_STATE: HardState = { term: 0, vote: 0, commitIndex: 0 };

/**
 * Whether recovery can start at the log segment with this header, without reading older segments. It can if all earlier
 * entries are covered by `snapshot`, or if the log was reset at this segment.
 */
export function isSelfContained(head: WalHead, snapshot: SnapshotMeta): boolean {
  return head.isReset || head.lastIndex <= snapshot.index;
}

/**
 * Rebuilds the persistent Raft state (Ongaro's thesis, 3.8) from a snapshot and the write-ahead log.
 *
 * A member that silently forgets a vote or an acknowledged entry can cause committed data to be lost. Recovery must
 * therefore distinguish the normal effects of a crash, which it repairs, from corruption, which it refuses. It first
 * checks that the segments form an unbroken chain, then replays their records, and finally reconciles the result with
 * the snapshot. Snapshot and log are separate files, so a crash during installation can leave a log that ends before
 * the snapshot or conflicts with it. That log is discarded, as the installation would have done (5.1).
 *
 * Invariants:
 * - Only the last frame of the last segment may be torn, because each frame is durable before the next is written.
 * - The returned entries are contiguous, and start immediately after the snapshot.
 * - The returned commit index lies between the snapshot and the end of the log.
 * - The returned term is at least that of the stored hard state, and that of the snapshot.
 *
 * @param segments Oldest first, without unused preallocated ones. The first should satisfy `isSelfContained`.
 * @param snapshot The newest valid snapshot.
 */
export function recover(
  segments: readonly RecoveredSegment[],
  snapshot: SnapshotMeta,
): WalRecovery {
  const [first] = segments;
  if (first === undefined) return refused('', 0, 'the log is missing');
  const joined = checkContinuity(segments, snapshot);
  if (joined !== undefined) return joined;

  const replay = new Replay(first.head);
  for (const { file, head, records } of segments) {
    if (head.isReset) replay.reset(head);
    for (const { offsetBytes, record } of records) {
      const error = replay.apply(record);
      if (error !== undefined) return refused(file, offsetBytes, error);
    }
  }
  const last = segments[segments.length - 1] ?? first;
  if (replay.hardState.commitIndex > replay.lastIndex)
    return refused(last.file, last.usedBytes, 'committed entries are missing');
  if (replay.base.index > snapshot.index)
    return refused(last.file, 0, 'the snapshot at the start of the log is missing');
  return restartOf(replay, snapshot, last);
}

function refused(file: string, offsetBytes: number, reason: string): WalRecovery {
  return { kind: 'refused', file, offsetBytes, reason };
}

/** Checks that no segment is damaged or missing, and that each continues the previous one. */
function checkContinuity(
  segments: readonly RecoveredSegment[],
  snapshot: SnapshotMeta,
): WalRecovery | undefined {
  let before: RecoveredSegment | undefined;
  for (const [i, segment] of segments.entries()) {
    const { file, end, head, link } = segment;
    if (end.kind === 'damaged' || (end.kind === 'torn' && i < segments.length - 1))
      return refused(file, end.offsetBytes, 'the log is damaged');
    if (before === undefined) {
      if (!isSelfContained(head, snapshot))
        return refused(file, 0, `the log before entry ${head.lastIndex + 1} is missing`);
    } else if (segment.sequence !== before.sequence + 1) {
      return refused(file, 0, `segment ${before.sequence + 1} of the log is missing`);
    } else if (link !== before.endCrc) {
      return refused(before.file, before.usedBytes, 'the end of the segment is missing');
    }
    before = segment;
  }
  return undefined;
}

function restartOf(replay: Replay, snapshot: SnapshotMeta, last: RecoveredSegment): WalRecovery {
  const { base } = replay;
  // `base` is the snapshot metadata stored in the log itself. Prefer it if both have the same index: before the first
  // real snapshot, `snapshot` is an empty placeholder, and only `base` lists the group's initial members.
  const start = base.index === snapshot.index ? base : snapshot;
  const term = replay.termAt(start.index);
  if (term !== undefined && term !== start.term && replay.hardState.commitIndex >= start.index)
    return refused(last.file, 0, 'committed entries contradict the snapshot');
  const isReset = term !== start.term;
  const entries = isReset ? [] : replay.entriesAfter(start.index);
  const hardState = advancedTo(replay.hardState, start);
  const end = entries[entries.length - 1] ?? start;
  const torn =
    last.end.kind === 'torn' ? { file: last.file, offsetBytes: last.end.offsetBytes } : undefined;
  return {
    kind: 'restart',
    restart: { hardState, snapshot: start, entries },
    state: {
      hardState,
      base: isReset ? start : base,
      lastIndex: end.index,
      lastTerm: end.term,
    },
    isReset,
    torn,
  };
}

/**
 * Raises the term and commit index to those of the snapshot, in case we crashed after saving the snapshot but before
 * saving them. If the term rises, the vote is cleared. That is safe: had we voted in the newer term, that term would
 * already be on disk.
 */
function advancedTo({ term, vote, commitIndex }: HardState, snapshot: SnapshotMeta): HardState {
  return {
    term: Math.max(term, snapshot.term),
    vote: snapshot.term > term ? 0 : vote,
    commitIndex: Math.max(commitIndex, snapshot.index),
  };
}

/**
 * Rebuilds the Raft log from write-ahead records. A record that starts at an existing index first truncates the log
 * there.
 */
class Replay {
  hardState: HardState;
  base: SnapshotMeta;
  /** The log entries replayed so far, in index order and without gaps. */
  #entries: LogEntry[] = [];
  /** The log index (and below, the term) of the entry just before the first one in `#entries`. */
  #beforeIndex: LogIndex;
  #beforeTerm: Term;

  constructor(head: WalHead) {
    this.hardState = head.hardState;
    this.base = head.base;
    this.#beforeIndex = head.lastIndex;
    this.#beforeTerm = head.lastTerm;
  }

  get lastIndex(): LogIndex {
    return this.#beforeIndex + this.#entries.length;
  }

  reset(head: WalHead): void {
    this.hardState = head.hardState;
    this.base = head.base;
    this.#entries = [];
    this.#beforeIndex = head.lastIndex;
    this.#beforeTerm = head.lastTerm;
  }

  /** @returns An error message if the record would leave a gap in the log. */
  apply(record: WalRecord): string | undefined {
    if (record.kind === 'hard_state') this.hardState = record.hardState;
    if (record.kind !== 'entries') return undefined;
    const [first] = record.entries;
    if (first === undefined) return undefined;
    if (first.index > this.lastIndex + 1)
      return `entries ${this.lastIndex + 1} to ${first.index - 1} are missing`;
    if (first.index <= this.#beforeIndex) {
      // This record truncates the log at an index that lies in an older segment file, which recovery skipped. Discard
      // all entries replayed so far, and continue from that index. The term of the entry before it is unknown (0), but
      // is not needed, because the snapshot covers that entry.
      this.#entries = [];
      this.#beforeIndex = first.index - 1;
      this.#beforeTerm = 0;
    }
    this.#entries.length = first.index - this.#beforeIndex - 1;
    for (const entry of record.entries) this.#entries.push(entry);
    return undefined;
  }

  termAt(index: LogIndex): Term | undefined {
    if (index === this.base.index) return this.base.term;
    if (index === this.#beforeIndex) return this.#beforeTerm;
    return this.#entries[index - this.#beforeIndex - 1]?.term;
  }

  entriesAfter(index: LogIndex): LogEntry[] {
    return this.#entries.slice(Math.max(0, index - this.#beforeIndex));
  }
}
