import type { Prng } from '../../../base/prng.ts';
import type { RaftConfig } from './config.ts';
import { type VoteResult, voteResult } from './quorum.ts';
import { restSlackMs } from './rest.ts';
import type { RaftId } from './types.ts';

/**
 * Election timer, time of the last contact with the leader, and votes of the current campaign.
 *
 * The timeout is drawn from [1, 2) × `electionTimeoutMs` at every change of role or term, so that candidates
 * that split the vote once rarely do so again (Raft paper, 5.2).
 *
 * When a resting leader fails, its last heartbeat is older. The timeout then starts later by the largest difference, so
 * that a pause which is harmless for a busy leader is harmless at rest too. Its random part is halved in return, which
 * keeps the time from the failure to the election.
 */
export class Election {
  readonly #electionTimeoutMs: number;
  readonly #restSlackMs: number;
  readonly #prng: Prng;
  #timeoutMs = 0;
  #deadlineMs = 0;
  /** Time of the current leader's last message, plus the slack if it rests. Undefined if there is no leader. */
  #lastContactMs: number | undefined;
  readonly #votes = new Map<RaftId, boolean>();

  constructor(config: RaftConfig, prng: Prng) {
    this.#electionTimeoutMs = config.electionTimeoutMs;
    this.#restSlackMs = restSlackMs(config);
    this.#prng = prng;
  }

  get deadlineMs(): number {
    return this.#deadlineMs;
  }

  /** Starts a new randomized timeout and clears the votes. */
  reset(nowMs: number): void {
    this.#timeoutMs = this.#electionTimeoutMs + this.#prng.nextBelow(this.#electionTimeoutMs);
    this.#votes.clear();
    this.postpone(nowMs);
  }

  /** Restarts the current timeout: after contact with the leader, or after granting a vote. */
  postpone(nowMs: number): void {
    this.#deadlineMs = nowMs + this.#timeoutMs;
  }

  onLeaderContact(nowMs: number, isResting: boolean): void {
    if (isResting) {
      this.#lastContactMs = nowMs + this.#restSlackMs;
      this.#deadlineMs = this.#lastContactMs + (this.#electionTimeoutMs + this.#timeoutMs) / 2;
    } else {
      this.#lastContactMs = nowMs;
      this.postpone(nowMs);
    }
  }

  /** The leader's process has ended: campaign soon, at a random time to avoid a split vote. */
  onLeaderGone(nowMs: number): void {
    this.forgetLeader();
    this.#deadlineMs = nowMs + this.#prng.nextBelow(Math.ceil(this.#electionTimeoutMs / 4));
  }

  forgetLeader(): void {
    this.#lastContactMs = undefined;
  }

  /** Votes are denied to other candidates during this time (thesis, 4.2.3). */
  hasRecentLeader(nowMs: number): boolean {
    return (
      this.#lastContactMs !== undefined && nowMs - this.#lastContactMs < this.#electionTimeoutMs
    );
  }

  setDeadline(ms: number): void {
    this.#deadlineMs = ms;
  }

  /** Repeated replies of a voter are ignored. */
  record(voter: RaftId, granted: boolean): void {
    if (!this.#votes.has(voter)) this.#votes.set(voter, granted);
  }

  voteResult(voters: readonly RaftId[]): VoteResult {
    return voteResult(voters, this.#votes);
  }
}
