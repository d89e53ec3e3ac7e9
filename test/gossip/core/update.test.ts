import t from 'tap';
import { bucketOf, overrides, updateHash } from '../../../src/gossip/core/update.ts';
import { DIGEST_BUCKETS } from '../../../src/gossip/wire/packet.ts';
import type {
  Incarnation,
  MemberId,
  MemberState,
  MemberUpdate,
} from '../../../src/gossip/wire/update.ts';
import { fc } from '../../support/properties.ts';

const FUZZ = Number(process.env['FUZZ_FACTOR'] ?? 1);

function update(
  state: MemberState,
  incarnation: number,
  address = '10.0.0.1',
  port = 1,
): MemberUpdate {
  const member = 'b' as MemberId;
  return { member, state, incarnation: incarnation as Incarnation, endpoint: { address, port } };
}

/** State after receiving `a` and then `b`. */
const merge = (a: MemberUpdate, b: MemberUpdate): MemberUpdate => (overrides(b, a) ? b : a);

const anyUpdate = fc
  .tuple(
    fc.constantFrom<MemberState>('alive', 'suspect', 'dead', 'left'),
    fc.nat({ max: 3 }),
    fc.constantFrom('10.0.0.1', '10.0.0.2', 'fd00::1'),
    fc.constantFrom(1, 2),
  )
  .map((parts) => update(...parts));

const same = (a: MemberUpdate, b: MemberUpdate) => JSON.stringify(a) === JSON.stringify(b);

t.test('merging updates is associative, commutative and idempotent', async (t) => {
  const numRuns = 500 * FUZZ;
  await fc.assert(
    fc.property(anyUpdate, anyUpdate, anyUpdate, (a, b, c) =>
      same(merge(merge(a, b), c), merge(a, merge(b, c))),
    ),
    { numRuns },
  );
  await fc.assert(
    fc.property(anyUpdate, anyUpdate, (a, b) => same(merge(a, b), merge(b, a))),
    { numRuns },
  );
  await fc.assert(
    fc.property(anyUpdate, (a) => same(merge(a, a), a) && !overrides(a, a)),
    { numRuns },
  );
  t.pass('held');
});

t.test('equal hashes mean equal updates', async (t) => {
  await fc.assert(
    fc.property(anyUpdate, anyUpdate, (a, b) => same(a, b) === (updateHash(a) === updateHash(b))),
    { numRuns: 1_000 * FUZZ },
  );
  t.pass('held');
});

t.test('which update overrides another', async (t) => {
  const cases = [
    {
      name: 'suspect at equal incarnation',
      a: update('suspect', 7),
      b: update('alive', 7),
      want: true,
    },
    {
      name: 'alive at equal incarnation',
      a: update('alive', 7),
      b: update('suspect', 7),
      want: false,
    },
    {
      name: 'alive at a newer incarnation overrides dead',
      a: update('alive', 8),
      b: update('dead', 7),
      want: true,
    },
    {
      name: 'dead at an older incarnation',
      a: update('dead', 6),
      b: update('alive', 7),
      want: false,
    },
    { name: 'left overrides dead', a: update('left', 7), b: update('dead', 7), want: true },
    {
      name: 'the greater address wins at equal incarnation',
      a: update('alive', 7, '10.0.0.2'),
      b: update('alive', 7, '10.0.0.1'),
      want: true,
    },
  ];
  for (const { name, a, b, want } of cases) t.equal(overrides(a, b), want, name);
});

t.test('similar ids are distributed over all buckets', async (t) => {
  const counts = new Array(DIGEST_BUCKETS).fill(0);
  for (let i = 0; i < 64 * DIGEST_BUCKETS; i++) counts[bucketOf(`node-${i}`)] += 1;
  t.ok(Math.min(...counts) > 30, `emptiest ${Math.min(...counts)}`);
  t.ok(Math.max(...counts) < 110, `fullest ${Math.max(...counts)}`);
});
