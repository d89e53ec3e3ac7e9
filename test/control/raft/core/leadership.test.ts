/** A leader's flow control, timers and transfers. Section numbers refer to Ongaro's thesis. */
import t from 'tap';
import type { RaftConfig } from '../../../../src/control/raft/core/config.ts';
import { bytesOf } from '../../../../src/control/raft/core/log.ts';
import type { MemberChange } from '../../../../src/control/raft/core/types.ts';
import { membersOf, raftId } from '../group.ts';
import { heartbeat, logOf, Single } from './single.ts';

const THREE = [1, 2, 3];
const ELECTION_MS = 500;
const HEARTBEAT_MS = 100;

/** Returns the leader of term 1, whose first entry both followers have. */
function leading(config: Partial<RaftConfig> = {}) {
  const times = { electionTimeoutMs: ELECTION_MS, heartbeatMs: HEARTBEAT_MS };
  const leader = new Single(THREE, { config: { ...times, ...config } });
  leader.lead(2);
  for (const follower of [2, 3]) leader.accept(follower, 1);
  leader.takeSent();
  return leader;
}

/** Appends an entry, which these followers acknowledge in turn. */
function replicate(leader: Single, ...followers: number[]) {
  leader.propose('x');
  leader.flush();
  for (const follower of followers) leader.accept(follower, leader.raft.lastIndex);
}

function change(leader: Single, change: MemberChange) {
  leader.step({ kind: 'propose_members', token: 0, change });
  const refused = refusalOf(leader);
  leader.flush();
  return refused;
}

/** Adds member 4 with the entry at index 2, which all followers acknowledge. */
function addLearner(leader: Single) {
  change(leader, { kind: 'add_learner', id: raftId(4), context: '' });
  for (const follower of [2, 3, 4]) leader.accept(follower, 2);
}

function refusalOf({ last }: Single) {
  const outcome = last!.proposals[0]!;
  return 'refused' in outcome ? outcome.refused : undefined;
}

function timeOutAt(leader: Single, nowMs: number) {
  leader.nowMs = nowMs;
  leader.step({ kind: 'timeout' });
}

function reject(leader: Single, index: number, hintIndex: number, hintTerm: number) {
  const reply = { kind: 'append_reply', accepted: false, index, hintIndex, hintTerm } as const;
  leader.hear(3, leader.status.term, reply);
}

const viewOf = (leader: Single, follower: number) =>
  leader.raft.followers().find(({ id }) => id === follower)!;
const takeReceivers = (leader: Single, kind: string) =>
  leader.takeSent().flatMap(({ to, body }) => (body.kind === kind ? [to] : []));

t.test('10.2.2: a follower trails if the latest commit did not wait for it', async (t) => {
  const leader = leading();
  const trailing = () => [2, 3, 4, 9].filter((id) => leader.raft.isTrailing(raftId(id)));
  replicate(leader, 2, 3);
  t.strictSame(trailing(), [3], 'a late reply does not change that');
  replicate(leader, 3);
  t.strictSame(trailing(), [2]);
  for (let i = 0; i < 3; i++) replicate(leader);
  leader.accept(2, 5);
  leader.accept(3, 6);
  t.strictSame(trailing(), [2], 'it has only some of the entries');
  leader.step({ kind: 'peer_unreachable', peer: raftId(2) });
  t.strictSame(trailing(), [], 'a probe must not be delayed');
  change(leader, { kind: 'add_learner', id: raftId(4), context: '' });
  leader.accept(4, 7);
  t.strictSame(trailing(), [], 'a new member has missed no commit');
});

t.test('uncommitted entries may fill their limit exactly', async (t) => {
  const leader = leading({ uncommittedBytesMax: 2 * bytesOf(Buffer.from('x')) });
  const refusals = ['x', 'xy', 'x'].map((text) => {
    leader.propose(text);
    return refusalOf(leader);
  });
  t.strictSame(refusals, [undefined, 'overloaded', undefined]);
});

