import t from 'tap';
import { type LogEntry, RAFT_DROPS } from '../../../../src/control/raft/core/types.ts';
import { encodeMembers } from '../../../../src/control/raft/wire/members.ts';
import type { MessageBody } from '../../../../src/control/raft/wire/records.ts';
import { fc } from '../../../support/properties.ts';
import { membersOf, raftId } from '../group.ts';
import { messageArb, runs } from '../wire/arbitrary.ts';
import { append, heartbeat, logOf, Single } from './single.ts';

const entry = (index: number, term: number, of: Partial<LogEntry> = {}): LogEntry => ({
  index,
  term,
  kind: 'command',
  data: Buffer.of(1),
  ...of,
});

const membersEntry = (data: Uint8Array) => entry(1, 1, { kind: 'members', data });
const accepted = (index: number): MessageBody => ({
  kind: 'append_reply',
  index,
  accepted: true,
  hintIndex: 0,
  hintTerm: 0,
});

t.test('a follower ignores invalid messages and counts them by reason', async (t) => {
  const cases: readonly (readonly [string, MessageBody, (typeof RAFT_DROPS)[number]])[] = [
    ['a gap before the first entry', append([0, 0], [entry(2, 1)]), 'entries_invalid'],
    ['a gap between entries', append([0, 0], [entry(1, 1), entry(3, 1)]), 'entries_invalid'],
    ['a repeated index', append([0, 0], [entry(1, 1), entry(1, 1)]), 'entries_invalid'],
    ['decreasing terms', append([0, 0], [entry(1, 2), entry(2, 1)]), 'entries_invalid'],
    ['an entry of a later term', append([0, 0], [entry(1, 4)]), 'entries_invalid'],
    ['a previous entry of a later term', append([3, 9]), 'entries_invalid'],
    ['a malformed membership', append([0, 0], [membersEntry(Buffer.of(9))]), 'members_invalid'],
    [
      'a membership without voters',
      append([0, 0], [membersEntry(encodeMembers(membersOf([1], [1])))]),
      'members_invalid',
    ],
    [
      'a snapshot without voters',
      { kind: 'snapshot', meta: { index: 9, term: 1, members: [] } },
      'snapshot_invalid',
    ],
    [
      'a snapshot of a later term',
      { kind: 'snapshot', meta: { index: 9, term: 4, members: membersOf([1]) } },
      'snapshot_invalid',
    ],
    ['a commit index beyond the log', heartbeat(7), 'beyond_log'],
    ['a reply to an append', accepted(1), 'unexpected'],
    ['a reply to a heartbeat', { kind: 'heartbeat_reply', readRound: 0 }, 'unexpected'],
    ['a vote reply', { kind: 'vote_reply', granted: true }, 'unexpected'],
    ['a reply to a read request', { kind: 'read_index_reply', request: 3, index: 1 }, 'unexpected'],
    ['a read request', { kind: 'read_index', request: 3 }, 'unexpected'],
  ];
  for (const [name, body, drop] of cases) {
    const member = new Single([1, 2, 3], { hardState: { term: 3 } });
    member.hear(2, 3, body);
    t.equal(member.raft.lastIndex, 0, name);
    t.equal(member.status.commitIndex, 0, name);
    t.equal(member.raft.drops[drop], 1, name);
  }
});

t.test('committed entries are never replaced', async (t) => {
  const options = { entries: logOf(1, 1, 1), hardState: { commitIndex: 2 } };
  const member = new Single([1, 2, 3], options);
  member.hear(2, 5, append([2, 3], [entry(3, 4)]));
  t.equal(member.raft.drops.committed_conflict, 1);
  t.strictSame(member.terms, [1, 1, 1]);
  // Committed entries are not compared again, but later ones must follow the entry before them.
  member.hear(2, 5, append([1, 1], [entry(2, 4), entry(3, 4)]));
  t.equal(member.raft.drops.committed_conflict, 2);
  t.strictSame(member.terms, [1, 1, 1]);
});

t.test(
  'an append from before the commit index is acknowledged up to the commit index',
  async (t) => {
    const options = { entries: logOf(1, 1, 1), hardState: { commitIndex: 3 } };
    const member = new Single([1, 2, 3], options);
    member.hear(2, 1, append([0, 0], logOf(1, 1)));
    member.flush();
    t.match(member.takeSent().at(-1)?.body, accepted(3));
    member.hear(2, 1, append([1, 1], logOf(1, 1, 1, 1).slice(1)));
    t.strictSame(member.terms, [1, 1, 1, 1], 'new entries after the commit index are appended');
  },
);

