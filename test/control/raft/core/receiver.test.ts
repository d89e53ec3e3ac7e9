/** The receiver's rules for terms, votes and snapshots. Section numbers refer to Ongaro's thesis. */
import t from 'tap';
import { noDrops, type RaftDropCounts } from '../../../../src/control/raft/core/types.ts';
import { encodeMembers } from '../../../../src/control/raft/wire/members.ts';
import type { MessageBody } from '../../../../src/control/raft/wire/records.ts';
import { membersOf, raftId } from '../group.ts';
import { append, ask, heartbeat, logOf, Single } from './single.ts';

const THREE = [1, 2, 3];
const TIMEOUT_NOW = { kind: 'timeout_now' } as const;
const metaOf = (index: number, term: number) => ({ index, term, members: membersOf(THREE) });
const snapshot = (index: number, term: number): MessageBody => ({
  kind: 'snapshot',
  meta: metaOf(index, term),
});
const only = (drops: Partial<RaftDropCounts>) => ({ ...noDrops(), ...drops });

/** Returns whether the member grants the request of a candidate with a longer log; `undefined` if it is silent. */
function grants(member: Single, from: number, term: number, kind: 'vote' | 'pre_vote') {
  member.flush();
  member.takeSent();
  member.hear(from, term, ask(kind, 99, term));
  member.flush();
  const body = member.takeSent()[0]?.body;
  return body && 'granted' in body ? body.granted : undefined;
}

/** Returns a follower of member 2 in term 2, with three entries of term 1, of which two are committed. */
function following() {
  const member = new Single(THREE, { entries: logOf(1, 1, 1) });
  member.hear(2, 2, heartbeat(2));
  member.flush();
  member.takeSent();
  return member;
}

t.test('3.3: every reply of a newer term raises the term, except a granted pre-vote', async (t) => {
  for (const [kind, granted, term] of [
    ['vote_reply', true, 5],
    ['vote_reply', false, 5],
    ['pre_vote_reply', false, 5],
    ['pre_vote_reply', true, 0],
  ] as const) {
    const member = new Single(THREE);
    member.hear(2, 5, { kind, granted });
    t.strictSame([member.status.term, member.status.leader], [term, 0], `${kind} ${granted}`);
  }
});

t.test("4.2.3: a new leader's message protects it even if it cannot be obeyed", async (t) => {
  for (const body of [TIMEOUT_NOW, append([5, 1], logOf(1)), snapshot(0, 0)]) {
    const member = new Single(THREE);
    member.step({ kind: 'read_only', on: true });
    member.hear(2, 5, body);
    t.strictSame([member.status.term, member.status.leader], [5, 2], body.kind);
    t.equal(grants(member, 3, 6, 'vote'), undefined, body.kind);
  }
});

t.test('4.2.3: a leader of an earlier term no longer blocks votes', async (t) => {
  const member = following();
  t.equal(grants(member, 3, 4, 'vote'), undefined);
  member.hear(3, 3, ask('vote', 3, 1, true));
  t.equal(grants(member, 3, 4, 'vote'), true);
});

t.test('3.4: a member that knows the leader of its term gives no vote in it', async (t) => {
  for (const kind of ['vote', 'pre_vote'] as const) t.equal(grants(following(), 3, 2, kind), false);
});

t.test("9.6: a pre-vote for the member's own term is answered as the vote would be", async (t) => {
  const havingVoted = (vote: number) =>
    new Single(THREE, { hardState: { term: 2, vote: raftId(vote) } });
  t.equal(grants(havingVoted(0), 2, 2, 'pre_vote'), true);
  t.equal(grants(havingVoted(2), 2, 2, 'pre_vote'), true);
  t.equal(grants(havingVoted(3), 2, 2, 'pre_vote'), false);
  t.equal(grants(havingVoted(3), 2, 3, 'pre_vote'), true, 'the next term is open');
});

t.test("3.4: a voter's first reply in an election stands", async (t) => {
  const member = new Single([1, 2, 3, 4, 5]);
  member.hear(2, 0, TIMEOUT_NOW);
  member.flush();
  member.hear(2, 1, { kind: 'vote_reply', granted: true });
  member.hear(2, 1, { kind: 'vote_reply', granted: false });
  member.hear(3, 1, { kind: 'vote_reply', granted: true });
  t.equal(member.status.role, 'leader');
});

t.test('3.8: a durable vote of an earlier campaign does not win the next one', async (t) => {
  const member = new Single([1]);
  member.wake();
  const { persistId } = member.last!.persist!;
  member.wake();
  member.step({ kind: 'persisted', persistId });
  t.strictSame([member.status.role, member.status.term], ['candidate', 2]);
  member.flush();
  t.strictSame([member.status.role, member.status.term], ['leader', 2]);
});