t.test('3.5: after a hint without a term, probing resumes at the hinted index', async (t) => {
  const leader = new Single(THREE, { entries: logOf(1, 1, 1, 1, 1) });
  leader.lead(2);
  leader.takeSent();
  reject(leader, 5, 3, 0);
  t.match(leader.takeSent()[0], { to: 3, body: { prevIndex: 3, prevTerm: 1 } });
});

t.test('10.2.2: an outdated reply does not resume pipelining', async (t) => {
  const leader = leading();
  replicate(leader, 3);
  leader.step({ kind: 'peer_unreachable', peer: raftId(3) });
  leader.accept(3, 1);
  t.equal(viewOf(leader, 3).mode, 'probe');
  leader.accept(3, 2);
  t.equal(viewOf(leader, 3).mode, 'replicate');
});

t.test('3.5: a new commit index is pushed only to followers that are not probed', async (t) => {
  const leader = new Single([1, 2, 3, 4, 5]);
  leader.lead(2, 3);
  leader.accept(2, 1);
  leader.step({ kind: 'peer_unreachable', peer: raftId(2) });
  leader.takeSent();
  leader.accept(3, 1);
  t.strictSame(takeReceivers(leader, 'append'), [3]);
});

/** Returns a leader that has compacted its log up to index 3, and sends a snapshot to member 3. */
function sendingSnapshot() {
  const leader = leading();
  for (let i = 0; i < 3; i++) replicate(leader, 2);
  leader.step({ kind: 'applied', index: 3 });
  const meta = { index: 3, term: 1, members: membersOf(THREE) };
  leader.step({ kind: 'compact', meta, keepEntries: 0 });
  reject(leader, 3, 1, 1);
  return leader;
}

t.test('5.1: appends resume as soon as the follower has all compacted entries', async (t) => {
  const leader = sendingSnapshot();
  t.strictSame(leader.last?.snapshots, [3]);
  leader.accept(3, 2);
  t.strictSame([viewOf(leader, 3).mode, leader.last?.snapshots], ['snapshot', []]);
  leader.takeSent();
  leader.accept(3, 3);
  t.equal(viewOf(leader, 3).mode, 'replicate');
  t.match(leader.takeSent()[0], { to: 3, body: { prevIndex: 3 } });
});

t.test('5.1: lost messages do not end the transfer of a snapshot', async (t) => {
  const leader = sendingSnapshot();
  leader.step({ kind: 'peer_unreachable', peer: raftId(3) });
  t.equal(viewOf(leader, 3).mode, 'snapshot');
});

t.test('4.1: late news about a server that is no member changes nothing', async (t) => {
  const leader = leading();
  const before = leader.raft.followers();
  leader.step({ kind: 'peer_unreachable', peer: raftId(9) });
  leader.step({ kind: 'snapshot_sent', to: raftId(9), ok: true });
  t.strictSame(leader.raft.followers(), before);
});

t.test('4.2.1: a learner is promoted at the largest allowed lag, not beyond it', async (t) => {
  const leader = leading({ learnerLagMax: 2 });
  addLearner(leader);
  for (let i = 0; i < 3; i++) replicate(leader, 2);
  const promote = () => change(leader, { kind: 'promote', id: raftId(4) });
  t.equal(promote(), 'learner_behind');
  leader.accept(4, 3);
  t.equal(promote(), undefined);
});

t.test(
  '4.2.1: a learner that has never replied is not promoted, however short the log',
  async (t) => {
    const leader = leading();
    change(leader, { kind: 'add_learner', id: raftId(4), context: '' });
    for (const follower of [2, 3]) leader.accept(follower, 2);
    const promote = () => change(leader, { kind: 'promote', id: raftId(4) });
    t.equal(promote(), 'learner_behind');
    leader.accept(4, 2);
    t.equal(promote(), undefined);
  },
);