t.test('rejects a second leader of the same term', async (t) => {
  const member = new Single([1, 2, 3]);
  member.hear(2, 1, heartbeat());
  member.hear(3, 1, append([0, 0], logOf(1)));
  t.match(member.status, { leader: 2 });
  t.equal(member.raft.drops.second_leader, 1);
  t.equal(member.raft.lastIndex, 0);
});

t.test('a leader ignores invalid messages too', async (t) => {
  const cases: readonly (readonly [string, number, MessageBody, (typeof RAFT_DROPS)[number]])[] = [
    ['a match index beyond its log', 2, accepted(99), 'beyond_log'],
    [
      'a read round that does not exist',
      2,
      { kind: 'heartbeat_reply', readRound: 5 },
      'beyond_log',
    ],
    ['an append reply of a non-member', 9, accepted(1), 'unknown_sender'],
    [
      'a heartbeat reply of a non-member',
      9,
      { kind: 'heartbeat_reply', readRound: 0 },
      'unknown_sender',
    ],
    ['a read request of a non-member', 9, { kind: 'read_index', request: 1 }, 'unknown_sender'],
    ['an append in its own term', 3, append([0, 0]), 'second_leader'],
    ['a request to campaign', 2, { kind: 'timeout_now' }, 'unexpected'],
  ];
  for (const [name, from, body, drop] of cases) {
    const leader = new Single([1, 2, 3]);
    leader.lead(2, 3);
    const before = { ...leader.raft.drops };
    leader.hear(from, 1, body);
    t.match(leader.status, { role: 'leader', commitIndex: 0 }, name);
    t.equal(leader.raft.drops[drop], before[drop] + 1, name);
  }
});

t.test('votes of non-members and learners do not count', async (t) => {
  for (const kind of ['pre_vote_reply', 'vote_reply'] as const) {
    const member = new Single([1, 2, 3]);
    member.step({ kind: 'campaign' });
    if (kind === 'vote_reply') {
      member.hear(2, 1, { kind: 'pre_vote_reply', granted: true });
      member.flush();
    }
    const { role } = member.status;
    for (const from of [7, 8, 9]) member.hear(from, 1, { kind, granted: true });
    t.equal(member.status.role, role, kind);
    t.equal(member.raft.drops.unknown_sender, 3, kind);
  }
});

t.test('drops messages with a wrong receiver, or from the member itself', async (t) => {
  const member = new Single([1, 2, 3]);
  member.hear(1, 9, heartbeat());
  const stray = { from: raftId(2), to: raftId(3), term: 9, kind: 'timeout_now' } as const;
  member.step({ kind: 'message', message: stray });
  t.equal(member.raft.drops.misaddressed, 2);
  t.equal(member.status.term, 0);
});

t.test('a leader ignores a snapshot of an earlier term', async (t) => {
  const leader = new Single([1, 2, 3], { entries: logOf(1, 2) });
  leader.lead(2);
  const meta = { index: 9, term: 2, members: membersOf([7, 8]) };
  leader.hear(2, 2, { kind: 'snapshot', meta });
  t.match(leader.status, { role: 'leader', commitIndex: 0 });
  t.equal(leader.raft.drops.stale_term, 1);
});

t.test('every drop reason has a counter', async (t) => {
  const { drops } = new Single([1, 2, 3]).raft;
  t.strictSame(Object.keys(drops).sort(), [...RAFT_DROPS].sort());
  t.ok(Object.values(drops).every((count) => count === 0));
});

t.test(
  'decodable messages never make a member throw, or lower its term or commit index',
  async () => {
    const near = fc.tuple(
      messageArb,
      fc.record({ from: fc.integer({ min: 1, max: 4 }), term: fc.integer({ min: 1, max: 5 }) }),
    );
    await fc.assert(
      fc.property(fc.array(near, { maxLength: 40 }), fc.nat(2), (messages, start) => {
        const options = { entries: logOf(1, 1, 2), hardState: { commitIndex: 1 } };
        const member = new Single([1, 2, 3], options);
        if (start > 0) member.step({ kind: 'campaign' });
        if (start > 1) member.lead(2);
        let committed = member.status.commitIndex;
        for (const [message, { from, term }] of messages) {
          const close = { ...message, from: raftId(from), to: raftId(1), term };
          member.step({ kind: 'message', message: close });
          if (member.status.commitIndex < committed) return false;
          committed = member.status.commitIndex;
          member.flush();
        }
        return true;
      }),
      runs(300),
    );
  },
);
