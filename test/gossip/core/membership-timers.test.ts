import t from 'tap';
import type { SwimConfig } from '../../../src/gossip/core/config.ts';
import { updateMessage } from '../../../src/gossip/core/outbox.ts';
import { namesOf, timesOf } from './bench.ts';
import { CHANGES, MembershipBench } from './membership-bench.ts';
import { at, update } from './swim-notation.ts';

const DIGESTS = /digest/;
const recipientsOf = (lines: readonly string[]) => lines.map((line) => line.split(':')[0]);
const join = (bench: MembershipBench, ...seeds: string[]) =>
  bench.give({ kind: 'join', seeds: seeds.map(at) });

t.test('a member without others has no timer', async (t) => {
  const bench = new MembershipBench([]);
  bench.give({ kind: 'move', endpoint: at('new') });
  t.equal(bench.core.nextDeadlineMs(), undefined);
});

t.test('an update is gossiped almost immediately, and then once per interval', async (t) => {
  for (const [count, want] of [
    [8, [305, 305, 305, 505]],
    [9, [305, 305, 305, 505, 505, 505, 705, 705]],
  ] as const) {
    const bench = new MembershipBench(namesOf(count));
    bench.until(300);
    bench.hear('ann left 0');
    t.strictSame(timesOf(bench.until(950)), want, `${count} other members`);
    t.equal(bench.core.nextDeadlineMs(), 1000, 'only the sync remains');
  }
});

t.test('gossip also goes to suspects and the recently dead, who may refute it', async (t) => {
  const members = ['ed', 'ann suspect 0', 'bob dead 0 age 28', 'cat dead 0 age 29', 'flo left 0'];
  const bench = new MembershipBench(members, { gossipFanout: 9, retransmitMult: 9 });
  bench.until(995);
  bench.hear('gus left 0');
  t.strictSame(recipientsOf(bench.until(1000, /: gus/)), ['1000 ann', '1000 bob', '1000 ed']);
});

t.test('many updates are gossiped in up to four packets per member', async (t) => {
  for (const [updates, packets] of [
    [30, 1],
    [31, 2],
    [200, 4],
  ] as const) {
    const bench = new MembershipBench(['ed']);
    bench.hear(...namesOf(updates).map((name) => `${name} left 0`));
    t.equal(bench.until(5).length, packets, `${updates} updates`);
  }
});

t.test('a join contacts up to three seeds, except this member, until one answers', async (t) => {
  const bench = new MembershipBench([]);
  t.strictSame(join(bench, 'me', 'ann', 'bob', 'cat'), [
    '0 ann: me alive 0, digest request',
    '0 bob: me alive 0, digest request',
  ]);
  t.strictSame(timesOf(bench.until(2000, /ann/)), [1000, 2000]);
  bench.receive('ann', [updateMessage(update('ann alive 0'))]);
  t.strictSame(bench.until(10_000, /bob/), []);
  t.equal(bench.core.stats().joinAttempts, 3);
  bench.receive('ann', [updateMessage(update('ann left 0'))]);
  t.strictSame(timesOf(bench.until(12_000, /bob/)), [10_500, 11_500], 'again when it is alone');
  t.strictSame(recipientsOf(join(new MembershipBench([], { seedsMax: 1 }), 'ann', 'bob')), [
    '0 ann',
  ]);
});

t.test('join attempts and syncs are spread by a quarter of their interval', async (t) => {
  const bench = new MembershipBench([]);
  bench.prng.fraction = 0;
  join(bench, 'ann');
  t.strictSame(timesOf(bench.until(1000)), [750]);
  bench.hear('ed alive 0');
  t.strictSame(timesOf(bench.until(2000, DIGESTS)), [1750]);
});

t.test('a join is retried rarely from behind a metered link', async (t) => {
  const bench = new MembershipBench([]).meter('me');
  join(bench, 'ann');
  t.strictSame(timesOf(bench.until(60_000)), [30_000, 60_000]);
});

t.test('a joining member gossips itself, but not what its seed already knows', async (t) => {
  const bench = new MembershipBench([]);
  join(bench, 'ed');
  t.ok(bench.hear('ed alive 0', 'ann alive 0').includes('0 ed: me alive 0, digest request'));
  t.strictSame(bench.takeBroadcasts(), ['me alive 0']);
  bench.receive('ann', [updateMessage(update('bob alive 0'))]);
  t.strictSame(bench.takeBroadcasts(), ['bob alive 0']);

  const seed = new MembershipBench([]);
  seed.hear('ed alive 0');
  t.strictSame(seed.takeBroadcasts(), ['ed alive 0'], 'a seed gossips the member that joins');
});

t.test('syncs with a live member back off from one second to thirty', async (t) => {
  const bench = new MembershipBench(['ed', 'ann suspect 0']);
  t.strictSame(
    recipientsOf(bench.until(100_000, DIGESTS)),
    [1, 3, 7, 15, 31, 61, 91].map((seconds) => `${seconds * 1000} ed`),
  );
  bench.hear('flo alive 0');
  bench.until(121_000);
  bench.receive('flo', [updateMessage(update('gus left 0'))]);
  t.equal(bench.core.broadcastsQueued, 1, 'such a sync is no join');
});

