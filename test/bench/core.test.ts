import t from 'tap';
import { medianOf } from '../../src/base/quantile.ts';
import { cpuUseBetween, interpretLink } from '../../src/bench/core/host.ts';
import {
  extensionOf,
  type LoadPlan,
  type LoadSample,
  shouldStop,
  summarizeLoad,
} from '../../src/bench/core/loaded-trial.ts';
import { LATENCY_TRACES } from './latency-traces.ts';

const PLAN = {
  warmUpMs: 200,
  durationMs: 800,
  extensionMs: 30_000,
  idleRttMs: 0,
  bitsPerSecond: 0,
};

/** Pings every 20 ms until the rule stops the trial. A round trip of `Infinity` is a lost ping. */
function simulate(
  rttAt: (sentMs: number) => number,
  overrides: Partial<LoadPlan> = {},
  bytesAt = (ms: number) => 1000 * ms,
) {
  const plan = { ...PLAN, ...overrides };
  const pings = Array.from({ length: 1900 }, (_, sequence) => ({
    sequence,
    sentMs: 20 * sequence,
    rttMs: rttAt(20 * sequence),
  }));
  const samples: LoadSample[] = [];
  do {
    const fromMs = samples.at(-1)?.atMs ?? 0;
    const atMs = fromMs + Math.max(50, fromMs / 40);
    samples.push({
      atMs,
      bytes: bytesAt(atMs),
      tcp: {
        congestionControl: 'cubic',
        segments: atMs,
        retransmitted: atMs / 50,
        busyUs: 0,
        bufferLimitedUs: 0,
      },
      replies: pings.filter(
        ({ sentMs, rttMs }) => sentMs + rttMs > fromMs && sentMs + rttMs <= atMs,
      ),
    });
  } while (!shouldStop(samples, plan));
  const result = summarizeLoad(samples, plan);
  return { ...result, ...result.settling! };
}

function interpolate(values: readonly number[], index: number): number {
  const [before, after] = [values[Math.floor(index)]!, values[Math.ceil(index)]!];
  return before + (after - before) * (index % 1);
}

t.test('the trial finds the long-run latency of recorded transfers', async (t) => {
  for (const [name, trace] of Object.entries(LATENCY_TRACES)) {
    const { latency, isSteady, tookMs } = simulate((ms) => interpolate(trace, ms / 500));
    const longRunMs = medianOf(trace.slice(40))!;
    t.ok(
      isSteady && Math.abs(latency!.p50 / longRunMs - 1) < 0.25,
      `${name}: ${latency!.p50} ms after ${tookMs} ms, ${longRunMs} ms in the long run`,
    );
  }
});

t.test('a steady path is not extended', async (t) => {
  const expected = { isSteady: true, tookMs: 1000 };
  t.has(
    simulate((ms) => 0.1 + ms / 2000),
    { ...expected, value: 8e6, tcp: { segments: 800, retransmitted: 16 } },
  );
  t.has(
    simulate(() => 30),
    expected,
  );
  t.has(
    simulate(() => 100, { idleRttMs: 99, bitsPerSecond: 8e6 }),
    expected,
    'paced',
  );
});

t.test('a growing queue or rate is never steady, and the trial is bounded', async (t) => {
  for (const msPerSecond of [5, 50, 500])
    for (const idleRttMs of [0, 200]) {
      const { isSteady, tookMs } = simulate((ms) => idleRttMs + (msPerSecond * ms) / 1000, {
        idleRttMs,
        bitsPerSecond: 9e6,
      });
      t.ok(
        !isSteady && tookMs >= 31_000 && tookMs < 32_000,
        `${idleRttMs} ms + ${msPerSecond} ms/s`,
      );
    }
  t.has(
    simulate(
      () => 10,
      {},
      (ms) => ms * ms,
    ),
    { isSteady: false },
  );
  t.has(
    simulate((ms) => ms / 10, { extensionMs: 0 }),
    { isSteady: false, tookMs: 1000 },
  );
  t.has(
    simulate(() => Infinity),
    { isSteady: false, latency: undefined, done: 0, failed: 0 },
  );
});

t.test("a step of BBR's drain is not mistaken for the end", async (t) => {
  t.equal(simulate((ms) => (ms < 1300 ? 230 : ms < 3200 ? 115 : 50)).latency!.p50, 50);
});

t.test('loss and jitter', async (t) => {
  const { done, failed } = simulate((ms) => (ms % 100 === 0 ? Infinity : 10), {
    durationMs: 10_000,
  });
  t.equal(Math.round((100 * failed) / (done + failed)), 20);
  t.equal(simulate((ms) => (ms % 100 === 0 ? 300 : 10)).failed, 0, 'reordering is not loss');
  t.equal(simulate((ms) => (ms % 40 === 0 ? 2 : 5)).jitterMs, 3);
});

t.test('the extension is limited by time and volume', async (t) => {
  t.equal(extensionOf(1000, 20e6, 1e6), 30_000);
  t.equal(extensionOf(1000, 10e9, 1e6), 400);
  t.equal(extensionOf(1000, 20e6, 2500.5), 2500);
  t.equal(extensionOf(1000, 20e6, -1), 0);
  t.equal(extensionOf(200, 20e6, 1e6), 0);
});

t.test('CPU use includes softirqs, but neither iowait nor guests twice', async (t) => {
  const before = 'cpu  1 1\ncpu0 5 0 0 0 0 0 0 0 0 0\ncpu1 0 0 0 9 0 0 0 0 0 0\nintr 1';
  const after = 'cpu  9 9\ncpu0 5 0 0 0 0 0 100 0 0 0\ncpu1 50 0 0 39 20 0 0 0 50 0\ncpu2 1 0 0 1';
  t.strictSame(cpuUseBetween(before, after), { percent: 75, busiestCorePercent: 100 });
  for (const other of [before, '', 'cpu0 x']) t.equal(cpuUseBetween(before, other), undefined);
});

t.test('only a real link speed is reported', async (t) => {
  const link = (driver: string, speedMbit: number) =>
    interpretLink({
      name: 'eth0',
      mtuBytes: 1500,
      driver,
      speedMbit,
      features: ['rx-gro', 'highdma', 'tx-checksum-ipv4'],
    });
  t.equal(link('igb', 1000).bitsPerSecond, 1e9);
  t.strictSame(link('igb', 1000).offloads, ['csum', 'gro']);
  t.equal(link('veth', 10_000).bitsPerSecond, undefined);
  t.equal(link('virtio_net', -1).bitsPerSecond, undefined);
});
