import t from 'tap';
import { timesOf } from './bench.ts';
import { at, id, packet } from './swim-notation.ts';
import { NEVER_MS, ProberBench } from './swim-parts.ts';

/** The prober may go idle 2.5 s after the last disturbance, which is at its third probe. */
const SOON_IDLE = { restAfterIntervals: 2.5, probeIntervalMs: 1000 };
const RING = ['ann', 'bob', 'cat'];

const probeTimes = (bench: ProberBench, untilMs: number) =>
  timesOf(bench.answerUntil(untilMs).filter((line) => /^\d+ \w+: ping/.test(line)));

function idle(): ProberBench {
  const bench = new ProberBench(RING, SOON_IDLE);
  bench.answerUntil(5000);
  return bench;
}

t.test('a prober goes idle after 20 quiet intervals, and probes 15 times less often', async (t) => {
  const bench = new ProberBench(RING);
  bench.answerUntil(19_000);
  t.strictSame(bench.answerUntil(20_500), [
    '19500 bob: ping bob',
    '20500 cat: heartbeat',
    '20500 cat: ping cat',
  ]);
  t.strictSame(probeTimes(bench, 60_000), [35_500, 50_500]);
  t.strictSame(probeTimes(new ProberBench(RING, SOON_IDLE), 5000), [500, 1500, 2500]);
});

t.test('a prober stays awake while heartbeats would not be reliable', async (t) => {
  const cases: [string, boolean, (bench: ProberBench) => unknown][] = [
    ['it is slow', false, ({ parts }) => parts.awareness.change(1)],
    ['a suspect', false, ({ parts }) => parts.set('bob suspect 0')],
    ['a member behind NAT', false, ({ parts }) => parts.makeIndirect('ed')],
    [
      'a dead member behind NAT',
      true,
      ({ parts }) => parts.makeIndirect(parts.set('ed dead 0').update.member),
    ],
    [
      'a metered member behind NAT',
      true,
      ({ parts }) => {
        parts.makeIndirect('ed');
        parts.table.metered = new Set(['ed']);
      },
    ],
  ];
  for (const [name, isIdle, prepare] of cases) {
    const bench = new ProberBench([...RING, 'ed'], SOON_IDLE);
    bench.answerUntil(2000);
    prepare(bench);
    t.equal(bench.until(2500, /heartbeat/).length > 0, isIdle, name);
  }
});

t.test('an idle prober resumes at its next probe if it may no longer rest', async (t) => {
  const bench = idle();
  bench.parts.set('cat suspect 0');
  t.strictSame(probeTimes(bench, 19_000), [17_500, 18_500]);
});

t.test('waking starts a probe immediately, or after the one in flight', async (t) => {
  const bench = idle();
  bench.prober.wake(5000);
  t.strictSame(probeTimes(bench, 6200), [5000, 6000]);
  bench.prober.wake(6200);
  t.strictSame(probeTimes(bench, 20_000), [7000, 8000, 9000], 'no extra probe while awake');

  const probing = idle();
  probing.until(17_600);
  probing.prober.wake(17_600);
  probing.ack('ann');
  t.strictSame(probeTimes(probing, 18_500), [18_500]);
});

t.test('a missing ack or a request to relay wakes an idle prober', async (t) => {
  const asked = idle();
  asked.prober.onPingRequest(1, id('stranger'), at('stranger'), at('bob'), 5000);
  t.strictSame(asked.until(5000, /ping ann/), ['5000 ann: ping ann']);

  const missed = idle();
  missed.until(18_000);
  missed.ack('ann');
  t.strictSame(probeTimes(missed, 19_500), [18_500, 19_500]);
});

t.test('an idle prober follows a missing ack with a full probe, without waiting', async (t) => {
  const bench = idle();
  bench.check('cat');
  t.strictSame(bench.until(5200, /cat/), [
    '5200 ann: pingRequest cat detour',
    '5200 bob: pingRequest cat detour',
    '5200 cat: ping cat',
    '5200 connect cat for 1000',
    '5200 connect cat for 500',
    '5200 stream to cat: ping cat detour repeated',
  ]);
  t.strictSame(bench.until(6200, /failed/), ['6200 cat failed']);
});

t.test('a missing ack of an exit check restarts the countdown to idle mode', async (t) => {
  const bench = new ProberBench(['ann', 'bob'], SOON_IDLE);
  bench.answerUntil(2000);
  bench.check('bob');
  bench.until(2200);
  bench.ack('bob');
  t.strictSame(probeTimes(bench, 10_000), [2500, 3500, 4500, 5500]);
});

t.test('the ring watch checks the successor, and verifies the later ones in turn', async (t) => {
  const bench = new ProberBench(RING, { probeIntervalMs: NEVER_MS, watchIntervalMs: 1000 });
  t.strictSame(bench.answerUntil(2500), [
    '500 ann: ping ann',
    '500 bob: ping bob',
    '1500 ann: ping ann',
    '1500 cat: ping cat',
    '2500 ann: ping ann',
  ]);
  t.equal(bench.prober.stats.checks, 3);
});

t.test('heartbeats of the successor replace its checks while idle', async (t) => {
  const bench = new ProberBench(['ann'], { ...SOON_IDLE, watchIntervalMs: 800 });
  bench.answerUntil(3000);
  for (let nowMs = 3000; nowMs < 6000; nowMs += 800) {
    bench.prober.onPacket(packet('ann'), nowMs);
    t.strictSame(bench.until(nowMs + 800, /ping/), []);
  }
  t.strictSame(bench.until(6300, /ping/), ['6260 ann: ping ann'], 'until one is overdue');
});

t.test('after a missing ack of a successor, the next one is checked too', async (t) => {
  for (const [missing, direct, metered, want] of [
    ['ann', RING, [], ['200 bob: ping bob', '400 cat: ping cat', '400 connect bob for 500']],
    ['bob', RING, [], ['200 cat: ping cat', '200 connect bob for 500']],
    ['ann', ['ann', 'cat'], [], []],
    ['cat', RING, ['cat'], []],
  ] as const) {
    const bench = new ProberBench(RING, { probeIntervalMs: NEVER_MS, silenceIntervalMs: NEVER_MS });
    bench.parts.makeDirect(...direct);
    bench.parts.table.metered = new Set(metered);
    bench.check(missing);
    t.strictSame(bench.until(1000, /^\d+ \w+: ping|connect bob/), want, `${missing} of ${direct}`);
  }
});
