import { assert, unreachable } from '../../../base/assert.ts';
import type { Core } from '../../../base/core.ts';
import { Prng } from '../../../base/prng.ts';
import { encodeMembers } from '../wire/members.ts';
import { type RaftConfig, validate } from './config.ts';
import { Inbox } from './inbox.ts';
import type { Leadership } from './leadership.ts';
import { bytesOf, RaftLog } from './log.ts';
import { LogTail } from './log-tail.ts';
import { applyChange, MembershipHistory, membershipsIn } from './membership.ts';
import { PendingWrites } from './pending-writes.ts';
import { Roles } from './roles.ts';
import type { RaftState } from './state.ts';
import type {
  FollowerStatus,
  HardState,
  LogIndex,
  MemberChange,
  Membership,
  ProposalOutcome,
  ProposalRefusal,
  RaftDropCounts,
  RaftId,
  RaftInput,
  RaftReady,
  RaftRestart,
  RaftStatus,
  SnapshotMeta,
  Term,
} from './types.ts';

/**
 * One member of a raft group: the Raft paper's algorithm, with extensions from Ongaro's thesis (pre-vote, leadership
 * transfer, single-server membership changes, read index, leader writes its disk in parallel with replication).
 *
 * Appends are sent by `takeReady`, so that entries proposed since the last call share a message.
 */
export class Raft implements Core<RaftInput, RaftReady> {
  readonly #state: RaftState;
  readonly #roles: Roles;
  readonly #inbox: Inbox;
  readonly #tail: LogTail;
  /** Last entries passed on in `committed`, and reported back by `applied`. */
  #deliveredIndex: LogIndex;
  #appliedIndex: LogIndex;

  // Collected for the next `Ready`, in addition to what `#roles` collects.
  #restore: SnapshotMeta | undefined;
  #proposals: ProposalOutcome[] = [];

  /**
   * A single voter campaigns at its first timeout, which is immediate.
   * @throws AssertionFailed for an invalid configuration or restart state.
   */
  constructor(config: RaftConfig, restart: RaftRestart, nowMs: number) {
    validate(config);
    this.#state = stateOf(config, restart);
    this.#roles = new Roles(this.#state, new Prng(config.seed), nowMs);
    this.#inbox = new Inbox(this.#roles, (meta) => this.#onRestore(meta));
    this.#tail = new LogTail(config.tailBytes);
    this.#deliveredIndex = restart.snapshot.index;
    this.#appliedIndex = restart.snapshot.index;
  }

  /** Ignored messages by reason. */
  get drops(): Readonly<RaftDropCounts> {
    return this.#roles.drops;
  }

  get lastIndex(): LogIndex {
    return this.#state.log.lastIndex;
  }

  /** Returns `undefined` if compacted or beyond the end. */
  termAt(index: LogIndex): Term | undefined {
    return this.#state.log.termAt(index);
  }

  status(): RaftStatus {
    const { config, term, leader, commitIndex, members, readOnly } = this.#state;
    const { role, leaderReady } = this.#roles;
    const { id } = config;
    return { id, role, term, leader, commitIndex, members: members.current, leaderReady, readOnly };
  }

  /** Empty unless this member is the leader. */
  followers(): readonly FollowerStatus[] {
    return this.#roles.leadership?.followers(this.#roles.nowMs) ?? [];
  }

  /** Whether this member is the leader, and made its latest commit without waiting for `follower`. */
  isTrailing(follower: RaftId): boolean {
    return this.#roles.leadership?.isTrailing(follower) ?? false;
  }

  nextDeadlineMs(): number | undefined {
    const { leadership, election, forwardedReads } = this.#roles;
    if (leadership !== undefined) return leadership.deadlineMs;
    return Math.min(election.deadlineMs, forwardedReads.deadlineMs ?? Number.POSITIVE_INFINITY);
  }

