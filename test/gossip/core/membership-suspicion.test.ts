import t from 'tap';
import type { SwimInput } from '../../../src/gossip/core/membership.ts';
import { namesOf, timesOf } from './bench.ts';
import { CHANGES, MembershipBench, PROBING } from './membership-bench.ts';
import { id } from './swim-notation.ts';

const PINGS = /\d ann: ping/;
const PINGS_AND_CHANGES = /\d ann: ping|\)$/;
const CHECK_ANN = { kind: 'check', member: id('ann') } as const;

/** All members acknowledge probes, so that only the reports decide. `ann` never refutes. */
function probing(members: readonly string[]): MembershipBench {
  const bench = new MembershipBench(members, PROBING);
  for (const name of ['ann', ...members]) bench.answering.add(name);
  return bench;
}

t.test('a suspicion lasts longer while confirmations are possible, but missing', async (t) => {
  for (const [members, reporters, deadMs] of [
    [['ed', 'ann'], ['ed'], 4000],
    [['ed'], ['ed'], 4000],
    [['ed', 'bob', 'ann'], ['ed'], 24_000],
    [['ed', 'bob'], ['ed'], 24_000],
    [['ed', 'bob', 'ann'], ['ed', 'ed'], 24_000],
    [['ed', 'bob', 'ann'], ['ed', 'bob'], Math.floor(24_000 - 20_000 / Math.log2(3))],
    [['ed', 'bob', 'ann'], ['ed', 'bob', 'cat'], 4000],
  ] as const) {
    const bench = probing(members);
    const reports = reporters.map((reporter) => `ann suspect 0 by ${reporter}`);
    bench.hear(...reports);
    t.strictSame(bench.takeBroadcasts(), [...new Set(reports)].sort(), `${members}: ${reporters}`);
    t.strictSame(bench.until(deadMs, CHANGES), [`${deadMs} ann dead 0 by me (was suspect)`]);
    t.strictSame(bench.takeBroadcasts(), ['ann dead 0 by me']);
    t.has(bench.core.stats(), { suspicions: 1, deaths: 1, deathsByEvidence: 0 });
  }
});

t.test('a report without a reporter is no confirmation', async (t) => {
  const bench = probing(['ed', 'bob', 'ann']);
  bench.hear('ann suspect 0', 'ann suspect 0 by ed');
  t.strictSame(timesOf(bench.until(30_000, CHANGES)), [24_000]);
});

t.test('a suspicion of a newer incarnation starts anew', async (t) => {
  const bench = probing(['ed', 'ann']);
  bench.hear('ann suspect 0 by ed');
  bench.until(3000);
  bench.hear('ann suspect 1 by ed');
  t.strictSame(bench.until(10_000, CHANGES), ['7000 ann dead 1 by me (was suspect)']);
});

t.test('late confirmations leave time for a last ping, and do not look like a pause', async (t) => {
  const bench = probing(['ed', 'bob', 'ann']);
  bench.hear('ann suspect 0 by ed');
  bench.until(20_100);
  bench.hear('ann suspect 0 by bob');
  t.equal(bench.core.nextDeadlineMs(), 20_100);
  t.strictSame(timesOf(bench.until(20_100, PINGS)), [20_100]);
  t.strictSame(timesOf(bench.until(30_000, CHANGES)), [20_600]);
  t.equal(bench.core.stats().lateWakes, 0);
});

t.test('a report of a death without an exit only starts a short suspicion', async (t) => {
  const bench = new MembershipBench(['ed', 'ann']).reach('ann', 'udp');
  bench.until(100);
  t.strictSame(bench.hear('ann dead 0 by ed age 3'), [
    '100 ann suspect 0 by ed (was alive)',
    '100 ann: ping ann, ann suspect 0 by ed',
  ]);
  t.strictSame(bench.until(400, PINGS), []);
  t.strictSame(bench.hear('ann dead 0 by bob'), []);
  t.strictSame(bench.until(5000, PINGS_AND_CHANGES), ['1100 ann dead 0 by me (was suspect)']);
  t.equal(bench.core.stats().disputes, 1);
});

