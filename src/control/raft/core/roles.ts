import { assert } from '../../../base/assert.ts';
import type { Prng } from '../../../base/prng.ts';
import type { MessageBody } from '../wire/records.ts';
import { Election } from './election.ts';
import { Leadership } from './leadership.ts';
import { ForwardedReads } from './read-index.ts';
import type { Outbox, RaftState } from './state.ts';
import {
  type EntryKind,
  type LogEntry,
  type LogIndex,
  type Membership,
  noDrops,
  type RaftDrop,
  type RaftId,
  type RaftMessage,
  type RaftReady,
  type RaftRole,
  type Term,
} from './types.ts';

const NO_DATA = new Uint8Array(0);

/**
 * Role of one member and the transitions between roles:
 *
 *             timeout                pre-votes of a quorum      votes of a quorum, own vote durable
 *   follower ──────────► pre_candidate ──────────► candidate ──────────► leader
 *      ▲                       │                       │                    │
 *      └───────────────────────┴───────────────────────┴────────────────────┘
 *        leader of this term found, higher term seen, election lost, or leader without a responsive quorum
 */
export class Roles implements Outbox {
  readonly state: RaftState;
  readonly election: Election;
  /** Reads of this member that its leader confirms. */
  readonly forwardedReads: ForwardedReads;
  /** Ignored messages by reason. */
  readonly drops = noDrops();
  nowMs: number;
  role: RaftRole = 'follower';
  /** Set exactly while `role` is `leader`. */
  leadership: Leadership | undefined;
  /** True once an entry of the current term is committed. */
  leaderReady = false;

  // Collected for the next `Ready`.
  messages: RaftMessage[] = [];
  reads: RaftReady['reads'][number][] = [];
  statusChanged = true;

  constructor(state: RaftState, prng: Prng, nowMs: number) {
    this.state = state;
    this.nowMs = nowMs;
    this.forwardedReads = new ForwardedReads(state.config.electionTimeoutMs, prng);
    this.election = new Election(state.config, prng);
    this.election.reset(nowMs);
    if (this.isOnlyVoter) this.election.setDeadline(nowMs);
  }

  // Messages

