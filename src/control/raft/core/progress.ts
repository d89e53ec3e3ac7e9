import { assert } from '../../../base/assert.ts';
import type { RaftConfig } from './config.ts';
import type { LogIndex } from './types.ts';

/**
 * A rejection of this index says that the follower has lost entries that it had acknowledged. No append causes one,
 * since every log matches at 0, and leaders of earlier versions ignore it.
 */
export const LOG_LOST_INDEX = 0;

/**
 * The leader's view of one follower's log.
 *
 * Invariant: `matchIndex < nextIndex`. Entries up to `matchIndex` are durable on the follower, entries from `nextIndex`
 * on were not sent yet, and those between are in flight or lost.
 *
 * - `probe`: the match index is unknown. One append at a time.
 * - `replicate`: the logs match. Appends are streamed; `nextIndex` advances on sending.
 * - `snapshot`: the next entry is compacted. No appends until the snapshot is sent.
 */
export class Progress {
  mode: 'probe' | 'replicate' | 'snapshot' = 'probe';
  matchIndex: LogIndex = 0;
  nextIndex: LogIndex;
  /** The follower's last message since this member became leader came then. */
  lastContactMs: number;
  /** Latest read round that the follower confirmed. */
  readRound = 0;
  /** Commit index in the last append sent. */
  sentCommitIndex: LogIndex = 0;
  /** The latest commit happened before this follower had acknowledged the entry. */
  missedQuorum = false;
  /** Send an empty append: if messages were lost, the follower rejects it, and probing starts. */
  probeDue = false;
  readonly inflights: Inflights;
  /** In `probe` mode: an append is in flight. Cleared by its reply or a heartbeat reply. */
  #probing = false;
  /** Lower bound for the index of the snapshot being sent. */
  #snapshotIndex: LogIndex = 0;
  /**
   * Congestion window, in appends. Halved when a stream is rejected, and raised by one for each append that advances
   * `matchIndex`, as in TCP. With a fixed window and reordered appends, each rejection would resend the whole window,
   * and late duplicates would be rejected in turn, forever.
   */
  #windowMessages: number;
  readonly #windowMessagesMax: number;

  constructor(config: RaftConfig, nextIndex: LogIndex, nowMs: number) {
    assert(nextIndex > 0, 'the first index is 1');
    this.nextIndex = nextIndex;
    this.lastContactMs = nowMs;
    this.#windowMessagesMax = config.inflightMessagesMax;
    this.#windowMessages = config.inflightMessagesMax;
    this.inflights = new Inflights(config.inflightMessagesMax, config.inflightBytesMax);
  }

  get paused(): boolean {
    if (this.mode === 'probe') return this.#probing;
    if (this.mode === 'snapshot' || this.inflights.full) return true;
    return this.inflights.count >= this.#windowMessages;
  }

  probe(): void {
    const beyond = this.mode === 'snapshot' ? this.#snapshotIndex : 0;
    this.#enter('probe');
    this.nextIndex = Math.max(this.matchIndex, beyond) + 1;
  }

  replicate(): void {
    this.#enter('replicate');
    this.nextIndex = this.matchIndex + 1;
  }

  snapshot(index: LogIndex): void {
    this.#enter('snapshot');
    this.#snapshotIndex = index;
  }

  /** Resumes with a probe, sent after the next reply of the follower. */
  snapshotSent(ok: boolean): void {
    if (this.mode !== 'snapshot') return;
    if (!ok) this.#snapshotIndex = 0;
    this.probe();
    this.#probing = true;
  }

  sent(lastIndex: LogIndex, bytes: number): void {
    if (this.mode === 'probe') {
      this.#probing = true;
      return;
    }
    if (lastIndex < this.nextIndex) return;
    this.nextIndex = lastIndex + 1;
    this.inflights.add(lastIndex, bytes);
  }

  matched(index: LogIndex): void {
    this.#probing = false;
    this.inflights.freeTo(index);
    if (index > this.matchIndex)
      this.#windowMessages = Math.min(this.#windowMessages + 1, this.#windowMessagesMax);
    this.nextIndex = Math.max(this.nextIndex, index + 1);
    this.matchIndex = Math.max(this.matchIndex, index);
  }

  /**
   * The follower rejected the append after `index`; its log cannot match beyond `matchIndexMax`. Rejections of
   * superseded appends are ignored.
   */
  rejected(index: LogIndex, matchIndexMax: LogIndex): void {
    if (index === LOG_LOST_INDEX && matchIndexMax < this.matchIndex) {
      this.#enter('probe');
      this.matchIndex = 0;
      this.nextIndex = matchIndexMax + 1;
    } else if (this.mode === 'replicate' && index > this.matchIndex) {
      this.#windowMessages = Math.max(1, Math.floor(this.#windowMessages / 2));
      this.probe();
    } else if (this.mode === 'probe' && this.nextIndex - 1 === index) {
      this.nextIndex = Math.max(Math.min(index, matchIndexMax + 1), this.matchIndex + 1);
      this.#probing = false;
    }
  }

  heartbeatAnswered(lastIndex: LogIndex): void {
    this.#probing = false;
    this.probeDue = this.mode === 'replicate' && this.matchIndex < lastIndex;
  }

  #enter(mode: Progress['mode']): void {
    this.mode = mode;
    this.#probing = false;
    this.probeDue = false;
    this.inflights.clear();
  }
}

interface Inflight {
  readonly lastIndex: LogIndex;
  readonly bytes: number;
}

/** Sent appends without a reply, in order: a sliding window limited in messages and bytes. */
export class Inflights {
  readonly #messagesMax: number;
  readonly #bytesMax: number;
  #inflights: Inflight[] = [];
  /** Number of acknowledged items at the front of `#inflights`. They are removed in batches, for amortized O(1). */
  #acked = 0;
  #bytes = 0;

  constructor(messagesMax: number, bytesMax: number) {
    this.#messagesMax = messagesMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#inflights.length - this.#acked;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get full(): boolean {
    return this.count >= this.#messagesMax || this.#bytes >= this.#bytesMax;
  }

  add(lastIndex: LogIndex, bytes: number): void {
    this.#inflights.push({ lastIndex, bytes });
    this.#bytes += bytes;
  }

  /** Removes appends that end at `index` or before. */
  freeTo(index: LogIndex): void {
    for (; this.count > 0; this.#acked++) {
      const { lastIndex, bytes } = this.#inflights[this.#acked] as Inflight;
      if (lastIndex > index) break;
      this.#bytes -= bytes;
    }
    if (this.#acked * 2 < this.#inflights.length) return;
    this.#inflights = this.#inflights.slice(this.#acked);
    this.#acked = 0;
  }

  clear(): void {
    this.#inflights = [];
    this.#acked = 0;
    this.#bytes = 0;
  }
}
