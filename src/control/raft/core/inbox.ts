import { unreachable } from '../../../base/assert.ts';
import type { LogPosition } from './log.ts';
import { hasVoter, membershipsIn } from './membership.ts';
import { LOG_LOST_INDEX } from './progress.ts';
import type { Roles } from './roles.ts';
import type { LogEntry, LogIndex, RaftDrop, RaftMessage, SnapshotMeta } from './types.ts';

type Message<Kind extends RaftMessage['kind']> = Extract<RaftMessage, { readonly kind: Kind }>;

/**
 * The receiver's rules for all Raft messages (Ongaro's thesis, figure 3.1).
 *
 * A message may be delayed, duplicated, or sent by a deposed leader, so it is handled in two stages. First its term is
 * compared with ours (3.3): an older term is rejected, and a newer one makes this member a follower. Pre-votes (9.6)
 * and vote requests that would disrupt a live leader (4.2.3) leave our term unchanged. Then the handler for the
 * message's kind runs.
 *
 * Invariants:
 * - At most one candidate gets our vote in a term (3.4), and only if its log is at least as up to date as ours (3.6.1).
 * - Entries are appended only after a position where our log matches the leader's (3.5). The log is truncated only at a
 *   conflict, and never at or below the commit index.
 * - Vote replies and append replies must survive a crash, so they wait for the disk (3.8). Heartbeat replies do not,
 *   which keeps a follower's slow disk from deposing the leader.
 * - A peer's message never causes an exception. An invalid one is dropped, and counted by reason.
 */
export class Inbox {
  readonly #roles: Roles;
  readonly #restore: (meta: SnapshotMeta) => void;

  /** @param restore Replaces log and state machine with a snapshot. */
  constructor(roles: Roles, restore: (meta: SnapshotMeta) => void) {
    this.#roles = roles;
    this.#restore = restore;
  }

  receive(message: RaftMessage): void {
    const drop = this.#receive(message);
    if (drop !== undefined) this.#roles.drop(drop);
  }

  #receive(message: RaftMessage): RaftDrop | undefined {
    const { state } = this.#roles;
    const { from, to, term } = message;
    if (to !== state.config.id || from === state.config.id) return 'misaddressed';
    if (term < state.term) return this.#onLowerTerm(message);
    if (term > state.term) {
      if (this.#disruptsLeader(message)) return 'leader_alive';
      this.#enterTerm(message);
    }
    return this.#dispatch(message);
  }

