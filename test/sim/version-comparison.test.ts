/** Clients use a site during a rolling update that obeys the leader's holds and trials. Time 0 is the first switch. */
import t from 'tap';
import { Prng } from '../../src/base/prng.ts';
import { RequestCounter } from '../../src/features/https/core/request-counter.ts';
import { VersionComparison } from '../../src/features/https/core/version-comparison.ts';
import { INTERVAL_MS } from '../../src/features/https/wire/error-counts.ts';
import { fuzzRuns } from '../support/fuzz.ts';

const STEP_MS = 5_000;
const GAP_MS = 25;
const END_MS = 60_000;

/** Returns the chance that a request fails. */
type Version = (atMs: number, path: string) => number;

interface Scenario {
  readonly old: Version;
  readonly new: Version;
  readonly replicas?: number;
  readonly method?: string;
  /** Replayed requests have no session, and get the login page. */
  readonly needsLogin?: boolean;
  readonly stopsFirst?: boolean;
  readonly prefersRollback?: boolean;
  readonly isRollback?: boolean;
  readonly newLeaderAtMs?: number;
  /** From 10 s on, requests are this far apart. */
  readonly laterGapMs?: number;
  readonly endMs?: number;
}

function simulate(seed: number, scenario: Scenario) {
  const { replicas = 1, method = 'GET', isRollback = false, prefersRollback = false } = scenario;
  const prng = new Prng(seed);
  const counter = new RequestCounter();
  let comparison = new VersionComparison({ isRollback, isHeld: false }, 0);
  let [updated, nextStepMs, trialMs, replays] = [1, STEP_MS, 0, 0];
  let cause: string | undefined;
  const end = (outcome: string, atMs: number) => ({ outcome, atMs, trialMs, replays, updated });
  for (let atMs = -10_000; atMs < (scenario.endMs ?? END_MS); atMs += GAP_MS) {
    const fails = (version: Version, path: string) => prng.chance(version(atMs, path));
    const isNew = atMs >= 0 && cause !== 'trial' && prng.chance(updated / replicas);
    const path = `/${prng.nextBelow(2)}`;
    const status = fails(isNew ? scenario.new : scenario.old, path) ? 500 : 200;
    const client = `c${prng.nextBelow(5_000)}`;
    if (atMs < 10_000 || atMs % (scenario.laterGapMs ?? GAP_MS) === 0)
      counter.add(
        { atMs, durationMs: 3, status, client, method, host: 'a', path, isTls: true },
        atMs,
      );
    if (atMs < 0 || atMs % INTERVAL_MS !== 0) continue;

    if (atMs === scenario.newLeaderAtMs)
      comparison = new VersionComparison({ isRollback, isHeld: cause !== undefined }, atMs);
    const update = { service: 'web', update: 'u', ageMs: atMs + 2_000, runningMs: atMs };
    const counts = [counter.countErrors(update, atMs)];
    const hasOldTasks = updated < replicas || !(scenario.stopsFirst || isRollback);
    const decision = comparison.step(
      { counts, hasOldTasks, canTrial: hasOldTasks, prefersRollback },
      atMs,
    );
    if (decision.action === 'rollback') return end('rolled back', atMs);
    cause = decision.action === 'hold' ? decision.cause : undefined;
    if (cause === 'trial') trialMs += INTERVAL_MS;

    const onReplayed = comparison.takeReplay(atMs);
    const requests = counter.replayable.list(atMs);
    const count = (version: Version) =>
      requests.filter((one) => !scenario.needsLogin && fails(version, one.path)).length;
    if (onReplayed) replays++;
    onReplayed?.(requests[0] && { old: count(scenario.old), new: count(scenario.new) });

    if (cause !== undefined || atMs < nextStepMs) continue;
    if (updated === replicas) return end('completed', atMs);
    updated++;
    nextStepMs = atMs + STEP_MS;
  }
  return end(`held: ${cause}`, END_MS);
}

const works: Version = () => 0;
const broken: Version = () => 1;
const brokenPath: Version = (_, path) => Number(path === '/0');
const outage =
  (untilMs: number, share = 1): Version =>
  (atMs) =>
    atMs >= 0 && atMs < untilMs ? share : 0;
