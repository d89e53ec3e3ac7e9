import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { BroadcastQueue, retransmitLimit } from '../../../src/gossip/core/broadcast-queue.ts';
import { FLOOD_LIMITS, FloodGuard } from '../../../src/gossip/core/flood-guard.ts';
import { ProbeOrder } from '../../../src/gossip/core/probe-order.ts';
import type {
  Incarnation,
  MemberId,
  MemberState,
  MemberUpdate,
} from '../../../src/gossip/wire/update.ts';
import { namesOf, SteadyPrng } from './bench.ts';

function update(
  member: string,
  state: MemberState,
  incarnation: number,
  reporter?: string,
): MemberUpdate {
  return {
    member: member as MemberId,
    state,
    incarnation: incarnation as Incarnation,
    endpoint: { address: '10.0.0.1', port: 1 },
    ...(reporter === undefined ? {} : { reporter: reporter as MemberId }),
  };
}

const tenBytes = () => 10;
const brief = (updates: MemberUpdate[]) =>
  updates.map((c) => `${c.member}${c.incarnation}${c.reporter ?? ''}`);

t.test('transmissions per update by group size', async (t) => {
  const cases = [
    [1, 4],
    [9, 4],
    [10, 8],
    [99, 8],
    [100, 12],
    [1_000, 16],
  ] as const;
  for (const [members, want] of cases) t.equal(retransmitLimit(4, members), want, `${members}`);
});

t.test('takes the least sent updates first, and of those the newest', async (t) => {
  const queue = new BroadcastQueue();
  for (const member of ['a', 'b', 'c']) queue.put(update(member, 'alive', 1));
  t.strictSame(brief(queue.take(20, tenBytes, 3)), ['c1', 'b1']);
  queue.put(update('d', 'alive', 1));
  t.strictSame(brief(queue.take(20, tenBytes, 3)), ['d1', 'a1'], 'updates without transmissions');
});

t.test('removes an update after its last transmission', async (t) => {
  const queue = new BroadcastQueue();
  queue.put(update('a', 'alive', 1));
  const rounds = [1, 2, 3, 4].map(() => queue.take(100, tenBytes, 3).length);
  t.strictSame(rounds, [1, 1, 1, 0]);
  t.equal(queue.size, 0);
});

t.test('an update replaces older ones, except other reporters of the same suspicion', async (t) => {
  const queue = new BroadcastQueue();
  queue.put(update('b', 'suspect', 1, 'x'));
  queue.put(update('b', 'suspect', 1, 'y'));
  queue.put(update('b', 'suspect', 1, 'y'));
  t.equal(queue.size, 2);
  queue.put(update('b', 'alive', 2));
  t.equal(queue.size, 1);
  t.strictSame(brief(queue.take(100, tenBytes, 3)), ['b2']);
});

t.test('stale updates do not accumulate without recipients', async (t) => {
  const queue = new BroadcastQueue();
  for (let i = 0; i < 10_000; i++) queue.put(update('b', 'alive', i));
  t.equal(queue.size, 1);
  t.strictSame(brief(queue.take(100, tenBytes, 3)), ['b9999']);
});

t.test('probes every member once per pass while members join and leave', async (t) => {
  const order = new ProbeOrder(new Prng(1));
  const members = ['a', 'b', 'c', 'd', 'e'] as MemberId[];
  for (const member of members) order.add(member);
  for (let round = 0; round < 20; round++) {
    const seen = members.map(() => order.next());
    t.strictSame([...seen].sort(), members);
  }
  order.remove('c' as MemberId);
  order.add('f' as MemberId);
  const seen = new Set(Array.from({ length: 10 }, () => order.next()));
  t.notOk(seen.has('c' as MemberId));
  t.ok(seen.has('f' as MemberId));
  t.equal(new ProbeOrder(new Prng(1)).next(), undefined);
});

t.test('a flood throttles its sources and not the members', async (t) => {
  const guard = new FloodGuard();
  guard.succeeded('member');
  for (let i = 0; i < FLOOD_LIMITS.failuresFree - 1; i++) guard.failed('attacker', 10);
  t.ok(guard.allows('attacker', 10), 'no throttling below the limit');
  guard.failed('attacker', 10);
  t.notOk(guard.allows('attacker', 10));
  t.ok(guard.allows('member', 10));
  t.ok(guard.allows('newcomer', 10));
  t.notOk(guard.allows('attacker', 999));
  t.ok(guard.allows('attacker', 1_000), 'allows a few attempts in each second');
  for (let i = 0; i < FLOOD_LIMITS.failuresPerSourceMax; i++) guard.failed('attacker', 1_000);
  t.notOk(guard.allows('attacker', 1_000), 'still throttled, as the previous second counts too');
  t.ok(guard.allows('attacker', 9_000));
});