  send(to: RaftId, body: MessageBody, term = this.state.term): void {
    this.messages.push(this.#addressed(to, body, term));
  }

  /** Sends once everything this member has written so far is durable: for votes and append replies. */
  sendDurably(to: RaftId, body: MessageBody): void {
    this.state.writes.sendAfter(this.#addressed(to, body, this.state.term));
  }

  drop(reason: RaftDrop): void {
    this.drops[reason]++;
  }

  #addressed(to: RaftId, body: MessageBody, term: Term): RaftMessage {
    return { from: this.state.config.id, to, term, ...body } as RaftMessage;
  }

  // Follower

  becomeFollower(term: Term, leader: RaftId | 0): void {
    if (term > this.state.term) this.#setTerm(term, 0);
    this.#setRole('follower');
    this.setLeader(leader);
    if (leader !== 0) this.election.onLeaderContact(this.nowMs, false);
  }

  setLeader(leader: RaftId | 0): void {
    if (leader === 0) this.election.forgetLeader();
    if (leader === this.state.leader) return;
    this.state.leader = leader;
    this.statusChanged = true;
    for (const request of this.forwardedReads.abandon())
      this.reads.push({ request, index: undefined });
  }

  // Candidate

  get isOnlyVoter(): boolean {
    const { members, config } = this.state;
    return members.voters.length === 1 && members.isVoter(config.id);
  }

  /** With a full disk this member could not store its own vote. A single voter has no alternative. */
  get canCampaign(): boolean {
    const { members, config, readOnly, commitIndex } = this.state;
    if (this.leadership !== undefined || !members.isElectable(config.id, commitIndex)) return false;
    return !readOnly || this.isOnlyVoter;
  }

  /** Pre-vote: only a member that could win raises the term and so disrupts the others (thesis, 9.6). */
  preCampaign(): void {
    this.#setRole('pre_candidate');
    this.setLeader(0);
    const body = { kind: 'pre_vote', ...this.#lastPosition, transfer: false } as const;
    for (const voter of this.#otherVoters) this.send(voter, body, this.state.term + 1);
    this.recordVote(this.state.config.id, true);
  }

  /**
   * Vote requests are sent only after the new term is durable. Otherwise this member could crash, forget the term and
   * campaign in it again with a shorter log, and votes granted for the longer log would count for the shorter one.
   *
   * @param transfer True if the leader asked for this election: voters then grant votes despite a live leader.
   */
  campaign(transfer: boolean): void {
    this.#setTerm(this.state.term + 1, this.state.config.id);
    this.#setRole('candidate');
    this.setLeader(0);
    const body = { kind: 'vote', ...this.#lastPosition, transfer } as const;
    for (const voter of this.#otherVoters) this.sendDurably(voter, body);
  }

  recordVote(voter: RaftId, granted: boolean): void {
    this.election.record(voter, granted);
    const result = this.election.voteResult(this.state.members.voters);
    if (result === 'lost') this.becomeFollower(this.state.term, 0);
    if (result !== 'won') return;
    if (this.role === 'pre_candidate') this.campaign(false);
    else this.#becomeLeader();
  }

  get #lastPosition(): { readonly lastIndex: LogIndex; readonly lastTerm: Term } {
    return { lastIndex: this.state.log.lastIndex, lastTerm: this.state.log.lastTerm };
  }

  get #otherVoters(): readonly RaftId[] {
    return this.state.members.voters.filter((voter) => voter !== this.state.config.id);
  }

  // Leader

  #becomeLeader(): void {
    this.#setRole('leader');
    this.setLeader(this.state.config.id);
    // Entries of earlier terms are committed indirectly, through an entry of this term (Raft paper, 5.4.2).
    this.appendOwn('noop', NO_DATA);
    this.leadership = new Leadership(this.state, this.nowMs);
  }

  appendOwn(kind: EntryKind, data: Uint8Array): LogEntry {
    const { log, term } = this.state;
    const entry = { index: log.lastIndex + 1, term, kind, data };
    log.append(entry);
    this.leadership?.onAppended(entry);
    return entry;
  }

  /** A membership takes effect when it is appended, not when it is committed. */
  changeMembers(index: LogIndex, members: Membership): void {
    this.state.members.add({ index, members });
    this.statusChanged = true;
    this.leadership?.membersChanged(this.nowMs);
  }

  /** Advances the commit index to what a quorum has. */
  tryCommit(): void {
    const { log, term, members, commitIndex, config } = this.state;
    const index = this.leadership?.quorumIndex() ?? 0;
    // An entry of an earlier term may be on a quorum and still be replaced (Raft paper, figure 8).
    if (index <= commitIndex || log.termAt(index) !== term) return;
    this.commitTo(index);
    this.leaderReady = true;
    if (members.isVoter(config.id) || members.index > index) return;
    this.leadership?.handOff(this, this.nowMs);
    this.becomeFollower(term, 0);
  }

  commitTo(index: LogIndex): void {
    const { commitIndex, log } = this.state;
    if (index <= commitIndex) return;
    assert(index <= log.lastIndex, 'committed entries are in the log');
    this.leadership?.onCommitted(log.slice(commitIndex + 1, index));
    this.state.commitIndex = index;
    this.statusChanged = true;
  }

  #setTerm(term: Term, vote: RaftId | 0): void {
    assert(term > this.state.term, 'terms only increase');
    this.state.term = term;
    this.state.vote = vote;
    this.statusChanged = true;
  }

  #setRole(role: RaftRole): void {
    for (const { from, request } of this.leadership?.rounds.abandon() ?? [])
      if (from === 0) this.reads.push({ request, index: undefined });
    if (role !== this.role) this.statusChanged = true;
    this.leadership = undefined;
    this.leaderReady = false;
    this.role = role;
    this.election.reset(this.nowMs);
  }
}
