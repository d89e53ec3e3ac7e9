import { assert } from '../../../base/assert.ts';
import { bytesOf } from './log.ts';
import { Progress } from './progress.ts';
import { quorumOf, reachedByQuorum } from './quorum.ts';
import { type ConfirmedRead, ReadRounds } from './read-index.ts';
import { Rest, restIntervalMs } from './rest.ts';
import type { Outbox, RaftState } from './state.ts';
import type { FollowerStatus, LogEntry, LogIndex, RaftDrop, RaftId, RaftMessage } from './types.ts';

type Reply<Kind extends RaftMessage['kind']> = Extract<RaftMessage, { readonly kind: Kind }>;

/**
 * The leader's side of log replication (Ongaro's thesis, 3.5). Created when an election is won, and discarded on
 * stepping down, so nothing learned in one term affects the next.
 *
 * A new leader does not know how much of its log each follower has, and any message may be lost, duplicated or
 * reordered. It keeps a `Progress` per follower, probes backwards until the logs match, and then pipelines appends
 * (10.2.2). Replies update that progress; `flush` derives the appends from it once per `Ready`, which batches them.
 * There is no retransmission timer: a heartbeat reply from a follower that is behind triggers another append.
 *
 * The replies also confirm reads (6.4), drive leadership transfer (3.10), and show that the leader still has a quorum
 * (6.2).
 *
 * Invariants:
 * - Every other member has a `Progress`, but only voters count towards a quorum.
 * - A member counts towards a commit only with entries that are durable on it. This includes the leader.
 * - A heartbeat has no log consistency check, so its commit index never exceeds the follower's match index.
 * - `#uncommittedBytes` is the total size of the entries after the commit index.
 */
export class Leadership {
  readonly rounds = new ReadRounds();
  readonly #state: RaftState;
  readonly #progress = new Map<RaftId, Progress>();
  readonly #needSnapshot = new Set<RaftId>();
  readonly #rest: Rest;
  #heartbeatSentMs: number;
  #heartbeatDeadlineMs: number;
  #quorumDeadlineMs: number;
  #quorumCheckedMs: number;
  #checkSkipped = false;
  /** Target of a leadership transfer in progress; 0 if none. */
  #transferee: RaftId | 0 = 0;
  #transferDeadlineMs = Number.POSITIVE_INFINITY;
  #uncommittedBytes = 0;

