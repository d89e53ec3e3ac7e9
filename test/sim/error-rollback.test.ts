/** Random clients ask three proxies during an update, and a leader judges their counts twice a second. */
import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { findErrorRise } from '../../src/features/https/core/error-shares.ts';
import { RequestCounter } from '../../src/features/https/core/request-counter.ts';
import { INTERVAL_MS } from '../../src/features/https/wire/error-counts.ts';
import { fuzzRuns } from '../support/fuzz.ts';

/** Times count from when the first new task runs. */
const START_MS = -2_000;

interface Scenario {
  readonly perSecond: number;
  /** Returns the chance that a request fails. */
  fails(atMs: number, path: string): number;
  /** Returns the client and the path of a request. */
  choose?(prng: Prng, atMs: number): readonly [string, string];
  readonly fromMs?: number;
  readonly untilMs?: number;
}

const chooseAny = (prng: Prng) => [`c${prng.nextBelow(500)}`, `/${prng.nextBelow(20)}`] as const;
const change = (before: number, after: number) => (atMs: number) => (atMs < 0 ? before : after);

/** Returns when a rise of errors is detected, and with which shares. */
function simulate(seed: number, scenario: Scenario) {
  const { perSecond, fails, choose = chooseAny, fromMs = -15_000, untilMs = 12_000 } = scenario;
  const prng = new Prng(seed);
  const nodes = [0, 1, 2].map(() => ({
    counter: new RequestCounter(),
    clockMs: 1e6 * (1 + prng.nextFloat()),
  }));
  const drawGapMs = () => (-1000 * Math.log(1 - prng.nextFloat())) / perSecond;
  let askMs = START_MS + prng.nextBelow(INTERVAL_MS);
  for (let atMs = fromMs; atMs < untilMs; atMs += drawGapMs()) {
    for (; askMs < atMs; askMs += INTERVAL_MS) {
      const update = {
        service: 'web',
        update: 'u',
        ageMs: askMs - START_MS,
        runningMs: Math.max(0, askMs),
      };
      const answers = nodes.map(({ counter, clockMs }) =>
        counter.countErrors(update, clockMs + askMs),
      );
      const rise = findErrorRise(answers.filter(() => prng.chance(0.95)));
      if (rise !== undefined) return { atMs: askMs, ...rise };
    }
    const [client, path] = choose(prng, atMs);
    const status = prng.chance(fails(atMs, path)) ? 500 : 200;
    const node = nodes[prng.nextBelow(nodes.length)];
    const request = {
      atMs,
      durationMs: 3,
      status,
      client,
      method: 'GET',
      host: 'a',
      path,
      isTls: true,
    };
    node?.counter.add(request, node.clockMs + atMs);
  }
  return undefined;
}

const simulateAll = (runs: number, scenario: Scenario) =>
  Array.from({ length: fuzzRuns(runs) }, (_, seed) => simulate(seed + 1, scenario));

const HARMLESS: Record<string, Scenario> = {
  'stray errors': { perSecond: 100, fails: change(0, 0.02) },
  'a burst of one second': { perSecond: 200, fails: (atMs) => Number(atMs > 700 && atMs < 1_700) },
  'the gap of stop-first': {
    perSecond: 200,
    fails: (atMs) => Number(atMs > START_MS && atMs < 500),
  },
  'a site that fails a tenth of its requests': { perSecond: 20, fails: () => 0.1 },
  'a site that fails half of its requests': { perSecond: 20, fails: () => 0.5 },
  'a site that fails all requests': { perSecond: 20, fails: () => 1 },
  'a share that drifts': { perSecond: 200, fails: change(0.2, 0.28) },
  'the fix of a fresh outage, beside old tasks': {
    perSecond: 100,
    fails: (atMs) => (atMs < -5_000 ? 0 : atMs < 0 ? 0.6 : 0.5),
  },
  'little traffic': { perSecond: 0.2, fails: change(0, 1) },
  'no traffic before': { perSecond: 50, fails: () => 0.5, fromMs: 0 },
  'one client at a broken path': {
    perSecond: 100,
    fails: (_, path) => Number(path === '/broken'),
    choose: (prng, atMs) => (atMs > 0 && prng.chance(0.8) ? ['robot', '/broken'] : chooseAny(prng)),
  },
};

for (const [name, scenario] of Object.entries(HARMLESS))
  t.test(`no rise: ${name}`, async (t) => {
    t.strictSame(simulateAll(25, scenario).filter(Boolean), []);
  });

const HARMFUL: Record<string, Scenario & { readonly withinMs: number }> = {
  'all requests fail': { perSecond: 200, fails: change(0, 1), withinMs: 3_500 },
  'one of four tasks fails': { perSecond: 200, fails: change(0, 0.25), withinMs: 4_000 },
  'the only client asks a path that worked': {
    perSecond: 200,
    fails: change(0, 0.5),
    choose: () => ['one', '/'],
    withinMs: 3_500,
  },
  'the only client never repeats a path': {
    perSecond: 200,
    fails: change(0, 0.5),
    choose: (_, atMs) => ['one', `/${atMs}`],
    withinMs: 3_500,
  },
  'a flaky site gets much worse': { perSecond: 200, fails: change(0.1, 0.6), withinMs: 4_000 },
  'a quiet site fails': { perSecond: 5, fails: change(0, 1), withinMs: 11_000 },
  'the failures begin when the old counts are gone': {
    perSecond: 20,
    fails: (atMs) => Number(atMs > 90_000),
    untilMs: 100_000,
    withinMs: 96_000,
  },
};

for (const [name, scenario] of Object.entries(HARMFUL))
  t.test(`a rise: ${name}`, async (t) => {
    const late = simulateAll(25, scenario).filter((one) => !one || one.atMs > scenario.withinMs);
    t.strictSame(late, []);
  });

t.test('the verdict has both shares', async (t) => {
  const { before = 0, after = 0 } = simulate(1, { perSecond: 1000, fails: change(0.1, 0.6) }) ?? {};
  t.strictSame([before.toFixed(1), after.toFixed(1)], ['0.1', '0.6']);
});
