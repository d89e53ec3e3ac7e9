import type { Prng } from '../../../base/prng.ts';
import type { LogIndex, RaftId } from './types.ts';

/** Pending reads of one member: on the leader those without a confirmed round, on a follower those without a reply. */
export const READS_WAITING_MAX = 65_536;

/** A read index request, from a follower or from this member (`from` 0). */
export interface ReadRequest {
  readonly from: RaftId | 0;
  readonly request: number;
}

export interface ConfirmedRead extends ReadRequest {
  readonly index: LogIndex;
}

interface Round {
  readonly round: number;
  /** Commit index when the round started; covers everything committed before its requests arrived. */
  readonly index: LogIndex;
  readonly requests: readonly ReadRequest[];
}

/**
 * Pending reads on the leader (thesis, 6.4). Requests that arrive between two rounds share the next one. Heartbeat
 * replies of a quorum to a round prove that no other leader was elected before the round started, so `index` covers
 * every entry committed by then.
 *
 * Round numbers are never reused, and replies count only in their own term. If a retransmitted request kept its number,
 * a reply to the first transmission could wrongly confirm the second.
 */
export class ReadRounds {
  #round = 0;
  #pending: ReadRequest[] = [];
  #started: Round[] = [];
  #count = 0;

  /** Latest round; 0 before the first. */
  get round(): number {
    return this.#round;
  }

  get hasUnconfirmed(): boolean {
    return this.#started.length > 0;
  }

  /** @returns False if `READS_WAITING_MAX` is reached. */
  add(request: ReadRequest): boolean {
    if (this.#count >= READS_WAITING_MAX) return false;
    this.#count++;
    this.#pending.push(request);
    return true;
  }

  /** Starts a round for the pending requests. @returns False if there are none. */
  start(commitIndex: LogIndex): boolean {
    if (this.#pending.length === 0) return false;
    this.#started.push({ round: ++this.#round, index: commitIndex, requests: this.#pending });
    this.#pending = [];
    return true;
  }

  /** Completes `round` and all earlier ones. */
  confirm(round: number): readonly ConfirmedRead[] {
    const confirmed: ConfirmedRead[] = [];
    while ((this.#started[0]?.round ?? Number.POSITIVE_INFINITY) <= round) {
      const { index, requests } = this.#started.shift() as Round;
      for (const request of requests) confirmed.push({ ...request, index });
    }
    this.#count -= confirmed.length;
    return confirmed;
  }

  /** Removes and returns all requests: this member is no longer the leader. */
  abandon(): readonly ReadRequest[] {
    const requests = [...this.#started.flatMap((round) => round.requests), ...this.#pending];
    this.#started = [];
    this.#pending = [];
    this.#count = 0;
    return requests;
  }
}

interface Batch {
  readonly requests: readonly number[];
  readonly deadlineMs: number;
}

/** Pending reads on a follower. They are forwarded to the leader in batches, each as one `read_index` request. */
export class ForwardedReads {
  readonly #timeoutMs: number;
  #nextBatch: number;
  #pending: number[] = [];
  /** The batches are in the order of their deadlines. */
  readonly #sent = new Map<number, Batch>();
  #count = 0;

  constructor(timeoutMs: number, prng: Prng) {
    this.#timeoutMs = timeoutMs;
    // Random start: a late reply to a request sent before a restart must not match a new one.
    this.#nextBatch = prng.nextUint32() * 2 ** 20 + 1;
  }

  get deadlineMs(): number | undefined {
    return this.#sent.values().next().value?.deadlineMs;
  }

  /** @returns False if `READS_WAITING_MAX` is reached. */
  add(request: number): boolean {
    if (this.#count >= READS_WAITING_MAX) return false;
    this.#count++;
    this.#pending.push(request);
    return true;
  }

  /** Number of the `read_index` request to send for all pending reads; `undefined` if there are none. */
  takeBatch(nowMs: number): number | undefined {
    if (this.#pending.length === 0) return undefined;
    const batch = this.#nextBatch++;
    this.#sent.set(batch, { requests: this.#pending, deadlineMs: nowMs + this.#timeoutMs });
    this.#pending = [];
    return batch;
  }

  /** Removes and returns the reads of a batch; empty if it is unknown or has expired. */
  complete(batch: number): readonly number[] {
    const requests = this.#sent.get(batch)?.requests ?? [];
    this.#sent.delete(batch);
    this.#count -= requests.length;
    return requests;
  }

  /** Removes and returns the reads whose batches have timed out. */
  expire(nowMs: number): readonly number[] {
    const expired: number[] = [];
    for (const [batch, { deadlineMs }] of this.#sent) {
      if (deadlineMs > nowMs) break;
      expired.push(...this.complete(batch));
    }
    return expired;
  }

  /** Removes and returns all reads: the leader has changed. */
  abandon(): readonly number[] {
    const requests = [...this.#sent.values()].flatMap((batch) => batch.requests);
    requests.push(...this.#pending);
    this.#sent.clear();
    this.#pending = [];
    this.#count = 0;
    return requests;
  }
}