  /**
   * Call after winning an election, once the no-op entry that Raft requires at the start of a term has been appended.
   */
  constructor(state: RaftState, nowMs: number) {
    this.#state = state;
    this.#rest = new Rest(state.config);
    this.#heartbeatSentMs = nowMs;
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

  /**
   * Whether the follower is replicating normally, but had not yet acknowledged the latest committed entry when faster
   * members formed the quorum for it.
   */
  isTrailing(id: RaftId): boolean {
    const progress = this.#progress.get(id);
    return progress?.mode === 'replicate' && progress.missedQuorum;
  }

  followers(nowMs: number): FollowerStatus[] {
    return Array.from(this.#progress, ([id, { matchIndex, mode, lastContactMs }]) => ({
      id,
      matchIndex,
      mode,
      active: lastContactMs >= nowMs - this.#rest.activeMs(lastContactMs),
    }));
  }

  /**
   * Starts tracking the replication progress of members that have joined the Raft group, and forgets those that have
   * left.
   */
  membersChanged(nowMs: number): void {
    const { members, log, config } = this.#state;
    for (const { id } of members.current) {
      if (id === config.id || this.#progress.has(id)) continue;
      // We do not know how much of the log this follower has. Start by sending our last entry, and go back if it is
      // rejected.
      this.#progress.set(id, new Progress(config, log.lastIndex, nowMs));
    }
    for (const id of this.#progress.keys())
      if (members.find(id) === undefined) this.#progress.delete(id);
    if (this.#transferee !== 0 && !members.isVoter(this.#transferee)) this.endTransfer();
  }

  // ---- Backpressure: limits the total size of log entries that are not yet committed.

  /**
   * Applies backpressure to proposals. If nothing is uncommitted, any size is accepted, so that an entry larger than
   * the limit is not rejected forever.
   */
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
    const commitIndex = entries.at(-1)?.index ?? 0;
    for (const progress of this.#progress.values())
      progress.missedQuorum = progress.matchIndex < commitIndex;
  }

  // ---- Log replication: handles the followers' replies, and finds the entries that a quorum has stored.

  /**
   * Returns the last index that is durable on a quorum. The leader writes to its disk in parallel with replication
   * (thesis, 10.2.1), so it contributes its durable index rather than the end of its log.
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

  /** Uses the follower's hint to skip whole terms of conflicting entries, instead of one entry per round trip. */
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
    // A follower needs a snapshot only for entries that we have compacted away. Once its log reaches the start of ours
    // (`log.base`), resume sending entries, even if a snapshot is still in transit.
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

  // ---- Linearizable reads, which wait until a quorum confirms that this member is still the leader.

  /**
   * Returns the pending reads that may now be served, because a quorum has acknowledged a heartbeat sent after they
   * arrived.
   */
  confirmedReads(): readonly ConfirmedRead[] {
    if (!this.rounds.hasUnconfirmed) return [];
    const { config, members } = this.#state;
    const round = reachedByQuorum(members.voters, (voter) =>
      voter === config.id ? this.rounds.round : this.#progressOf(voter).readRound,
    );
    return this.rounds.confirm(round);
  }

  // ---- Leadership transfer: brings a chosen follower up to date, and then tells it to start an election.

  /** Starts transferring leadership to `to`, unless it is not a voter, or a transfer to it is already running. */
  transfer(to: RaftId, out: Outbox, nowMs: number): void {
    const { members, log, config } = this.#state;
    const progress = this.#progress.get(to);
    if (progress === undefined || !members.isVoter(to) || to === this.#transferee) return;
    this.#transferee = to;
    this.#transferDeadlineMs = nowMs + config.electionTimeoutMs;
    if (progress.matchIndex === log.lastIndex) out.send(to, { kind: 'timeout_now' });
  }

  endTransfer(): void {
    this.#transferee = 0;
    this.#transferDeadlineMs = Number.POSITIVE_INFINITY;
  }

  /**
   * Picks the best successor as leader: the recently responsive voter that has the most of our log; 0 if there is none.
   */
  bestFollower(nowMs: number): RaftId | 0 {
    const able = this.followers(nowMs).filter(
      ({ id, active }) => active && this.#state.members.isVoter(id),
    );
    const best = Math.max(...able.map(({ matchIndex }) => matchIndex));
    return able.find(({ matchIndex }) => matchIndex === best)?.id ?? 0;
  }

  /**
   * Called when the leader has committed its own removal (thesis, 4.2.2). Sends the final commit index, and tells the
   * most up-to-date follower to campaign, so that the group need not wait for an election timeout.
   */
  handOff(out: Outbox, nowMs: number): void {
    this.flush(out, false, nowMs);
    const target = this.bestFollower(nowMs);
    if (target !== 0) out.send(target, { kind: 'timeout_now' });
  }

  // ---- Timers for sending heartbeats, checking the quorum, and abandoning a leadership transfer.

  /** @returns False if no quorum has responded within an election timeout: the leader must step down. */
  onTimeout(out: Outbox, nowMs: number): boolean {
    if (nowMs >= this.#transferDeadlineMs) this.endTransfer();
    if (nowMs >= this.#heartbeatDeadlineMs) {
      this.#reviewRound(nowMs);
      this.#heartbeat(out, nowMs);
    }
    return nowMs < this.#quorumDeadlineMs || this.#checkQuorum(nowMs);
  }

  /** Starts, continues or ends the rest, depending on the replies to the previous heartbeat. */
  #reviewRound(nowMs: number): void {
    const { config, log, mayRest } = this.#state;
    let isCalm = mayRest;
    let repliedMs = this.#heartbeatSentMs;
    for (const { matchIndex, lastContactMs } of this.#progress.values()) {
      isCalm &&= matchIndex === log.lastIndex && lastContactMs >= this.#heartbeatSentMs;
      repliedMs = Math.max(repliedMs, lastContactMs);
    }
    if (isCalm) this.#rest.onCalmRound(repliedMs - this.#heartbeatSentMs);
    else this.#rest.end(nowMs);
    if (!this.#rest.isResting) return;
    // Every follower has replied, so this doubles as a quorum check, which then needs no wake-up of its own.
    this.#checkSkipped = false;
    this.#quorumCheckedMs = nowMs;
    this.#quorumDeadlineMs = nowMs + config.electionTimeoutMs;
  }

  #checkQuorum(nowMs: number): boolean {
    const { config, members } = this.#state;
    const sinceMs = this.#quorumCheckedMs;
    const active = members.voters.filter(
      (voter) => voter === config.id || this.#progressOf(voter).lastContactMs > sinceMs,
    );
    // A late timer means that this process stalled, and replies may be waiting in its sockets. Skip the check, but
    // never twice in a row: a leader that is both slow and partitioned must still step down.
    const late = nowMs > this.#quorumDeadlineMs + config.heartbeatMs && !this.#checkSkipped;
    this.#checkSkipped = late;
    this.#quorumCheckedMs = nowMs;
    this.#quorumDeadlineMs = nowMs + config.electionTimeoutMs;
    return late || active.length >= quorumOf(members.voters.length);
  }

  #heartbeat(out: Outbox, nowMs: number): void {
    const { commitIndex, config } = this.#state;
    const { isResting } = this.#rest;
    this.#heartbeatSentMs = nowMs;
    this.#heartbeatDeadlineMs = nowMs + (isResting ? restIntervalMs(config) : config.heartbeatMs);
    for (const [to, { matchIndex }] of this.#progress)
      out.send(to, {
        kind: isResting ? 'rest_heartbeat' : 'heartbeat',
        commitIndex: Math.min(matchIndex, commitIndex),
        readRound: this.rounds.round,
      });
  }

  // ---- Sending to followers. Runs once per batch of inputs, so that several new entries share one message.

  /**
   * Sends new log entries to the followers. If reads are waiting, also sends heartbeats to confirm that we are still
   * leader.
   *
   * @param ready Whether an entry of this term is committed. Until then, the commit index may be too old for reads.
   */
  flush(out: Outbox, ready: boolean, nowMs: number): void {
    if (ready && this.rounds.start(this.#state.commitIndex)) {
      this.#rest.end(nowMs);
      this.#heartbeat(out, nowMs);
    }
    for (const [to, progress] of this.#progress) this.#flushTo(to, progress, out, nowMs);
  }

  /** Followers that need a snapshot; each is returned once. */
  takeSnapshots(): readonly RaftId[] {
    if (this.#needSnapshot.size === 0) return [];
    const ids = [...this.#needSnapshot];
    this.#needSnapshot.clear();
    return ids;
  }

  #flushTo(to: RaftId, progress: Progress, out: Outbox, nowMs: number): void {
    const { log, commitIndex } = this.#state;
    while (!progress.paused && progress.nextIndex <= log.lastIndex)
      this.#append(to, progress, out, nowMs);
    const commitDue = progress.mode === 'replicate' && progress.sentCommitIndex < commitIndex;
    if (progress.probeDue || (commitDue && !progress.paused))
      this.#append(to, progress, out, nowMs);
  }

  /**
   * Sends one append message to a follower, or requests a snapshot for it if the entries are compacted. If too many
   * appends are unacknowledged, the message has no entries, and its reply only shows whether earlier ones were lost.
   */
  #append(to: RaftId, progress: Progress, out: Outbox, nowMs: number): void {
    const { log, commitIndex, config } = this.#state;
    // An append restores the follower's normal election timeout, which needs the normal heartbeats.
    this.#rest.end(nowMs);
    this.#heartbeatDeadlineMs = Math.min(this.#heartbeatDeadlineMs, nowMs + config.heartbeatMs);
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