t.test('a report of a death shortens a running suspicion', async (t) => {
  const bench = new MembershipBench(['ed', 'ann suspect 0 by ed']);
  bench.until(300);
  t.strictSame(bench.hear('ann dead 0 by ed'), []);
  t.strictSame(bench.until(5000, PINGS_AND_CHANGES), [
    '500 ann: ping ann, ann suspect 0 by ed',
    '1000 ann dead 0 by me (was suspect)',
  ]);
});

t.test('a member that finds an exit tells three live members directly', async (t) => {
  const bench = new MembershipBench(['ed', 'bob suspect 0', 'ann', 'cat', 'flo', 'gus'], {
    retransmitMult: 1,
  });
  bench.give(CHECK_ANN);
  bench.until(200);
  const report = 'ann suspect 0 by me exited';
  t.strictSame(
    bench.endConnect('ann', 'refused').map((line) => line.split(',')[0]),
    [`200 ${report} (was alive)`, ...['cat', 'ed', 'gus'].map((to) => `200 ${to}: ${report}`)],
  );
  t.strictSame(bench.until(10_000, CHANGES), [], 'one reporter is not enough');
});

t.test('an exit that two members confirm is a death after a short grace period', async (t) => {
  const bench = new MembershipBench(['ed', 'ann']);
  bench.hear('ann suspect 0 by ed exited');
  bench.endConnect('ann', 'refused');
  t.strictSame(bench.until(5000, PINGS_AND_CHANGES), ['500 ann dead 0 by me exited (was suspect)']);
  t.has(bench.core.stats(), { deaths: 1, deathsByEvidence: 1 });
});

t.test('a failed check of a member that has died meanwhile changes nothing', async (t) => {
  const bench = new MembershipBench(['ed', 'ann']);
  bench.give(CHECK_ANN);
  bench.until(200);
  bench.hear('ann left 0');
  t.strictSame(bench.endConnect('ann', 'refused'), []);
});

t.test(
  'an exit report is checked if it is first-hand, and otherwise by a few members',
  async (t) => {
    for (const [count, heard, isChecked] of [
      [7, ['ann suspect 0 by bob exited'], true],
      [8, ['ann suspect 0 by bob exited'], false],
      [8, ['ann suspect 0 by ed exited'], true],
      [8, ['ann suspect 0 by ed'], false],
      [8, ['ann dead 0 by ed exited'], false],
      [8, ['ann suspect 0 by bob exited', 'ann suspect 0 by ed exited'], false],
    ] as const) {
      const bench = new MembershipBench(['ed', 'ann', ...namesOf(count - 2)]);
      t.equal(
        bench.hear(...heard).includes('0 connect ann for 500'),
        isChecked,
        `${count}: ${heard}`,
      );
    }
  },
);

t.test('a host that is reported as silent gets three pings, and no gossip', async (t) => {
  const report = 'ann suspect 0 by ed silent';
  const bench = new MembershipBench(['ed', 'ann']).reach('ann', 'udp');
  bench.until(100);
  bench.hear(report);
  t.strictSame(bench.until(400), [
    '100 ann: ping ann, ann suspect 0 by ed',
    `100 ed: ${report}`,
    '200 ann: ping ann, ann suspect 0 by ed',
    '300 ann: ping ann, ann suspect 0 by ed',
    `300 ed: ${report}`,
    '400 ann dead 0 by me silent (was suspect)',
  ]);
  t.equal(bench.core.stats().deathsByEvidence, 1);
});

t.test('silence is gossiped once, as a suspicion, and added to later confirmations', async (t) => {
  const bench = new MembershipBench(['ed', 'bob', 'ann suspect 0 by ed']);
  const broadcastsAfter = (text: string) => {
    bench.hear(text);
    return bench.takeBroadcasts();
  };
  t.strictSame(broadcastsAfter('ann dead 0 by ed silent age 1'), ['ann suspect 0 by ed silent']);
  t.strictSame(broadcastsAfter('ann suspect 0 by ed silent'), []);
  t.strictSame(broadcastsAfter('ann suspect 0 by bob'), ['ann suspect 0 by bob silent']);
  t.strictSame(broadcastsAfter('ann left 0 silent'), ['ann left 0 silent']);
});