  step(input: RaftInput, nowMs: number): void {
    assert(nowMs >= this.#roles.nowMs, 'time never decreases');
    this.#roles.nowMs = nowMs;
    switch (input.kind) {
      case 'timeout':
        this.#onTimeout();
        break;
      case 'message':
        this.#inbox.receive(input.message);
        break;
      case 'propose':
        this.#onPropose(input.token, input.data);
        break;
      case 'propose_members':
        this.#onProposeMembers(input.token, input.change);
        break;
      case 'persisted':
        this.#onPersisted(input.persistId);
        break;
      case 'applied':
        this.#onApplied(input.index);
        break;
      case 'compact':
        this.#onCompact(input.meta, input.keepEntries);
        break;
      case 'read':
        this.#onRead(input.request);
        break;
      case 'transfer':
        this.#transfer(input.to);
        break;
      case 'peer_gone':
        this.#onPeerGone(input.peer);
        break;
      case 'peer_unreachable':
        this.#roles.leadership?.onUnreachable(input.peer);
        break;
      case 'snapshot_sent':
        this.#roles.leadership?.onSnapshotSent(input.to, input.ok);
        break;
      case 'read_only':
        this.#onReadOnly(input.on);
        break;
      case 'may_rest':
        this.#state.mayRest = input.on;
        break;
      case 'campaign':
        if (this.#roles.canCampaign) this.#roles.preCampaign();
        break;
      default:
        unreachable(input);
    }
  }

  takeReady(): RaftReady {
    const { log, writes, commitIndex } = this.#state;
    const roles = this.#roles;
    this.#flush();
    const write = writes.take(log, this.#hardState);
    const persist = 'sendNow' in write ? undefined : write;
    if ('sendNow' in write) for (const message of write.sendNow) roles.messages.push(message);

    const deliverTo = Math.min(commitIndex, writes.stableIndex);
    const committed = log.slice(this.#deliveredIndex + 1, deliverTo);
    this.#deliveredIndex = Math.max(this.#deliveredIndex, deliverTo);
    for (const entry of committed) this.#tail.onCommitted(entry);
    const ready: RaftReady = {
      messages: roles.messages,
      persist,
      restore: this.#restore,
      committed,
      proposals: this.#proposals,
      reads: roles.reads,
      snapshots: roles.leadership?.takeSnapshots() ?? [],
      status: roles.statusChanged ? this.status() : undefined,
    };
    roles.messages = [];
    roles.reads = [];
    roles.statusChanged = false;
    this.#restore = undefined;
    this.#proposals = [];
    return ready;
  }

  get #hardState(): HardState {
    const { term, vote, commitIndex } = this.#state;
    return { term, vote, commitIndex };
  }

  #flush(): void {
    const { leadership, leaderReady, forwardedReads, nowMs } = this.#roles;
    if (leadership !== undefined) {
      leadership.flush(this.#roles, leaderReady, nowMs);
      this.#answerReads(leadership);
    } else if (this.#state.leader !== 0) {
      const request = forwardedReads.takeBatch(nowMs);
      if (request !== undefined)
        this.#roles.send(this.#state.leader, { kind: 'read_index', request });
    }
  }

  // Timeouts, peers and disk space

  #onTimeout(): void {
    const roles = this.#roles;
    for (const request of roles.forwardedReads.expire(roles.nowMs))
      roles.reads.push({ request, index: undefined });
    if (roles.leadership !== undefined) this.#onLeaderTimeout(roles.leadership);
    else if (roles.nowMs >= roles.election.deadlineMs) this.#onElectionTimeout();
  }

  #onElectionTimeout(): void {
    if (this.#roles.canCampaign) this.#roles.preCampaign();
    // Also forgets the leader: its timeout has expired.
    else this.#roles.becomeFollower(this.#state.term, 0);
  }

  #onLeaderTimeout(leadership: Leadership): void {
    const roles = this.#roles;
    if (!leadership.onTimeout(roles, roles.nowMs)) roles.becomeFollower(this.#state.term, 0);
    else if (this.#state.readOnly && leadership.transferee === 0) this.#transfer();
  }

  #onPeerGone(peer: RaftId): void {
    const roles = this.#roles;
    roles.leadership?.onUnreachable(peer);
    if (roles.role !== 'follower' || this.#state.leader !== peer) return;
    roles.setLeader(0);
    roles.election.onLeaderGone(roles.nowMs);
  }

  #onReadOnly(on: boolean): void {
    if (this.#state.readOnly === on) return;
    this.#state.readOnly = on;
    this.#roles.statusChanged = true;
    if (on) this.#transfer();
  }

  #transfer(to?: RaftId): void {
    const { leadership, nowMs } = this.#roles;
    const target = to ?? leadership?.bestFollower(nowMs) ?? 0;
    if (target !== 0) leadership?.transfer(target, this.#roles, nowMs);
  }

  // Storage and state machine

  #onPersisted(persistId: number): void {
    const { writes, term, config } = this.#state;
    writes.persisted(persistId);
    const { durable } = writes;
    if (this.#roles.role === 'candidate' && durable.term === term && durable.vote === config.id)
      this.#roles.recordVote(config.id, true);
    this.#roles.tryCommit();
  }

  #onApplied(index: LogIndex): void {
    assert(index <= this.#deliveredIndex, 'applied entries were delivered');
    this.#appliedIndex = Math.max(this.#appliedIndex, index);
    if (this.#tail.evictableIndex > this.#state.log.base.index) this.#evict();
  }

  /**
   * Drops applied entries from memory without waiting for a snapshot; they remain on disk. A leader keeps those that any
   * follower lacks. If a follower needs evicted entries later, it is sent a snapshot that is taken on demand.
   */
  #evict(): void {
    const matched = this.followers().map(({ matchIndex }) => matchIndex);
    this.#compactTo(Math.min(this.#tail.evictableIndex, this.#appliedIndex, ...matched));
  }

  #onCompact(meta: SnapshotMeta, keepEntries: number): void {
    assert(meta.index <= this.#appliedIndex, 'snapshot covers applied entries only');
    this.#compactTo(meta.index - keepEntries);
  }

  #compactTo(index: LogIndex): void {
    const { log, members } = this.#state;
    if (index <= log.base.index) return;
    log.compactTo(index);
    members.compactTo(index);
  }

  #onRestore(meta: SnapshotMeta): void {
    const { log, writes, members } = this.#state;
    assert(meta.index > this.#state.commitIndex, 'the state machine never goes back');
    log.reset(meta);
    writes.reset(meta);
    members.reset(meta);
    this.#state.commitIndex = meta.index;
    this.#deliveredIndex = meta.index;
    this.#appliedIndex = meta.index;
    this.#restore = meta;
    this.#roles.statusChanged = true;
  }

  // Proposals

  #onPropose(token: number, data: Uint8Array): void {
    const refused = this.#refusal(bytesOf(data));
    if (refused !== undefined) this.#proposals.push({ token, refused });
    else {
      const { index, term } = this.#roles.appendOwn('command', data);
      this.#proposals.push({ token, index, term });
    }
  }

  #refusal(bytes: number): ProposalRefusal | undefined {
    const { readOnly, members, config } = this.#state;
    const { leadership } = this.#roles;
    if (leadership === undefined) return 'not_leader';
    if (leadership.transferee !== 0 || !members.isVoter(config.id)) return 'transferring';
    if (readOnly) return 'read_only';
    return leadership.canAppend(bytes) ? undefined : 'overloaded';
  }