t.test('6.2: a follower is active for one election timeout after its reply', async (t) => {
  const leader = leading();
  const activity = [ELECTION_MS, ELECTION_MS + 1].map((nowMs) => {
    leader.nowMs = nowMs;
    leader.accept(2, 1);
    return viewOf(leader, 3).active;
  });
  t.strictSame(activity, [true, false]);
});

t.test('6.2: only a timer more than a heartbeat late excuses a missing quorum', async (t) => {
  for (const [lateMs, role] of [
    [HEARTBEAT_MS, 'follower'],
    [HEARTBEAT_MS + 1, 'leader'],
  ] as const) {
    const leader = leading();
    timeOutAt(leader, ELECTION_MS + lateMs);
    t.equal(leader.status.role, role);
  }
});

t.test('3.4: a leader does not campaign', async (t) => {
  const leader = leading();
  leader.step({ kind: 'campaign' });
  t.strictSame([leader.status.role, leader.takeSent()], ['leader', []]);
});

t.test("6.4: a deposed leader fails its own reads, not its followers' numbers", async (t) => {
  const leader = leading();
  leader.step({ kind: 'read', request: 7 });
  leader.hear(2, 1, { kind: 'read_index', request: 8 });
  leader.hear(3, 2, heartbeat());
  t.strictSame(leader.last?.reads, [{ request: 7, index: undefined }]);
});

t.test('3.10: TimeoutNow waits for the last entry, not for any reply', async (t) => {
  const leader = leading();
  for (let i = 0; i < 2; i++) replicate(leader, 2);
  leader.step({ kind: 'transfer', to: raftId(3) });
  leader.accept(3, 2);
  t.strictSame(takeReceivers(leader, 'timeout_now'), []);
  leader.accept(3, 3);
  t.strictSame(takeReceivers(leader, 'timeout_now'), [3]);
});

t.test('3.10: a repeated request does not prolong a transfer', async (t) => {
  const leader = leading();
  leader.step({ kind: 'transfer', to: raftId(3) });
  leader.nowMs = ELECTION_MS - 1;
  leader.accept(2, 1);
  leader.step({ kind: 'transfer', to: raftId(3) });
  leader.propose('x');
  t.equal(refusalOf(leader), 'transferring');
  timeOutAt(leader, ELECTION_MS);
  leader.propose('x');
  t.equal(refusalOf(leader), undefined);
});

t.test('3.10: neither a learner nor a silent voter is chosen for its longer log', async (t) => {
  const leader = leading();
  addLearner(leader);
  replicate(leader, 2, 4);
  leader.nowMs = ELECTION_MS + 1;
  leader.accept(4, 3);
  leader.accept(3, 2);
  leader.step({ kind: 'transfer' });
  leader.accept(3, 3);
  t.strictSame(takeReceivers(leader, 'timeout_now'), [3]);
});

/** The leader's disk became full, so it transfers to member 2. Member 3 has overtaken that since. */
function handingOver() {
  const leader = leading();
  replicate(leader);
  leader.step({ kind: 'read_only', on: true });
  leader.nowMs = 1;
  leader.accept(3, 2);
  return leader;
}

t.test('3.10: a leader with a full disk keeps its target until the transfer expires', async (t) => {
  const leader = handingOver();
  leader.step({ kind: 'read_only', on: true });
  t.equal(leader.last?.status, undefined, 'a repeated report changes nothing');
  timeOutAt(leader, ELECTION_MS - 1);
  t.strictSame(takeReceivers(leader, 'timeout_now'), []);
  timeOutAt(leader, ELECTION_MS);
  t.strictSame(takeReceivers(leader, 'timeout_now'), [3]);
});

t.test('3.10: a leader whose disk has space again starts no further transfer', async (t) => {
  const leader = handingOver();
  leader.step({ kind: 'read_only', on: false });
  timeOutAt(leader, ELECTION_MS);
  t.strictSame([takeReceivers(leader, 'timeout_now'), leader.status.role], [[], 'leader']);
});