t.test('3.10: TimeoutNow starts an election only on a follower that can campaign', async (t) => {
  const campaigning = following();
  campaigning.step({ kind: 'campaign' });
  const full = following();
  full.step({ kind: 'read_only', on: true });
  for (const [what, member, term, drops] of [
    ['a follower', following(), 3, {}],
    ['a pre-candidate', campaigning, 2, { unexpected: 1 }],
    ['a full disk', full, 2, { unexpected: 1 }],
  ] as const) {
    member.hear(2, 2, TIMEOUT_NOW);
    t.strictSame([member.status.term, member.raft.drops], [term, only(drops)], what);
  }
});

t.test('3.4: a term has one leader, so the messages of a second one have no effect', async (t) => {
  for (const body of [heartbeat(3), snapshot(9, 2)]) {
    const member = following();
    const before = member.status;
    member.hear(3, 2, body);
    member.flush();
    t.strictSame([member.status, member.takeSent()], [before, []], body.kind);
    t.strictSame(member.raft.drops, only({ second_leader: 1 }), body.kind);
  }
});

t.test('4.1: the fallback to an earlier membership is reported', async (t) => {
  const data = encodeMembers(membersOf([1, 2]));
  const member = new Single(THREE, { entries: [{ index: 1, term: 1, kind: 'members', data }] });
  member.hear(2, 2, heartbeat());
  member.hear(2, 2, append([0, 0], logOf(2)));
  t.strictSame(member.last?.status?.members, membersOf(THREE));
});

t.test('5.1: a snapshot must end at a real entry', async (t) => {
  for (const body of [snapshot(0, 1), snapshot(9, 0)]) {
    const member = following();
    member.hear(2, 2, body);
    t.strictSame(member.raft.drops, only({ snapshot_invalid: 1 }));
  }
});

t.test("5.1: a deposed leader's snapshot is installed only if it is valid and new", async (t) => {
  for (const [what, body, restored] of [
    ['beyond the log', snapshot(9, 1), metaOf(9, 1)],
    ['within the log', snapshot(3, 1), undefined],
    ['of a later term than its sender', snapshot(9, 2), undefined],
  ] as const) {
    const member = following();
    member.hear(3, 1, body);
    t.strictSame(member.last?.restore, restored, what);
    t.strictSame(member.raft.drops, only({ stale_term: restored ? 0 : 1 }), what);
  }
});

t.test('5.1: a snapshot never takes the state machine back', async (t) => {
  for (const [what, body] of [
    ['a compacted entry', snapshot(1, 1)],
    ['another entry at the commit index', snapshot(2, 2)],
  ] as const) {
    const member = following();
    member.step({ kind: 'applied', index: 2 });
    member.step({ kind: 'compact', meta: metaOf(2, 1), keepEntries: 0 });
    member.hear(2, 2, body);
    t.strictSame([member.last?.restore, member.raft.lastIndex], [undefined, 3], what);
    t.match(member.takeSent()[0]?.body, { accepted: true, index: 2 }, what);
  }
});

t.test('5.1: the log is compacted only up to what the state machine has applied', async (t) => {
  const member = following();
  member.step({ kind: 'applied', index: 1 });
  const compact = (index: number) =>
    member.step({ kind: 'compact', meta: metaOf(index, 1), keepEntries: 0 });
  t.throws(() => compact(2), { name: 'AssertionFailed' });
  compact(1);
  t.strictSame([member.raft.termAt(0), member.raft.termAt(1)], [undefined, 1]);
});

t.test('6.4: only the leader can supply a read index', async (t) => {
  const member = following();
  member.step({ kind: 'read', request: 7 });
  const { request } = member.takeSent()[0]!.body as Extract<MessageBody, { kind: 'read_index' }>;
  member.hear(3, 2, { kind: 'read_index_reply', request, index: 1 });
  t.strictSame(member.last?.reads, []);
  member.hear(2, 2, { kind: 'read_index_reply', request, index: 3 });
  t.strictSame(member.last?.reads, [{ request: 7, index: 3 }]);
});

t.test("a follower has none of a leader's state, and ignores the inputs for one", async (t) => {
  const member = new Single(THREE);
  member.step({ kind: 'transfer', to: raftId(2) });
  member.step({ kind: 'snapshot_sent', to: raftId(2), ok: true });
  t.strictSame(member.takeSent(), []);
  t.strictSame(member.raft.followers(), []);
  t.equal(member.raft.isTrailing(raftId(2)), false);
  t.equal(member.status.leaderReady, false);
});

t.test('4.1: a member does not start from a log with an invalid membership', async (t) => {
  const entries = [{ index: 1, term: 1, kind: 'members', data: encodeMembers([]) }] as const;
  t.throws(() => new Single(THREE, { entries }), { name: 'AssertionFailed' });
});