  #onProposeMembers(token: number, change: MemberChange): void {
    const next = applyChange(this.#state.members.current, change);
    const refused = this.#refusal(0) ?? this.#changeRefusal(change, next);
    if (refused !== undefined || next === undefined) {
      this.#proposals.push({ token, refused: refused ?? 'members_invalid' });
      return;
    }
    const { index, term } = this.#roles.appendOwn('members', encodeMembers(next));
    this.#roles.changeMembers(index, next);
    // With one voter fewer, existing replies may already make a quorum.
    this.#roles.tryCommit();
    this.#proposals.push({ token, index, term });
  }

  #changeRefusal(change: MemberChange, next: Membership | undefined): ProposalRefusal | undefined {
    const { members, commitIndex, log, config } = this.#state;
    // Two leaders with concurrent changes, each unaware of the other's, could have quorums that do not overlap. A
    // committed entry of this term proves that no change of an earlier leader can still be committed.
    if (!this.#roles.leaderReady || members.index > commitIndex) return 'members_busy';
    if (next === undefined) return 'members_invalid';
    if (change.kind !== 'promote') return undefined;
    const learner = this.followers().find(({ id }) => id === change.id);
    // A new learner counts as active, and a short log is within the lag, even if the learner cannot be reached.
    const hasReplied = learner?.active === true && learner.matchIndex > 0;
    const hasCaughtUp = hasReplied && log.lastIndex - learner.matchIndex <= config.learnerLagMax;
    return hasCaughtUp ? undefined : 'learner_behind';
  }

  // Reads

  #onRead(request: number): void {
    const { leadership, forwardedReads, reads } = this.#roles;
    const accepted = leadership
      ? leadership.rounds.add({ from: 0, request })
      : this.#state.leader !== 0 && forwardedReads.add(request);
    if (!accepted) reads.push({ request, index: undefined });
  }

  #answerReads(leadership: Leadership): void {
    for (const { from, request, index } of leadership.confirmedReads()) {
      if (from === 0) this.#roles.reads.push({ request, index });
      else this.#roles.send(from, { kind: 'read_index_reply', request, index });
    }
  }
}

function stateOf(config: RaftConfig, { hardState, snapshot, entries }: RaftRestart): RaftState {
  const log = new RaftLog(snapshot, entries);
  const steps = membershipsIn(entries);
  assert(steps !== undefined, 'memberships in the stored log are valid');
  const members = new MembershipHistory(snapshot);
  for (const step of steps) members.add(step);
  // A write torn between entries and hard state: this member had sent nothing in the newer term yet.
  const isBehind = hardState.term < log.lastTerm;
  const onDisk = isBehind ? { ...hardState, term: log.lastTerm, vote: 0 as const } : hardState;
  return {
    config,
    log,
    members,
    writes: new PendingWrites(onDisk, log.lastIndex),
    term: onDisk.term,
    vote: onDisk.vote,
    leader: 0,
    commitIndex: Math.max(snapshot.index, Math.min(hardState.commitIndex, log.lastIndex)),
    readOnly: false,
    mayRest: false,
  };
}