t.test('a sync that gets no reply is repeated', async (t) => {
  const bench = new MembershipBench(['ed'], { syncRoundsMax: 2 });
  t.strictSame(timesOf(bench.until(2000, DIGESTS)), [1000, 1250]);
});

t.test('only the return of an inactive member resets the backoff of syncs', async (t) => {
  for (const [heardMs, heard, wantMs] of [
    [8000, 'ann alive 1', 9000],
    [500, 'ann alive 1', 1000],
    [8000, 'ann left 1', 15_000],
    [8000, 'bob alive 1', 15_000],
    [8000, 'cat alive 0', 15_000],
  ] as const) {
    const bench = new MembershipBench(['ed', 'bob', 'ann dead 0']);
    bench.until(heardMs);
    bench.hear(heard);
    t.equal(timesOf(bench.until(15_000, DIGESTS))[0], wantMs, `${heard} at ${heardMs}`);
  }
});

t.test(
  'the member behind a metered link syncs across it hourly, and after new seeds',
  async (t) => {
    const bench = new MembershipBench(['ed', 'ann']).meter('me', 'ann');
    t.strictSame(timesOf(bench.until(3_601_000, /ann:.*digest/)), [1000, 3_601_000]);
    join(bench, 'new');
    t.strictSame(recipientsOf(bench.until(3_661_000, DIGESTS)), ['3631000 ann', '3661000 ed']);
    t.strictSame(
      new MembershipBench(['ann']).meter('ann').until(10_000),
      [],
      'the other side does not',
    );
  },
);

const PINGS = /\d ann: ping/;
const reconnecting = (members: readonly string[], config: Partial<SwimConfig> = {}) =>
  new MembershipBench(members, { reconnectFastIntervalMs: 1000, ...config });

t.test(
  'a dead member is pinged often at first, and rarely later or across a metered link',
  async (t) => {
    const start = (state: string, reconnectFastForMs: number) =>
      reconnecting(['ed', `ann ${state} 0`, 'bob dead 0 age 99'], { reconnectFastForMs });
    t.strictSame(timesOf(start('dead', 2500).until(30_000, PINGS)), [500, 1500, 12_500, 22_500]);
    t.strictSame(timesOf(start('dead', 15_000).meter('ann').until(40_000, PINGS)), [500, 10_500]);
    const left = start('left', 15_000).until(25_000, /ping/);
    t.strictSame(recipientsOf(left), ['500 bob', '10500 bob', '20500 bob'], 'one that left, never');
  },
);

t.test('a member that is alone keeps pinging those that died long ago', async (t) => {
  const bench = reconnecting([]);
  bench.hear('ann dead 0 age 999');
  t.strictSame(timesOf(bench.until(25_000, PINGS)), [500, 10_500, 20_500]);
});

t.test('a further failure brings the next ping forward, and never delays it', async (t) => {
  const bench = reconnecting(['ed', 'bob', 'cat', 'ann dead 0 age 999']);
  bench.until(300);
  bench.hear('bob dead 0 exited age 999');
  t.strictSame(timesOf(bench.until(2000, PINGS)), [500]);
  bench.hear('cat dead 0 exited');
  t.strictSame(recipientsOf(bench.until(3500, /ping/)), ['2500 cat', '3500 cat']);
});

t.test('a large group shares the pings to a dead member', async (t) => {
  for (const [active, dead, intervalMs] of [
    [8, ['ann'], 1000],
    [32, ['ann'], 4000],
    [32, ['ann', 'bob'], 2000],
    [90, ['ann'], 10_000],
  ] as const) {
    const bench = reconnecting([...namesOf(active), ...dead.map((name) => `${name} dead 0`)]);
    t.strictSame(timesOf(bench.until(500 + intervalMs, PINGS)), [500, 500 + intervalMs]);
  }
});

t.test('suspects are pinged each second, by about eight members each', async (t) => {
  for (const [alive, suspects, want] of [
    [14, ['ann'], [500, 1500]],
    [15, ['ann'], []],
    [29, ['ann', 'bob'], [500, 1500]],
  ] as const) {
    const bench = reconnecting([...namesOf(alive), ...suspects.map((name) => `${name} suspect 0`)]);
    t.strictSame(timesOf(bench.until(2000, PINGS)), want, `${alive} live members`);
  }
});

t.test('three dead members and three suspects are pinged per interval at most', async (t) => {
  for (const state of ['dead', 'suspect']) {
    const bench = reconnecting(['ed', ...namesOf(5).map((name) => `${name} ${state} 0`)]);
    t.equal(bench.until(500, /\d m\d: ping/).length, 3, state);
  }
});

t.test('a member is forgotten a fixed time after it died or left', async (t) => {
  for (const state of ['dead', 'left']) {
    const bench = reconnecting(['ed', `ann ${state} 0 age 2`], { forgetAfterMs: 4500 });
    t.strictSame(bench.until(2500, CHANGES), [`2500 ann ${state} 0 (was ${state}, forgotten)`]);
    t.equal(bench.stateOf('ann'), undefined);
    bench.until(8000);
    t.equal(bench.core.nextDeadlineMs(), 15_000, 'only the sync remains');
  }
});
