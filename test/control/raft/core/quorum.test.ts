import t from 'tap';
import { quorumOf, reachedByQuorum, voteResult } from '../../../../src/control/raft/core/quorum.ts';
import { fc } from '../../../support/properties.ts';
import { raftId } from '../group.ts';
import { runs } from '../wire/arbitrary.ts';

const votersOf = (count: number) => Array.from({ length: count }, (_, i) => raftId(i + 1));

t.test('any two quorums share a member', async (t) => {
  for (let voters = 1; voters <= 9; voters++) {
    t.ok(2 * quorumOf(voters) > voters, `${voters} voters`);
    t.ok(
      2 * (quorumOf(voters) - 1) <= voters,
      `${voters} voters: the quorum is as small as possible`,
    );
  }
});

t.test('quorums before and after adding a voter share a member', async (t) => {
  for (let voters = 1; voters <= 9; voters++)
    t.ok(quorumOf(voters) + quorumOf(voters + 1) > voters + 1, `${voters} and one more`);
});

t.test('finds the largest value that a quorum has reached', async (t) => {
  const cases: readonly (readonly [number[], number])[] = [
    [[], 0],
    [[7], 7],
    [[7, 3], 3],
    [[7, 3, 5], 5],
    [[7, 7, 1], 7],
    [[9, 1, 5, 3], 3],
    [[9, 1, 5, 3, 3], 3],
    [[0, 0, 0, 8, 8], 0],
  ];
  for (const [reached, want] of cases) {
    const voters = votersOf(reached.length);
    t.equal(
      reachedByQuorum(voters, (voter) => reached[voter - 1] as number),
      want,
      reached.join(' '),
    );
  }
});

t.test('agrees with counting', async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(9), { minLength: 1, maxLength: 7 }), (reached) => {
      const voters = votersOf(reached.length);
      const index = reachedByQuorum(voters, (voter) => reached[voter - 1] as number);
      const have = (least: number) => reached.filter((each) => each >= least).length;
      return have(index) >= quorumOf(reached.length) && have(index + 1) < quorumOf(reached.length);
    }),
    runs(500),
  );
});

t.test('the result of an election: won, lost or pending', async (t) => {
  const cases: readonly (readonly [voters: number, votes: string, string])[] = [
    [0, '', 'lost'],
    [1, '', 'pending'],
    [1, '+', 'won'],
    [2, '+', 'pending'],
    [2, '+-', 'lost'],
    [2, '++', 'won'],
    [3, '+', 'pending'],
    [3, '+-', 'pending'],
    [3, '--', 'lost'],
    [3, '+-+', 'won'],
    [4, '--', 'lost'],
    [5, '--', 'pending'],
    [5, '--+-', 'lost'],
  ];
  for (const [count, text, want] of cases) {
    const votes = new Map([...text].map((vote, i) => [raftId(i + 1), vote === '+']));
    t.equal(voteResult(votersOf(count), votes), want, `${count}: ${text}`);
  }
  const outsiders = new Map([7, 8, 9].map((id) => [raftId(id), true]));
  t.equal(voteResult(votersOf(3), outsiders), 'pending', 'votes of non-voters are ignored');
});