const both = (version: Version) => ({ old: version, new: version });
const BAD = { old: works, new: brokenPath };
const MIGRATION = { old: outage(Infinity), new: works };
const OUTAGE = both(outage(Infinity));

const EXPECTED: Record<string, Record<string, Scenario>> = {
  'rolled back': {
    'one path fails': BAD,
    'one path fails, with three replicas': { ...BAD, replicas: 3 },
    'POST fails': { ...BAD, method: 'POST' },
    'logged-in users fail': { ...BAD, needsLogin: true, replicas: 3 },
    'requests fail at random': { old: works, new: () => 0.5 },
    'a flaky site gets much worse': { old: () => 0.1, new: () => 0.8 },
    'an outage hides a bad release for a while': { old: outage(15_000), new: broken },
    'the leader changes during a trial': { ...BAD, method: 'POST', newLeaderAtMs: 8_000 },
    'stop-first with an explicit failure action': {
      ...BAD,
      stopsFirst: true,
      prefersRollback: true,
    },
  },
  completed: {
    'a migration': MIGRATION,
    'a migration with five replicas': { ...MIGRATION, replicas: 5 },
    'a migration behind a login': { ...MIGRATION, replicas: 3, needsLogin: true },
    'a migration under stop-first': {
      ...MIGRATION,
      replicas: 3,
      stopsFirst: true,
      prefersRollback: true,
    },
    'an outage that ends': both(outage(20_000)),
    'an outage that ends during the trial': { ...both(outage(6_000)), method: 'POST' },
    'an outage that ends under stop-first': { ...both(outage(20_000)), stopsFirst: true },
    'a rollback that helps': { old: broken, new: works, replicas: 3, isRollback: true },
  },
  'held: bothFail': {
    'an outage': OUTAGE,
    'an outage with an explicit failure action': { ...OUTAGE, prefersRollback: true },
    'an outage behind a login': { ...OUTAGE, needsLogin: true, prefersRollback: true },
    'an outage across a change of leader': { ...OUTAGE, newLeaderAtMs: 10_000 },
    'a flaky dependency': both(outage(Infinity, 0.7)),
  },
  'held: noOldTask': { 'stop-first by default': { ...BAD, stopsFirst: true } },
  'held: restoredFails': {
    'a rollback after a migration': { old: works, new: broken, isRollback: true },
    'a rollback that does not help': { ...both(broken), replicas: 3, isRollback: true },
  },
  'held: restoredIsWorse': {
    'a rollback of three replicas after a migration': {
      old: works,
      new: broken,
      replicas: 3,
      isRollback: true,
    },
  },
};

for (const [expected, scenarios] of Object.entries(EXPECTED))
  for (const [name, scenario] of Object.entries(scenarios))
    t.test(`${expected}: ${name}`, async (t) => {
      const runs = Array.from({ length: fuzzRuns(8) }, (_, seed) => simulate(seed + 1, scenario));
      t.strictSame(
        runs.filter(({ outcome }) => outcome !== expected),
        [],
      );
    });

t.test('replays decide without moving any traffic, and their rate is bounded', async (t) => {
  t.has(simulate(1, { old: works, new: broken }), { atMs: 4_000, trialMs: 0, replays: 2 });
  t.has(simulate(1, { ...OUTAGE, replicas: 3 }), { updated: 1, trialMs: 0, replays: 31 });
  t.has(simulate(1, both(works)), { atMs: STEP_MS, trialMs: 0, replays: 0 });
});

t.test('an outage causes at most one trial', async (t) => {
  t.equal(simulate(1, { ...OUTAGE, method: 'POST' }).trialMs, 3_500);
});

t.test('on a quiet site, a hold ends soon after the errors, and not before', async (t) => {
  for (const stopsFirst of [false, true])
    for (const laterGapMs of [500, Infinity]) {
      const quiet = { stopsFirst, laterGapMs, endMs: 120_000 };
      for (const untilMs of [20_000, 90_000]) {
        const { outcome, atMs } = simulate(1, { ...both(outage(untilMs)), ...quiet });
        t.equal(outcome, 'completed');
        t.ok(atMs >= untilMs && atMs <= untilMs + 5_500, `resumed at ${atMs}`);
      }
      t.match(simulate(1, { ...OUTAGE, ...quiet }).outcome, /^held/);
    }
});
