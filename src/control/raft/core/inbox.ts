import { unreachable } from '../../../base/assert.js';
import type { LogPosition } from './log.js';
import { hasVoter, membershipsIn } from './membership.js';
import { LOG_LOST_INDEX } from './progress.js';
import type { Roles } from './roles.js';
import type { LogEntry, LogIndex, RaftDrop, RaftMessage, SnapshotMeta } from './types.js';

type Message<Kind extends RaftMessage['kind']> = Extract<RaftMessage, { readonly kind: Kind }>;

/** Handles messages from other members. Never throws on their content: invalid messages are counted by reason. */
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

  // Terms

  /** Returns true for a vote request that the current leader did not initiate. */
  #disruptsLeader(message: RaftMessage): boolean {
    const isVote = message.kind === 'pre_vote' || message.kind === 'vote';
    return isVote && !message.transfer && this.#hasLeader;
  }

  #enterTerm(message: RaftMessage): void {
    const { kind, from, term } = message;
    // A pre-vote carries the next term, which no member has entered yet.
    if (kind === 'pre_vote' || (kind === 'pre_vote_reply' && message.granted)) return;
    const fromLeader = kind === 'append' || kind === 'heartbeat' || kind === 'snapshot';
    this.#roles.becomeFollower(term, fromLeader || kind === 'timeout_now' ? from : 0);
  }

  /** Replies where the sender would otherwise keep its old term and retry forever. */
  #onLowerTerm(message: RaftMessage): RaftDrop | undefined {
    const { kind, from } = message;
    if (kind === 'append' || kind === 'heartbeat') this.#reject(from, 0, { index: 0, term: 0 });
    else if (kind === 'pre_vote')
      this.#roles.send(from, { kind: 'pre_vote_reply', granted: false });
    else if (kind === 'vote') this.#roles.sendDurably(from, { kind: 'vote_reply', granted: false });
    // A snapshot contains committed entries only, so its sender's term does not matter.
    else if (this.#isUsefulSnapshot(message)) this.#restore(message.meta);
    else return 'stale_term';
    return undefined;
  }

  /** Leaders included: check-quorum makes them step down once they lose their quorum. */
  get #hasLeader(): boolean {
    const { leadership, election, nowMs } = this.#roles;
    return leadership !== undefined || election.hasRecentLeader(nowMs);
  }

  // Votes

  #onPreVote(message: Message<'pre_vote' | 'vote'>): RaftDrop | undefined {
    const { from, term } = message;
    const { state } = this.#roles;
    const granted = (term > state.term || this.#canVoteFor(message)) && this.#isUpToDate(message);
    // A candidate matches replies by the term it asked for.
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

  /** One vote per term; repeated to the same candidate, since a reply may be lost. */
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

  // From the leader

  /** @returns False if the term already has another leader, which a correct peer never causes. */
  #follow({ from }: RaftMessage): boolean {
    const { state, role, election, nowMs } = this.#roles;
    if (state.leader !== 0 && state.leader !== from) return false;
    if (role !== 'follower') this.#roles.becomeFollower(state.term, from);
    this.#roles.setLeader(from);
    election.onLeaderContact(nowMs);
    return true;
  }

  #onHeartbeat(message: Message<'heartbeat'>): RaftDrop | undefined {
    if (!this.#follow(message)) return 'second_leader';
    const { log } = this.#roles.state;
    // The leader knows from an earlier reply that this member had these entries on disk, but they are gone, as after
    // a backup was restored. Still reply: silence would only start an election that this member cannot win.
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

  /** Appends entries that follow a matching position. Existing equal entries, and those after them, are kept. */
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
    // The log already contains the snapshot: keep it, with the entries after it.
    else if (state.log.has(message.meta)) this.#roles.commitTo(message.meta.index);
    this.#accept(message.from, state.commitIndex);
    return undefined;
  }

  /** A snapshot of an earlier term can be useful too. Leaders need none: their log has every committed entry. */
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

  // To the leader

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

/** Removes the entries that are committed here: they match on every member, and may be compacted. */
function sinceCommitted(
  { prevIndex, prevTerm, entries }: Message<'append'>,
  commitIndex: LogIndex,
): { readonly prev: LogPosition; readonly entries: readonly LogEntry[] } {
  const known = Math.min(commitIndex - prevIndex, entries.length);
  if (known <= 0) return { prev: { index: prevIndex, term: prevTerm }, entries };
  return { prev: entries[known - 1] as LogEntry, entries: entries.slice(known) };
}