t.test('silence does not shorten the suspicion of a member on a slow route', async (t) => {
  const start = () => new MembershipBench(['ed', 'ann']);
  for (const bench of [start().reach('ann', 'stream'), start().meter('ann')]) {
    bench.hear('ann suspect 0 by ed silent');
    t.strictSame(bench.until(5000, CHANGES), []);
  }
});

t.test('a host that fails the silence test of this member is dead three pings later', async (t) => {
  const timeOutAll = (bench: MembershipBench) =>
    Array.from({ length: 6 }, () => bench.endConnect('ann', 'timeout')).flat();
  const lost = () => {
    const bench = new MembershipBench(['ann']).reach('ann', 'udp');
    bench.give(CHECK_ANN);
    bench.until(1000);
    return bench;
  };
  const bench = lost();
  t.strictSame(timeOutAll(bench), ['1000 ann suspect 0 by me (was alive)']);
  t.strictSame(bench.until(5000, CHANGES), ['1300 ann dead 0 by me silent (was suspect)']);
  const heard = lost();
  heard.receive('ann');
  t.strictSame(timeOutAll(heard), [], 'unless a packet has arrived from it');
});

t.test(
  'a failed probe only suspects, and behind a metered link asks for missed moves',
  async (t) => {
    for (const metered of [[], ['me']]) {
      const bench = new MembershipBench(['ann', 'ed'], PROBING).meter(...metered);
      bench.answering.add('ed');
      bench.until(1499);
      const lines = bench.until(1500, /\d ed: (?!ping)/).map((line) => line.split(',')[0]);
      t.strictSame(
        lines,
        metered.map(() => '1500 ed: me alive 0'),
      );
      t.strictSame(bench.until(10_000, CHANGES), ['5500 ann dead 0 by me (was suspect)']);
    }
  },
);

t.test('a dead member is no longer probed, until it returns', async (t) => {
  const bench = probing(['ed', 'ann']);
  bench.hear('ann left 0');
  t.strictSame(bench.until(5000, PINGS), []);
  bench.hear('ann alive 1');
  t.equal(bench.until(7000, PINGS).length, 1);
});

t.test('a timer that is over 100 ms late is a pause, which extends all timeouts', async (t) => {
  for (const [lateMs, pauseMs, pauses] of [
    [100, 0, 0],
    [101, 101, 1],
  ] as const) {
    const bench = new MembershipBench(['ed', 'ann', 'bob'], { exitCheckMs: 600 });
    bench.hear('bob dead 0');
    bench.give(CHECK_ANN);
    bench.nowMs = bench.core.nextDeadlineMs()! + lateMs;
    t.strictSame(timesOf(bench.until(2000, /connect|\)$/)), [600 + pauseMs, 1000 + pauseMs]);
    t.strictSame([bench.core.stats().lateWakes, bench.core.awarenessScore], [pauses, pauses]);
  }
});

t.test('any sign of change wakes an idle member, which then probes immediately', async (t) => {
  const give = (input: SwimInput) => (bench: MembershipBench) => bench.give(input);
  const events: [string, number, (bench: MembershipBench) => unknown][] = [
    ['nothing new', 0, (bench) => bench.hear('ann alive 0', 'me alive 5')],
    ['an update', 1, (bench) => bench.hear('ann alive 1')],
    ['an accusation', 1, (bench) => bench.hear('me suspect 0')],
    ['a verification', 1, give({ kind: 'verify', member: id('ann') })],
    ['metered links', 1, give({ kind: 'metered', members: new Set() })],
    ['a pause', 1, (bench) => Object.assign(bench, { nowMs: bench.core.nextDeadlineMs()! + 101 })],
  ];
  for (const [name, want, event] of events) {
    const bench = probing(['ed', 'ann']);
    bench.until(25_000);
    const { probes } = bench.core.stats();
    event(bench);
    bench.until(bench.nowMs);
    t.equal(bench.core.stats().probes - probes, want, name);
  }
});