  #dispatch(message: RaftMessage): RaftDrop | undefined {
    switch (message.kind) {
      case 'pre_vote':
        return this.#onPreVote(message);
      case 'vote':
        return this.#onVote(message);
      case 'pre_vote_reply':
      case 'vote_reply':
        return this.#onVoteReply(message);
      case 'append':
        return this.#onAppend(message);
      case 'heartbeat':
      case 'rest_heartbeat':
        return this.#onHeartbeat(message);
      case 'snapshot':
        return this.#onSnapshot(message);
      case 'append_reply':
      case 'heartbeat_reply':
      case 'read_index':
        return this.#onFollowerMessage(message);
      case 'timeout_now':
        return this.#onTimeoutNow();
      case 'read_index_reply':
        return this.#onReadIndexReply(message);
      default:
        return unreachable(message);
    }
  }

  // ---- Handling of messages whose Raft term is higher or lower than ours.

  /** Whether to ignore a vote request because the leader is alive and has not asked for a leadership transfer. */
  #disruptsLeader(message: RaftMessage): boolean {
    const isVote = message.kind === 'pre_vote' || message.kind === 'vote';
    return isVote && !message.transfer && this.#hasLeader;
  }

  #enterTerm(message: RaftMessage): void {
    const { kind, from, term } = message;
    // Keep our term for a pre-vote or its grant. They carry the term of a proposed election that has not started yet.
    if (kind === 'pre_vote' || (kind === 'pre_vote_reply' && message.granted)) return;
    const fromLeader = kind === 'append' || isHeartbeat(message) || kind === 'snapshot';
    this.#roles.becomeFollower(term, fromLeader || kind === 'timeout_now' ? from : 0);
  }

  /** Rejects a stale request with our term, so that its sender steps down instead of retrying forever. */
  #onLowerTerm(message: RaftMessage): RaftDrop | undefined {
    const { kind, from } = message;
    if (kind === 'append' || isHeartbeat(message)) this.#reject(from, 0, { index: 0, term: 0 });
    else if (kind === 'pre_vote')
      this.#roles.send(from, { kind: 'pre_vote_reply', granted: false });
    else if (kind === 'vote') this.#roles.sendDurably(from, { kind: 'vote_reply', granted: false });
    // A snapshot contains committed entries only, so its sender's term does not matter.
    else if (this.#isUsefulSnapshot(message)) this.#restore(message.meta);
    else return 'stale_term';
    return undefined;
  }

  /** Whether a leader is known to be alive. A leader counts itself, because it steps down if it loses its quorum. */
  get #hasLeader(): boolean {
    const { leadership, election, nowMs } = this.#roles;
    return leadership !== undefined || election.hasRecentLeader(nowMs);
  }

  // ---- Elections: handling of vote and pre-vote requests, and of their replies.

  #onPreVote(message: Message<'pre_vote' | 'vote'>): RaftDrop | undefined {
    const { from, term } = message;
    const { state } = this.#roles;
    const granted = (term > state.term || this.#canVoteFor(message)) && this.#isUpToDate(message);
    // A granted pre-vote echoes the candidate's proposed term, so that it can match the reply to its current attempt. A
    // rejection carries our own term, so that an outdated candidate can catch up.
    this.#roles.send(from, { kind: 'pre_vote_reply', granted }, granted ? term : state.term);
    return undefined;
  }

  #onVote(message: Message<'pre_vote' | 'vote'>): RaftDrop | undefined {
    const { state, election, nowMs } = this.#roles;
    const granted = this.#canVoteFor(message) && this.#isUpToDate(message);
    if (granted) {
      state.vote = message.from;
      election.postpone(nowMs);
    }
    this.#roles.sendDurably(message.from, { kind: 'vote_reply', granted });
    return undefined;
  }

  /** Allows one vote per term. The same candidate may ask again, because our reply may have been lost. */
  #canVoteFor({ from }: RaftMessage): boolean {
    const { vote, leader } = this.#roles.state;
    return vote === from || (vote === 0 && leader === 0);
  }

  #isUpToDate({ lastIndex, lastTerm }: Message<'pre_vote' | 'vote'>): boolean {
    return this.#roles.state.log.isUpToDate({ index: lastIndex, term: lastTerm });
  }

  #onVoteReply({
    kind,
    from,
    term,
    granted,
  }: Message<'pre_vote_reply' | 'vote_reply'>): RaftDrop | undefined {
    const { state, role } = this.#roles;
    if (!state.members.isVoter(from)) return 'unknown_sender';
    const isPre = kind === 'pre_vote_reply';
    const awaited = role === (isPre ? 'pre_candidate' : 'candidate');
    if (!awaited || term !== state.term + (isPre && granted ? 1 : 0)) return 'unexpected';
    this.#roles.recordVote(from, granted);
    return undefined;
  }

  #onTimeoutNow(): RaftDrop | undefined {
    if (this.#roles.role !== 'follower' || !this.#roles.canCampaign) return 'unexpected';
    this.#roles.campaign(true);
    return undefined;
  }

  // ---- Messages that a follower receives from the leader: heartbeats, appends and snapshots.

  /**
   * Accepts the sender as leader, and resets the election timer.
   *
   * @returns False if this term already has a different leader, which is a protocol violation.
   */
  #follow({ from, kind }: RaftMessage): boolean {
    const { state, role, election, nowMs } = this.#roles;
    if (state.leader !== 0 && state.leader !== from) return false;
    if (role !== 'follower') this.#roles.becomeFollower(state.term, from);
    this.#roles.setLeader(from);
    election.onLeaderContact(nowMs, kind === 'rest_heartbeat');
    return true;
  }

  #onHeartbeat(message: Message<'heartbeat' | 'rest_heartbeat'>): RaftDrop | undefined {
    if (!this.#follow(message)) return 'second_leader';
    const { log } = this.#roles.state;
    // A commit index beyond our log means that we lost acknowledged entries, for example by restoring a backup. Ask the
    // leader to resend them. Reply to the heartbeat as well, so that the leader keeps its quorum.
    const isKnown = message.commitIndex <= log.lastIndex;
    if (isKnown) this.#roles.commitTo(message.commitIndex);
    else this.#reject(message.from, LOG_LOST_INDEX, { index: log.lastIndex, term: 0 });
    this.#roles.send(message.from, { kind: 'heartbeat_reply', readRound: message.readRound });
    return isKnown ? undefined : 'beyond_log';
  }

  #onAppend(message: Message<'append'>): RaftDrop | undefined {
    const { state } = this.#roles;
    if (!isContiguous(message)) return 'entries_invalid';
    if (membershipsIn(message.entries) === undefined) return 'members_invalid';
    if (!this.#follow(message)) return 'second_leader';

    const { prev, entries } = sinceCommitted(message, state.commitIndex);
    if (prev.index < state.commitIndex) this.#accept(message.from, state.commitIndex);
    else if (state.log.has(prev)) this.#appendAfter(message, prev, entries);
    else if (prev.index === state.commitIndex) return 'committed_conflict';
    else this.#reject(message.from, message.prevIndex, state.log.findConflictByTerm(prev));
    return undefined;
  }

  #appendAfter(message: Message<'append'>, prev: LogPosition, entries: readonly LogEntry[]): void {
    this.#append(entries);
    const last = prev.index + entries.length;
    this.#roles.commitTo(Math.min(message.commitIndex, last));
    this.#accept(message.from, last);
  }

  /**
   * Appends entries after a matching position. Truncates only at a conflict: a delayed duplicate must not remove later
   * entries that we have already acknowledged.
   */
  #append(entries: readonly LogEntry[]): void {
    const { log, writes, members } = this.#roles.state;
    const first = log.firstNew(entries);
    if (first === undefined) return;
    if (first.index <= log.lastIndex) {
      log.truncateFrom(first.index);
      writes.truncateFrom(first.index);
      members.truncateFrom(first.index);
      this.#roles.statusChanged = true;
    }
    const fresh = entries.filter(({ index }) => index >= first.index);
    for (const entry of fresh) log.append(entry);
    for (const { index, members: next } of membershipsIn(fresh) ?? [])
      this.#roles.changeMembers(index, next);
  }

  #onSnapshot(message: Message<'snapshot'>): RaftDrop | undefined {
    const { state } = this.#roles;
    if (!isValidSnapshot(message)) return 'snapshot_invalid';
    if (!this.#follow(message)) return 'second_leader';
    if (this.#isAhead(message.meta)) this.#restore(message.meta);
    // Our log already has the snapshot's last entry, so just commit up to it. Installing the snapshot would discard
    // later entries.
    else if (state.log.has(message.meta)) this.#roles.commitTo(message.meta.index);
    this.#accept(message.from, state.commitIndex);
    return undefined;
  }

  /**
   * Whether to install a snapshot from a sender with an outdated term. That is safe, as snapshots hold only committed
   * entries, but is done only if we are a follower and our log lacks the snapshot's last entry.
   */
  #isUsefulSnapshot(message: RaftMessage): message is Message<'snapshot'> {
    if (message.kind !== 'snapshot' || this.#roles.role !== 'follower') return false;
    return isValidSnapshot(message) && this.#isAhead(message.meta);
  }

  #isAhead(meta: SnapshotMeta): boolean {
    const { commitIndex, log } = this.#roles.state;
    return meta.index > commitIndex && !log.has(meta);
  }

  #accept(to: RaftMessage['from'], index: LogIndex): void {
    const none = { hintIndex: 0, hintTerm: 0 };
    this.#roles.sendDurably(to, { kind: 'append_reply', index, accepted: true, ...none });
  }

  #reject(to: RaftMessage['from'], index: LogIndex, hint: LogPosition): void {
    this.#roles.sendDurably(to, {
      kind: 'append_reply',
      index,
      accepted: false,
      hintIndex: hint.index,
      hintTerm: hint.term,
    });
  }

  #onReadIndexReply({ from, request, index }: Message<'read_index_reply'>): RaftDrop | undefined {
    const { state, forwardedReads, reads } = this.#roles;
    const requests = from === state.leader ? forwardedReads.complete(request) : [];
    if (requests.length === 0) return 'unexpected';
    for (const asked of requests) reads.push({ request: asked, index });
    return undefined;
  }

  // ---- Messages that the leader receives from followers: replies and read requests.

  #onFollowerMessage(
    message: Message<'append_reply' | 'heartbeat_reply' | 'read_index'>,
  ): RaftDrop | undefined {
    const { leadership, nowMs } = this.#roles;
    if (leadership === undefined) return 'unexpected';
    if (!leadership.follows(message.from)) return 'unknown_sender';
    if (message.kind === 'read_index') return leadership.onReadIndex(message);
    if (message.kind === 'heartbeat_reply') return leadership.onHeartbeatReply(message, nowMs);
    const drop = leadership.onAppendReply(message, this.#roles, nowMs);
    this.#roles.tryCommit();
    return drop;
  }
}

const isHeartbeat = ({ kind }: RaftMessage) => kind === 'heartbeat' || kind === 'rest_heartbeat';

function isValidSnapshot({ term, meta }: Message<'snapshot'>): boolean {
  return meta.index > 0 && meta.term > 0 && meta.term <= term && hasVoter(meta.members);
}

function isContiguous({ term, prevIndex, prevTerm, entries }: Message<'append'>): boolean {
  let last: LogPosition = { index: prevIndex, term: prevTerm };
  for (const entry of entries) {
    if (entry.index !== last.index + 1 || entry.term < last.term) return false;
    last = entry;
  }
  return last.term <= term;
}

/**
 * Skips the part of an append that is already committed here. Committed entries are identical on all members, and ours
 * may be compacted, so they are not compared.
 */
function sinceCommitted(
  { prevIndex, prevTerm, entries }: Message<'append'>,
  commitIndex: LogIndex,
): { readonly prev: LogPosition; readonly entries: readonly LogEntry[] } {
  const known = Math.min(commitIndex - prevIndex, entries.length);
  if (known <= 0) return { prev: { index: prevIndex, term: prevTerm }, entries };
  return { prev: entries[known - 1] as LogEntry, entries: entries.slice(known) };
}
