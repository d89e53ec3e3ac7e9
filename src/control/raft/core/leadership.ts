import { assert } from '../../../base/assert.js';
import { bytesOf } from './log.js';
import { Progress } from './progress.js';
import { quorumOf, reachedByQuorum } from './quorum.js';
import { type ConfirmedRead, ReadRounds } from './read-index.js';
import type { Outbox, RaftState } from './state.js';
import type { FollowerStatus, LogEntry, LogIndex, RaftDrop, RaftId, RaftMessage } from './types.js';

type Reply<Kind extends RaftMessage['kind']> = Extract<RaftMessage, { readonly kind: Kind }>;

/** Leader state: created when an election is won, discarded on stepping down. */
export class Leadership {
  readonly rounds = new ReadRounds();
  readonly #state: RaftState;
  readonly #progress = new Map<RaftId, Progress>();
  readonly #needSnapshot = new Set<RaftId>();
  #heartbeatDeadlineMs: number;
  #quorumDeadlineMs: number;
  #quorumCheckedMs: number;
  #checkSkipped = false;
  /** Target of a leadership transfer in progress; 0 if none. */
  #transferee: RaftId | 0 = 0;
  #transferDeadlineMs = Number.POSITIVE_INFINITY;
  #uncommittedBytes = 0;

  /** The leader's no-op entry must already be in the log. */
  constructor(state: RaftState, nowMs: number) {
    this.#state = state;
    this.#heartbeatDeadlineMs = nowMs + state.config.heartbeatMs;
    this.#quorumDeadlineMs = nowMs + state.config.electionTimeoutMs;
    this.#quorumCheckedMs = nowMs;
    for (const entry of state.log.slice(state.commitIndex + 1, state.log.lastIndex))
      this.#uncommittedBytes += bytesOf(entry.data);
    this.membersChanged(nowMs);
  }

  get transferee(): RaftId | 0 {
    return this.#transferee;
  }

  get deadlineMs(): number | undefined {
    const ms = Math.min(
      this.#heartbeatDeadlineMs,
      this.#quorumDeadlineMs,
      this.#transferDeadlineMs,
    );
    return this.#progress.size === 0 ? undefined : ms;
  }

  follows(id: RaftId): boolean {
    return this.#progress.has(id);
  }

