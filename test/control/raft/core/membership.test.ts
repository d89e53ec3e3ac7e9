import t from 'tap';
import {
  applyChange,
  MembershipHistory,
  membershipsIn,
} from '../../../../src/control/raft/core/membership.ts';
import type { MemberChange } from '../../../../src/control/raft/core/types.ts';
import { encodeMembers } from '../../../../src/control/raft/wire/members.ts';
import { membersOf, raftId } from '../group.ts';
import { membersText } from '../transcript.ts';

const id = raftId;

t.test('applies a valid single-server change', async (t) => {
  const cases: readonly (readonly [string, MemberChange, string | undefined])[] = [
    ['add a learner', { kind: 'add_learner', id: id(4), context: 'm4' }, '1 2 3? 4?'],
    ['add an existing member', { kind: 'add_learner', id: id(3), context: 'm3' }, undefined],
    ['promote a learner', { kind: 'promote', id: id(3) }, '1 2 3'],
    ['promote a voter', { kind: 'promote', id: id(2) }, undefined],
    ['promote an unknown member', { kind: 'promote', id: id(9) }, undefined],
    ['remove a voter', { kind: 'remove', id: id(2) }, '1 3?'],
    ['remove a learner', { kind: 'remove', id: id(3) }, '1 2'],
    ['remove an unknown member', { kind: 'remove', id: id(9) }, undefined],
    ['change the address', { kind: 'describe', id: id(2), context: 'x' }, '1 2(x) 3?'],
    ['keep the same address', { kind: 'describe', id: id(2), context: 'm2' }, undefined],
    [
      'change the address of an unknown member',
      { kind: 'describe', id: id(9), context: 'x' },
      undefined,
    ],
    ['context too long', { kind: 'describe', id: id(2), context: 'x'.repeat(2_000) }, undefined],
  ];
  for (const [name, change, want] of cases) {
    const next = applyChange(membersOf([1, 2, 3], [3]), change);
    t.equal(next && membersText(next), want, name);
  }
});

t.test('the last voter cannot be removed', async (t) => {
  t.equal(applyChange(membersOf([1, 2], [2]), { kind: 'remove', id: id(1) }), undefined);
});

t.test('the number of members is limited', async (t) => {
  const many = membersOf(Array.from({ length: 64 }, (_, i) => i + 1));
  t.equal(applyChange(many, { kind: 'add_learner', id: id(99), context: '' }), undefined);
});

t.test('the latest membership is in effect; truncation restores the previous one', async (t) => {
  const history = new MembershipHistory({ index: 5, term: 1, members: membersOf([1, 2, 3]) });
  history.add({ index: 7, members: membersOf([1, 2, 3, 4], [4]) });
  history.add({ index: 9, members: membersOf([1, 2, 3, 4]) });
  t.strictSame([history.index, history.voters], [9, [1, 2, 3, 4]]);
  t.ok(history.isVoter(id(4)));
  history.truncateFrom(10);
  t.equal(history.index, 9, 'memberships before the truncated index are kept');
  history.truncateFrom(9);
  t.strictSame([history.index, history.voters], [7, [1, 2, 3]]);
  t.equal(history.find(id(4))?.voter, false);
  history.truncateFrom(6);
  t.equal(membersText(history.current), '1 2 3');
  history.truncateFrom(1);
  t.equal(membersText(history.current), '1 2 3', 'the base is never truncated');
});

t.test('compaction keeps the membership in effect at the new base', async (t) => {
  const history = new MembershipHistory({ index: 0, term: 0, members: membersOf([1]) });
  for (const index of [3, 6, 9]) history.add({ index, members: membersOf([1, index], [index]) });
  history.compactTo(7);
  history.truncateFrom(8);
  t.equal(membersText(history.current), '1 6?');
  history.reset({ index: 20, term: 4, members: membersOf([8]) });
  t.strictSame([history.index, history.voters], [20, [8]]);
});

t.test('a removed voter may campaign until its removal is committed', async (t) => {
  const history = new MembershipHistory({ index: 0, term: 0, members: membersOf([1, 2, 3], [3]) });
  history.add({ index: 4, members: membersOf([2, 3], [3]) });
  t.ok(history.isElectable(id(2), 0));
  t.ok(history.isElectable(id(1), 3));
  t.notOk(history.isElectable(id(1), 4));
  t.notOk(history.isElectable(id(3), 3), 'learners never campaign');
});

t.test('reads memberships from entries; one invalid membership invalidates all', async (t) => {
  const entry = (index: number, data: Uint8Array) =>
    ({ index, term: 1, kind: 'members', data }) as const;
  const command = { index: 1, term: 1, kind: 'command', data: Buffer.of(9) } as const;
  const good = encodeMembers(membersOf([1, 2]));
  const steps = membershipsIn([command, entry(2, good)]);
  t.strictSame(steps, [{ index: 2, members: membersOf([1, 2]) }]);
  t.equal(membershipsIn([entry(2, good), entry(3, Buffer.of(1))]), undefined);
  t.equal(membershipsIn([entry(2, encodeMembers([]))]), undefined, 'without voters');
});

t.test('thesis 5.1: a compacted membership is final, and older ones are forgotten', async (t) => {
  for (const [compacted, base] of [
    [5, 3],
    [6, 6],
  ] as const) {
    const history = new MembershipHistory({ index: 0, term: 0, members: membersOf([1]) });
    for (const index of [3, 6, 9]) history.add({ index, members: membersOf([1, index]) });
    history.compactTo(compacted);
    history.truncateFrom(1);
    t.equal(history.index, base);
  }
});

t.test('thesis 4.1: memberships take effect in log order', async (t) => {
  const history = new MembershipHistory({ index: 5, term: 1, members: membersOf([1]) });
  t.throws(() => history.add({ index: 5, members: membersOf([2]) }), { name: 'AssertionFailed' });
});
