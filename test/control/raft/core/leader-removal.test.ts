/** A leader that removes itself leads until that entry commits, and no longer (thesis, 4.2.2). */
import t from 'tap';
import { encodeMembers } from '../../../../src/control/raft/wire/members.ts';
import { membersOf, raftId } from '../group.ts';
import { Single } from './single.ts';

/** Returns a leader of three with two uncommitted entries: a command at index 2, and the removal of `id` at index 3. */
function leaderRemoving(id: number): Single {
  const leader = new Single([1, 2, 3]);
  leader.lead(2, 3);
  for (const follower of [2, 3]) leader.accept(follower, 1);
  leader.propose('a');
  leader.step({ kind: 'propose_members', token: 1, change: { kind: 'remove', id: raftId(id) } });
  leader.flush();
  return leader;
}

/** Lets both followers acknowledge `index`. Returns the leader's state, and whether it has named a successor. */
function commit(leader: Single, index: number) {
  for (const follower of [2, 3]) leader.accept(follower, index);
  const { role, commitIndex } = leader.status;
  const hasHandedOff = leader.takeSent().some(({ body }) => body.kind === 'timeout_now');
  return { role, commitIndex, hasHandedOff };
}

t.test('a leader stays while only the entries before its removal are committed', async (t) => {
  const leader = leaderRemoving(1);
  t.strictSame(commit(leader, 2), { role: 'leader', commitIndex: 2, hasHandedOff: false });
  t.strictSame(commit(leader, 3), { role: 'follower', commitIndex: 3, hasHandedOff: true });
});

t.test(
  'a leader that is elected during its removal steps down with its first commit',
  async (t) => {
    const data = encodeMembers(membersOf([2, 3]));
    const leader = new Single([1, 2, 3], {
      entries: [{ index: 1, term: 1, kind: 'members', data }],
    });
    leader.lead(2, 3);
    t.equal(leader.status.role, 'leader');
    t.strictSame(commit(leader, 2), { role: 'follower', commitIndex: 2, hasHandedOff: true });
  },
);

t.test('a leader stays before and after the removal of another member commits', async (t) => {
  const leader = leaderRemoving(3);
  for (const commitIndex of [2, 3])
    t.strictSame(commit(leader, commitIndex), { role: 'leader', commitIndex, hasHandedOff: false });
});