t.test('sources beyond the limit share one counter', async (t) => {
  const guard = new FloodGuard();
  guard.succeeded('member');
  for (let i = 0; i < 100_000; i++) guard.failed(`attacker ${i}`, 10);
  t.notOk(guard.allows('attacker 100001', 10));
  t.ok(guard.allows('member', 10));
});

/** Records `count` failures of each source. */
function fail(guard: FloodGuard, sources: readonly string[], count: number, nowMs = 0): FloodGuard {
  for (const source of sources) for (let i = 0; i < count; i++) guard.failed(source, nowMs);
  return guard;
}

t.test('during a flood, each source and all the rest together get a few failures', async (t) => {
  const { sourcesMax, failuresPerSourceMax } = FLOOD_LIMITS;
  const guard = fail(new FloodGuard(), namesOf(sourcesMax), 1);
  fail(guard, ['m0'], failuresPerSourceMax - 2);
  fail(guard, ['other'], failuresPerSourceMax - 1);
  const allowed = () => ['m0', 'm1', 'newcomer'].map((source) => guard.allows(source, 0));
  t.strictSame(allowed(), [true, true, true]);
  fail(guard, ['m0', 'other'], 1);
  t.strictSame(allowed(), [false, true, false]);
});

t.test('a flood counts in the following second, but not after a longer pause', async (t) => {
  for (const [laterMs, isAllowed] of [
    [1_999, false],
    [2_000, true],
  ] as const) {
    const guard = fail(new FloodGuard(), ['attacker'], FLOOD_LIMITS.failuresFree, 5_000);
    fail(guard, ['attacker'], FLOOD_LIMITS.failuresPerSourceMax, 5_000 + laterMs);
    t.equal(guard.allows('attacker', 5_000 + laterMs), isAllowed, `${laterMs} ms later`);
  }
});

t.test('a limited number of sources is trusted, for up to two minutes', async (t) => {
  for (const [trustedBefore, seconds, isAllowed] of [
    [0, 119, true],
    [0, 120, false],
    [19_999, 0, true],
    [20_000, 0, false],
  ] as const) {
    const guard = new FloodGuard();
    for (const source of [...namesOf(trustedBefore), 'member']) guard.succeeded(source);
    for (let second = 1; second <= seconds; second++) guard.allows('member', 1_000 * second);
    fail(guard, namesOf(2 * FLOOD_LIMITS.sourcesMax), 1, 1_000 * seconds);
    t.equal(guard.allows('member', 1_000 * seconds), isAllowed, `${trustedBefore}, ${seconds} s`);
  }
});

t.test('a small update fills a packet, unless three larger ones come before it', async (t) => {
  const bytesOf = ({ member }: MemberUpdate) => (member === 'small' ? 16 : 99);
  for (const [larger, want] of [
    [2, ['small1']],
    [3, []],
  ] as const) {
    const queue = new BroadcastQueue();
    for (const member of ['small', ...namesOf(larger)]) queue.put(update(member, 'alive', 1));
    t.strictSame(brief(queue.take(16, bytesOf, 3)), want);
  }
  const queue = new BroadcastQueue();
  queue.put(update('small', 'alive', 1));
  queue.take(16, bytesOf, 3);
  queue.put(update('large', 'alive', 1));
  t.strictSame(
    brief(queue.take(99 + 16, bytesOf, 3)),
    ['large1', 'small1'],
    'one that was sent before',
  );
});

t.test('an older update does not replace a newer one in another state', async (t) => {
  const queue = new BroadcastQueue();
  for (const state of ['dead', 'suspect'] as const) queue.put(update('b', state, 1, 'x'));
  t.equal(queue.size, 2);
});

t.test(
  'the probe order skips removed members, and adds new ones to the current pass',
  async (t) => {
    const order = new ProbeOrder(new SteadyPrng());
    const add = (members: string) => {
      for (const member of members) order.add(member as MemberId);
    };
    const next = (count: number) => Array.from({ length: count }, () => order.next()).join('');
    add('abca');
    t.equal(next(1), 'a');
    order.remove('b' as MemberId);
    add('d');
    t.equal(next(5), 'cdacd');
    t.equal(next(1), 'a');
    for (const member of 'cd') order.remove(member as MemberId);
    t.equal(next(2), 'aa');
  },
);
