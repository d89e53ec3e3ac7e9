import type { RaftId, RaftMessage } from './types.ts';

/** Age at which a batch is due. Far below the heartbeat interval, but long enough to span several commits. */
export const APPEND_DELAY_MS = 20;

type Append = Extract<RaftMessage, { readonly kind: 'append' }>;

interface Batch {
  readonly appends: Append[];
  readonly deadlineMs: number;
}

/**
 * Delays the appends that no commit is waiting for, so that several share a packet and a disk flush (ADR 93).
 *
 * A client that writes sequentially gives the leader nothing to batch (thesis, 10.2.2): every entry costs each follower
 * an append, a flush and a commit notification. Two kinds of append can wait:
 *
 * - A commit notification, which is an append without entries. The next append usually supersedes it.
 * - New entries for a trailing follower: one that was not part of the latest commit's quorum. That quorum receives them
 *   immediately. If one of its members stalls, the batch is released and the two swap roles.
 *
 * Messages to one peer keep their order. Raft tolerates delayed and lost messages, so safety does not depend on any
 * decision made here. The leader's inflight window bounds the size of a batch.
 */
export class SendBatcher {
  readonly #isTrailing: (follower: RaftId) => boolean;
  readonly #send: (message: RaftMessage) => void;
  readonly #batches = new Map<RaftId, Batch>();

  constructor(isTrailing: (follower: RaftId) => boolean, send: (message: RaftMessage) => void) {
    this.#isTrailing = isTrailing;
    this.#send = send;
  }

  get isEmpty(): boolean {
    return this.#batches.size === 0;
  }

  add(message: RaftMessage, nowMs: number): void {
    if (message.kind !== 'append') {
      // Reads and leadership transfers are waiting for the followers to be current.
      this.release();
      this.#send(message);
      return;
    }
    const batch = this.#batches.get(message.to) ?? {
      appends: [],
      deadlineMs: nowMs + APPEND_DELAY_MS,
    };
    if (supersedes(message, batch.appends.at(-1))) batch.appends.pop();
    batch.appends.push(message);
    if (this.#canWait(message)) this.#batches.set(message.to, batch);
    else this.#sendBatch(message.to, batch);
  }

  /** Sends the batches that are due by `untilMs`; by default, all of them. */
  release(untilMs = Number.POSITIVE_INFINITY): void {
    if (this.isEmpty) return;
    for (const [to, batch] of this.#batches)
      if (batch.deadlineMs <= untilMs) this.#sendBatch(to, batch);
  }

  #canWait({ to, entries, prevIndex, commitIndex }: Append): boolean {
    if (entries.length === 0) return true;
    // Entries join a batch but never start one, so an isolated write reaches all followers immediately.
    if (!this.#batches.has(to)) return false;
    // Entries that are already committed belong to a follower's catch-up, which must run at full speed.
    return prevIndex >= commitIndex && this.#isTrailing(to);
  }

  #sendBatch(to: RaftId, { appends }: Batch): void {
    this.#batches.delete(to);
    for (const append of appends) this.#send(append);
  }
}

/** An empty append is redundant before one that checks the same log position: the commit index only grows. */
function supersedes(next: Append, last: Append | undefined): boolean {
  return last?.entries.length === 0 && last.term === next.term && last.prevIndex === next.prevIndex;
}