  followers(nowMs: number): FollowerStatus[] {
    const sinceMs = nowMs - this.#state.config.electionTimeoutMs;
    return [...this.#progress].map(([id, { matchIndex, mode, lastContactMs }]) => ({
      id,
      matchIndex,
      mode,
      active: lastContactMs >= sinceMs,
    }));
  }

  /** Adjusts the set of followers to the membership in effect. */
  membersChanged(nowMs: number): void {
    const { members, log, config } = this.#state;
    for (const { id } of members.current) {
      if (id === config.id || this.#progress.has(id)) continue;
      // Start probing at the last entry: the leader's no-op, or the membership that added this follower.
      this.#progress.set(id, new Progress(config, log.lastIndex, nowMs));
    }
    for (const id of this.#progress.keys())
      if (members.find(id) === undefined) this.#progress.delete(id);
    if (this.#transferee !== 0 && !members.isVoter(this.#transferee)) this.endTransfer();
  }

  // Uncommitted bytes

  /** With nothing uncommitted, an entry of any size is accepted; otherwise a large one could never be appended. */
  canAppend(bytes: number): boolean {
    const sum = this.#uncommittedBytes + bytes;
    return this.#uncommittedBytes === 0 || sum <= this.#state.config.uncommittedBytesMax;
  }

  onAppended(entry: LogEntry): void {
    this.#uncommittedBytes += bytesOf(entry.data);
  }

  onCommitted(entries: readonly LogEntry[]): void {
    for (const entry of entries) this.#uncommittedBytes -= bytesOf(entry.data);
    assert(this.#uncommittedBytes >= 0, 'committed entries were counted as uncommitted');
  }

  // Replication

  /**
   * Returns the last index that is durable on a quorum. This member counts with its own durable index (thesis, 10.2.1).
   */
  quorumIndex(): LogIndex {
    const { config, members, writes } = this.#state;
    return reachedByQuorum(members.voters, (voter) =>
      voter === config.id ? writes.stableIndex : this.#progressOf(voter).matchIndex,
    );
  }

  onAppendReply(reply: Reply<'append_reply'>, out: Outbox, nowMs: number): RaftDrop | undefined {
    const progress = this.#onContact(reply.from, nowMs);
    if (!reply.accepted) this.#onRejected(progress, reply);
    else if (reply.index > this.#state.log.lastIndex) return 'beyond_log';
    else this.#onMatch(progress, reply, out);
    return undefined;
  }

  #onRejected(progress: Progress, { index, hintIndex, hintTerm }: Reply<'append_reply'>): void {
    const hint = { index: hintIndex, term: hintTerm };
    const matchIndexMax =
      hintTerm === 0 ? hintIndex : this.#state.log.findConflictByTerm(hint).index;
    progress.rejected(index, matchIndexMax);
  }

  #onMatch(progress: Progress, { from, index }: Reply<'append_reply'>, out: Outbox): void {
    const { log } = this.#state;
    progress.matched(index);
    const isCurrent = index === progress.matchIndex;
    // A follower that caught up with the start of the log needs no snapshot any more, however it got there.
    const hasCaughtUp = progress.mode === 'snapshot' && index >= log.base.index;
    if ((progress.mode === 'probe' && isCurrent) || hasCaughtUp) progress.replicate();
    if (from === this.#transferee && index === log.lastIndex)
      out.send(from, { kind: 'timeout_now' });
  }

  onHeartbeatReply(reply: Reply<'heartbeat_reply'>, nowMs: number): RaftDrop | undefined {
    const progress = this.#onContact(reply.from, nowMs);
    if (reply.readRound > this.rounds.round) return 'beyond_log';
    progress.readRound = Math.max(progress.readRound, reply.readRound);
    progress.heartbeatAnswered(this.#state.log.lastIndex);
    return undefined;
  }

  onReadIndex({ from, request }: Reply<'read_index'>): RaftDrop | undefined {
    return this.rounds.add({ from, request }) ? undefined : 'reads_overflow';
  }

  onUnreachable(id: RaftId): void {
    const progress = this.#progress.get(id);
    if (progress?.mode === 'replicate') progress.probe();
  }

  onSnapshotSent(to: RaftId, ok: boolean): void {
    this.#progress.get(to)?.snapshotSent(ok);
  }

  // Reads

  /** Reads confirmed by a quorum. */
  confirmedReads(): readonly ConfirmedRead[] {
    if (!this.rounds.hasUnconfirmed) return [];
    const { config, members } = this.#state;
    const round = reachedByQuorum(members.voters, (voter) =>
      voter === config.id ? this.rounds.round : this.#progressOf(voter).readRound,
    );
    return this.rounds.confirm(round);
  }

  // Leadership transfer

  /** @returns False if `to` is not a voter, or is the target already. */
  transfer(to: RaftId, out: Outbox, nowMs: number): boolean {
    const { members, log, config } = this.#state;
    const progress = this.#progress.get(to);
    if (progress === undefined || !members.isVoter(to) || to === this.#transferee) return false;
    this.#transferee = to;
    this.#transferDeadlineMs = nowMs + config.electionTimeoutMs;
    if (progress.matchIndex === log.lastIndex) out.send(to, { kind: 'timeout_now' });
    return true;
  }

  endTransfer(): void {
    this.#transferee = 0;
    this.#transferDeadlineMs = Number.POSITIVE_INFINITY;
  }

  /** The active voter with the highest match index; 0 if none. */
  bestFollower(nowMs: number): RaftId | 0 {
    const able = this.followers(nowMs).filter(
      ({ id, active }) => active && this.#state.members.isVoter(id),
    );
    const best = Math.max(...able.map(({ matchIndex }) => matchIndex));
    return able.find(({ matchIndex }) => matchIndex === best)?.id ?? 0;
  }

  /**
   * Sends the last commit index and starts an election on the best follower, when the leader is removed from the group.
   */
  handOff(out: Outbox, nowMs: number): void {
    this.flush(out, false, nowMs);
    const target = this.bestFollower(nowMs);
    if (target !== 0) out.send(target, { kind: 'timeout_now' });
  }

  // Timeouts

  /** @returns False if no quorum has responded within an election timeout: the leader must step down. */
  onTimeout(out: Outbox, nowMs: number): boolean {
    if (nowMs >= this.#transferDeadlineMs) this.endTransfer();
    if (nowMs >= this.#heartbeatDeadlineMs) this.#heartbeat(out, nowMs);
    return nowMs < this.#quorumDeadlineMs || this.#checkQuorum(nowMs);
  }

  #checkQuorum(nowMs: number): boolean {
    const { config, members } = this.#state;
    const sinceMs = this.#quorumCheckedMs;
    const active = members.voters.filter(
      (voter) => voter === config.id || this.#progressOf(voter).lastContactMs > sinceMs,
    );
    // A late check means that this process was stalled: replies may still be unread, so skip one check.
    const late = nowMs > this.#quorumDeadlineMs + config.heartbeatMs && !this.#checkSkipped;
    this.#checkSkipped = late;
    this.#quorumCheckedMs = nowMs;
    this.#quorumDeadlineMs = nowMs + config.electionTimeoutMs;
    return late || active.length >= quorumOf(members.voters.length);
  }

  #heartbeat(out: Outbox, nowMs: number): void {
    const { commitIndex, config } = this.#state;
    this.#heartbeatDeadlineMs = nowMs + config.heartbeatMs;
    for (const [to, { matchIndex }] of this.#progress)
      out.send(to, {
        kind: 'heartbeat',
        commitIndex: Math.min(matchIndex, commitIndex),
        readRound: this.rounds.round,
      });
  }

  // Sending: once per `takeReady`

  flush(out: Outbox, ready: boolean, nowMs: number): void {
    if (ready && this.rounds.start(this.#state.commitIndex)) this.#heartbeat(out, nowMs);
    for (const [to, progress] of this.#progress) this.#flushTo(to, progress, out);
  }

  /** Followers that need a snapshot; each is returned once. */
  takeSnapshots(): readonly RaftId[] {
    if (this.#needSnapshot.size === 0) return [];
    const ids = [...this.#needSnapshot];
    this.#needSnapshot.clear();
    return ids;
  }

  #flushTo(to: RaftId, progress: Progress, out: Outbox): void {
    const { log, commitIndex } = this.#state;
    while (!progress.paused && progress.nextIndex <= log.lastIndex) this.#append(to, progress, out);
    const commitDue = progress.mode === 'replicate' && progress.sentCommitIndex < commitIndex;
    if (progress.probeDue || (commitDue && !progress.paused)) this.#append(to, progress, out);
  }

  #append(to: RaftId, progress: Progress, out: Outbox): void {
    const { log, commitIndex, config } = this.#state;
    const prevIndex = progress.nextIndex - 1;
    const prevTerm = log.termAt(prevIndex);
    if (prevTerm === undefined) {
      progress.snapshot(log.base.index);
      this.#needSnapshot.add(to);
      return;
    }
    const entries = progress.paused ? [] : log.batch(progress.nextIndex, config.appendBytesMax);
    out.send(to, { kind: 'append', prevIndex, prevTerm, entries, commitIndex });
    progress.probeDue = false;
    progress.sentCommitIndex = commitIndex;
    progress.sent(
      prevIndex + entries.length,
      entries.reduce((sum, e) => sum + bytesOf(e.data), 0),
    );
  }

  #onContact(from: RaftId, nowMs: number): Progress {
    const progress = this.#progressOf(from);
    progress.lastContactMs = nowMs;
    return progress;
  }

  #progressOf(id: RaftId): Progress {
    const progress = this.#progress.get(id);
    assert(progress !== undefined, 'every other member has a progress');
    return progress;
  }
}
