import { assert } from '../../../base/assert.ts';
import { lostError, type RaftError, refusalError, unknownOutcome } from '../core/errors.ts';
import type {
  LogEntry,
  LogIndex,
  ProposalOutcome,
  RaftId,
  SnapshotMeta,
  Term,
} from '../core/types.ts';

/** Limits for proposals that are not applied yet. */
const PROPOSALS_MAX = 32_768;
const PROPOSALS_BYTES_MAX = 64 << 20;

interface Waiter {
  readonly sizeBytes: number;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: RaftError) => void;
}

interface Appended extends Waiter {
  readonly term: Term;
}

/** Pending proposals: by token until the core has appended them, then by log index. */
export class Proposals {
  readonly #submitted = new Map<number, Waiter>();
  readonly #appended = new Map<LogIndex, Appended>();
  #nextToken = 1;
  #bytes = 0;
  #appliedTerm: Term = 0;

  get count(): number {
    return this.#submitted.size + this.#appended.size;
  }

  /** @throws RaftError RAFT_OVERLOADED (as a rejection). */
  add(sizeBytes: number, propose: (token: number) => void): Promise<unknown> {
    if (this.count >= PROPOSALS_MAX || this.#bytes + sizeBytes > PROPOSALS_BYTES_MAX)
      return Promise.reject(refusalError('overloaded', 0));
    return new Promise((resolve, reject) => {
      const token = this.#nextToken++;
      this.#bytes += sizeBytes;
      this.#submitted.set(token, { sizeBytes, resolve, reject });
      propose(token);
    });
  }

  /** @param leader Current leader, for the error. */
  onOutcome(outcome: ProposalOutcome, leader: RaftId | 0): void {
    const waiter = this.#submitted.get(outcome.token);
    if (waiter === undefined) return;
    this.#submitted.delete(outcome.token);
    if ('refused' in outcome) {
      this.#bytes -= waiter.sizeBytes;
      waiter.reject(refusalError(outcome.refused, leader));
      return;
    }
    // An earlier proposal with this index was truncated by another leader. A member that still has it may become leader
    // and commit it.
    this.#settle(outcome.index)?.reject(unknownOutcome());
    this.#appended.set(outcome.index, { ...waiter, term: outcome.term });
  }

  onApplied(entry: LogEntry, result: unknown): void {
    if (entry.term > this.#appliedTerm) {
      this.#appliedTerm = entry.term;
      if (this.#appended.size > 0) this.#onTerm(entry.term, entry.index);
    }
    const waiter = this.#settle(entry.index);
    if (waiter === undefined) return;
    assert(waiter.term === entry.term, 'an entry is of the term of its leader');
    waiter.resolve(result);
  }

  /** A snapshot replaced the state: the results of the entries that it covers are unknown. */
  onRestored({ index, term }: SnapshotMeta): void {
    for (const [at] of this.#appended) if (at <= index) this.#settle(at)?.reject(unknownOutcome());
    this.#appliedTerm = Math.max(this.#appliedTerm, term);
    this.#onTerm(term, index + 1);
  }

  /** Rejects proposals of earlier terms: their outcome is unknown. */
  forgetBefore(term: Term): void {
    for (const [index, waiter] of this.#appended)
      if (waiter.term < term) this.#settle(index)?.reject(unknownOutcome());
  }

  /** @param error For proposals that were not appended. */
  close(error: RaftError): void {
    for (const { reject } of this.#submitted.values()) reject(error);
    for (const { reject } of this.#appended.values()) reject(unknownOutcome());
    this.#submitted.clear();
    this.#appended.clear();
    this.#bytes = 0;
  }

  /** Terms never decrease along the log: entries of earlier terms at `from` or later are lost. */
  #onTerm(term: Term, from: LogIndex): void {
    for (const [index, waiter] of this.#appended)
      if (index >= from && waiter.term < term) this.#settle(index)?.reject(lostError());
  }

  #settle(index: LogIndex): Appended | undefined {
    const waiter = this.#appended.get(index);
    if (waiter === undefined) return undefined;
    this.#appended.delete(index);
    this.#bytes -= waiter.sizeBytes;
    return waiter;
  }
}
