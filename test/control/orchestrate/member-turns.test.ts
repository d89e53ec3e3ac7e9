import t from 'tap';
import { MemberTurns } from '../../../src/control/orchestrate/core/member-turns.ts';
import type { Member } from '../../../src/control/orchestrate/core/members.ts';

const CONDITIONS = {
  u: 'up',
  j: 'joining',
  s: 'starting',
  f: 'failing',
  x: 'unreachable',
  m: 'missing',
} as const;

/** Each word is a member: its condition, then `*` if it is outdated, `!` if on trial, and `>` if on a drained node. */
function open(sketch: string, surplus = 0) {
  const members = sketch.split(' ').map((word, i) => {
    const condition = CONDITIONS[word[0] as keyof typeof CONDITIONS];
    return {
      // Slots 9 and 10 show that the order is numeric.
      name: `db.${i + 9}`,
      condition,
      isOutdated: word.includes('*'),
      isOnTrial: word.includes('!'),
      isLeaving: word.includes('>'),
      isReplaceable: !/[xm>]/.test(word),
      isCutOff: condition === 'unreachable',
    } as Member;
  });
  const size = members.length - surplus;
  return { members, turns: new MemberTurns({ members, size, surplus, isQueued: () => true }) };
}

const UPDATES: readonly [sketch: string, waits: string, overridden?: string][] = [
  ['u* u* u*', 'go turn turn', 'go turn turn'],
  ['j! u* u*', 'turn turn', 'turn turn'],
  ['u u* u*', 'go turn'],
  ['f! u* u* u* u*', 'member member member member', 'go turn turn turn'],
  ['u* u* f*', 'turn turn go'],
  ['u* u* s*', 'turn turn go'],
  ['u* u* x', 'majority majority', 'go turn'],
  ['u* u* m', 'majority majority'],
  ['u* u* u* x', 'majority majority majority'],
  ['u* u* u* u* x', 'go turn turn turn'],
  ['u* x x', 'majority', 'go'],
  ['u* f m', 'go'],
  ['f* f* f*', 'go go go'],
  ['s* s* s*', 'go go go'],
  ['u*', 'go'],
  ['u* u*', 'go turn'],
  ['u* x', 'majority'],
  ['u* f', 'majority', 'go'],
];

for (const [sketch, ...wanted] of UPDATES)
  t.test(`update of ${sketch}`, async (t) => {
    const { members, turns } = open(sketch);
    for (const [i, waits] of wanted.entries()) {
      const outdated = members.filter(({ isOutdated }) => isOutdated);
      const found = outdated.map((one) => turns.findUpdateWait(one, i === 1)?.cause ?? 'go');
      t.equal(found.join(' '), waits);
    }
  });

const DRAINS = {
  'u> u u': 'go',
  'u> u> u': 'go majority',
  'u> u> u> u u': 'go go majority',
  'u> j u': 'majority',
  'u> m m': 'majority',
  's> s> u': 'majority majority',
  'u>': 'go',
  'u> u>': 'go majority',
};

for (const [sketch, waits] of Object.entries(DRAINS))
  t.test(`drain of ${sketch}`, async (t) => {
    const { members, turns } = open(sketch);
    const leaving = members.filter(({ isLeaving }) => isLeaving);
    t.equal(leaving.map((one) => turns.findDrainWait(one)?.cause ?? 'go').join(' '), waits);
  });

t.test('an update and a drain in one pass see each other', async (t) => {
  for (const first of [0, 1]) {
    const { members, turns } = open('u* u> u');
    const waits = () => [
      turns.findUpdateWait(members[0]!, false),
      turns.findDrainWait(members[1]!),
    ];
    t.strictSame(waits(), [undefined, undefined]);
    turns.take(members[first]!);
    t.ok(waits()[1 - first]);
  }
});

t.test('members that are being scaled away do not count', async (t) => {
  const { members, turns } = open('u* u x u u', 2);
  t.equal(turns.findUpdateWait(members[0]!, false)?.cause, 'majority');
});
