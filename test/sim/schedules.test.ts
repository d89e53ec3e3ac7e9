import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { Orchestrator } from '../../src/control/orchestrate/core/orchestrator.ts';
import type { ServiceMode, ServiceSpec } from '../../src/model/service-model.ts';
import type { Labels, NodeId, ServiceId } from '../../src/model/swarm-model.ts';
import { nodeOf } from '../control/orchestrate/objects.ts';
import { loadMutant } from '../support/mutate.ts';
import { seedCount } from '../support/seeds.ts';
import { Nemesis } from './cluster/nemesis.ts';
import { ClusterWorld, type Conditions, type OrchestratorClass } from './cluster/world.ts';

const ID = 'cronx'.padEnd(25, '0') as ServiceId;
/** The simulated clock starts at this Unix time, which is 40 s after a full minute. */
const EPOCH_S = 1_000;
const ONE: ServiceMode = { kind: 'replicated-job', maxConcurrent: 1, totalCompletions: 1 };

const AT_ONCE = { 'shoal.replace-after': '0' };

const calm = (runMs: number): Conditions => ({
  timing: { stepMs: [10, 10], stopMs: [50, 50], runMs: [runMs, runMs] },
  delayMs: [1, 1],
  lossChance: 0,
  repeatChance: 0,
  commitMs: [1, 1],
  detectionMs: [3_000, 3_000],
  electionMs: [300, 300],
  skewMs: 0,
});
const ROUGH: Conditions = {
  timing: { stepMs: [5, 300], stopMs: [10, 2_000], runMs: [100, 6_000] },
  delayMs: [1, 400],
  lossChance: 0.1,
  repeatChance: 0.2,
  commitMs: [1, 200],
  detectionMs: [500, 4_000],
  electionMs: [100, 4_000],
  skewMs: 3_000,
};

const jobOf = (labels: Labels = {}, mode: ServiceMode = ONE, task = {}): ServiceSpec => ({
  name: 'cron',
  labels: { 'shoal.schedule': '*/10 * * * * *', ...labels },
  mode,
  task: { container: { image: 'job:1' }, restart: { condition: 'none' }, ...task },
});

function createWorld(seed: number, conditions: Conditions, orchestrator = Orchestrator) {
  const world = new ClusterWorld(seed, { orchestrator, conditions });
  world.changeLeader(1);
  return world;
}

/** Creates the job at second 1 on the nodes `a` and `b`. It is due at the seconds 10, 20 and so on. */
function play(spec: ServiceSpec, runMs = 1_000) {
  const world = createWorld(1, calm(runMs));
  const at = (seconds: number, act: () => void) => world.time.at(seconds * 1_000, act);
  for (const id of ['a', 'b']) world.addNode(nodeOf(id));
  at(1, () => world.commit(() => [{ kind: 'service_create', id: ID, spec }]));
  const update = (next: ServiceSpec) =>
    world.commit(() => {
      const version = world.store.service(ID)?.version ?? 0;
      return [{ kind: 'service_update', id: ID, version, authFrom: 'spec', spec: next }];
    });
  const lose = (id: string) => {
    world.nodes.get(id as NodeId)?.crash();
    world.detect(id as NodeId);
  };
  /** Returns the due second and the node of each task that has started. */
  const until = (seconds: number) => {
    world.time.run(seconds * 1_000);
    return [...world.checker.runs.started.values()]
      .map(({ dueMs = 0, nodeId }) => `${dueMs / 1_000 - EPOCH_S}${nodeId}`)
      .sort()
      .join(' ');
  };
  const schedule = () => world.store.service(ID)?.job?.schedule;
  return { world, at, update, lose, until, schedule };
}
const seconds = (runs: string) => runs.replace(/[a-z]/g, '');

t.test('neither a creation nor an update starts a run', async (t) => {
  const { world, at, update, until } = play(jobOf());
  at(4, () => update(jobOf({ note: 'changed' })));
  t.equal(until(9), '');
  at(14, () => update(jobOf({}, { ...ONE, totalCompletions: 2 } as ServiceMode)));
  t.equal(seconds(until(19)), '10');
  t.equal(seconds(until(29)), '10 20 20');
  at(29.5, () => update(jobOf({ 'shoal.schedule': 'never' })));
  at(55, () => update(jobOf()));
  t.equal(seconds(until(59)), '10 20 20', 'a pause leaves nothing to make up');
  t.equal(world.refusals, 0);
});

t.test('a run that is due during the last one waits, is skipped or replaces it', async (t) => {
  const runs = (overlap: string) =>
    seconds(play(jobOf({ 'shoal.schedule.overlap': overlap }), 24_000).until(65));
  t.equal(runs('wait'), '10 30 50');
  t.equal(runs('skip'), '10 40');
  t.equal(runs('replace'), '10 20 30 40 50 60');
});

t.test('after an outage the last missed run is made up, within its deadline', async (t) => {
  for (const [deadline, expected] of [
    ['none', '10 40 50'],
    ['6s', '10 40 50'],
    ['4s', '10 50'],
  ] as const) {
    const { world, at, until } = play(jobOf({ 'shoal.schedule.deadline': deadline }));
    at(15, () => world.changeLeader(30_000));
    t.equal(seconds(until(55)), expected, deadline);
  }
});

const DAY_S = 86_400;

t.test('a schedule follows a clock step of any size, and repeats no run', async (t) => {
  for (const stepS of [60, 3_000, 30 * DAY_S, 3_650 * DAY_S, -900]) {
    const { world, at, until } = play(jobOf());
    at(15, () => world.setWallClock(stepS * 1_000));
    at(35, () => world.setWallClock(0));
    until(155);
    const begun = (world.checker.runs.begun.get('cron') ?? []).map((ms) => ms / 1_000 - EPOCH_S);
    const early = [20 + stepS, 30 + stepS];
    const later = Array.from({ length: 12 }, (_, i) => 40 + 10 * i);
    const expected = [10, ...early, ...later.filter((one) => !early.includes(one))];
    t.strictSame(begun, expected, `${stepS} s`);
  }
});

t.test('a clock that goes back over past runs pauses the job for as long', async (t) => {
  const { world, at, until, schedule } = play(jobOf());
  at(105, () => world.setWallClock(-40_000));
  t.equal(until(145).split(' ').length, 10);
  t.equal(schedule()?.skippedMs, undefined);
  t.equal(until(155).split(' ').length, 11);
});

t.test('a due time just after the correction of a clock is not lost', async (t) => {
  const { world, at, until } = play(jobOf({ 'shoal.schedule': '20 19 * * * *' }));
  at(5, () => world.setWallClock(DAY_S * 1_000));
  at(150, () => world.setWallClock(0));
  t.equal(seconds(until(155)), `${160 + DAY_S - 3_600}`);
  t.match(seconds(until(220)), /^160 /);
});

t.test('runs that their successors stop are counted until one completes', async (t) => {
  const { at, update, until, schedule } = play(
    jobOf({ 'shoal.schedule.overlap': 'replace' }),
    24_000,
  );
  until(45);
  t.match(schedule(), { replacedRuns: 3, failedRuns: 0 });
  at(46, () => update(jobOf()));
  until(75);
  t.equal(schedule()?.replacedRuns, undefined);
});

t.test('a run that waits for a node ends at its deadline', async (t) => {
  for (const [deadline, expected, failedRuns] of [
    ['none', '10c', 0],
    ['3s', '', 1],
  ] as const) {
    const placement = { constraints: ['node.id==c'] };
    const { world, at, until, schedule } = play(
      jobOf({ 'shoal.schedule.deadline': deadline }, ONE, { placement }),
    );
    at(15, () => world.addNode(nodeOf('c')));
    t.equal(until(19), expected, deadline);
    t.match(schedule(), { isRunning: false, failedRuns });
    t.match(until(29), /20c$/);
  }
});

t.test('a rollback of a scheduled job ends, and starts no run', async (t) => {
  const { world, at, update, until } = play(jobOf());
  at(2, () => update(jobOf({}, ONE, { container: { image: 'job:2' } })));
  at(3, () =>
    world.commit(() => {
      const { version } = world.store.service(ID)!;
      return [{ kind: 'service_update', id: ID, version, authFrom: 'spec' }];
    }),
  );
  t.equal(until(9), '');
  t.equal(world.store.service(ID)?.updateStatus?.state, 'rollback_completed');
});

t.test(
  'a node that is lost before the start loses no run, and after it fails the run',
  async (t) => {
    const before = play(jobOf(AT_ONCE));
    before.at(9.9, () => before.lose('a'));
    t.equal(before.until(19), '10b');
    t.match(before.schedule(), { isRunning: false, failedRuns: 0 });
    const after = play(jobOf(AT_ONCE));
    after.at(10.5, () => after.lose('a'));
    t.equal(after.until(19), '10a');
    t.match(after.schedule(), { isRunning: false, failedRuns: 1 });
    t.equal(after.until(29), '10a 20b');
    t.match(after.schedule(), { failedRuns: 0 });
  },
);

t.test('a restart policy repeats a failed task in each run', async (t) => {
  const restart = { condition: 'on-failure', maxAttempts: 1, delayMs: 100 };
  const { world, at, update, until, schedule } = play(jobOf({}, ONE, { restart }));
  const attempts = () => world.tasksOf('cron').filter(({ status }) => status.state === 'failed');
  at(15, () => update(jobOf({}, ONE, { restart, container: { image: 'crash:1' } })));
  until(39);
  t.strictSame(
    attempts().map(({ jobIteration }) => jobIteration),
    [3, 3],
  );
  t.match(schedule(), { isRunning: false, failedRuns: 2 });
});

t.test('a run that finds no node starts when the service is corrected', async (t) => {
  const placement = { constraints: ['node.hostname==c'] };
  const { at, update, until } = play(jobOf({}, ONE, { placement }));
  at(15, () => update(jobOf()));
  t.equal(seconds(until(19)), '10');
});

t.test('a global job waits for nodes of unknown state, and not for later ones', async (t) => {
  const { world, at, until } = play(jobOf({}, { kind: 'global-job' }));
  const except = 'a' as NodeId;
  at(9, () => world.commit(() => [{ kind: 'nodes_forget_state', except, stateMessage: '' }]));
  at(11, () => world.detect('b' as NodeId));
  at(17, () => world.addNode(nodeOf('c')));
  t.equal(until(19), '10a 10b');
  t.equal(until(29), '10a 10b 20a 20b 20c');
});

/** Throws a `Violation` if an invariant breaks. @returns The number of runs. */
function runSeed(seed: number, orchestrator?: OrchestratorClass): number {
  const world = createWorld(seed, ROUGH, orchestrator);
  const { prng, time, store, checker } = world;
  const nemesis = new Nemesis(world);
  for (let i = 0; i < 3; i++) nemesis.addNode();
  const modes = [ONE, { ...ONE, totalCompletions: 3 }, { kind: 'global-job' }] as ServiceMode[];
  const labels = { 'shoal.schedule.overlap': ['wait', 'skip', 'replace'][prng.nextBelow(3)] ?? '' };
  const delay = prng.chance(0.7) ? AT_ONCE : {};
  const spec = jobOf({ ...labels, ...delay }, modes[prng.nextBelow(3)], {
    container: { image: 'flaky:1' },
  });
  world.commit(() => [{ kind: 'service_create', id: ID, spec }]);
  for (let i = 0; i < 25; i++) time.at(prng.nextBelow(90_000), () => nemesis.injectFault());
  // Leaders change around the due times too, where a proposal may be in flight.
  for (let atMs = 10_000; atMs < 90_000; atMs += 10_000)
    if (prng.chance(0.5)) time.at(atMs + world.within([-3_000, 3_000]), () => world.changeLeader());
  time.at(125_000, () => nemesis.heal());
  time.run(200_000);
  const { handledMs = Infinity } = store.service(ID)?.job?.schedule ?? {};
  if (handledMs < (EPOCH_S + 160) * 1_000) throw new Error(`no run since ${handledMs}`);
  return checker.runs.begun.get('cron')?.length ?? 0;
}

t.test('no due time runs twice under random faults, and runs go on after them', async (t) => {
  const seeds = seedCount(60);
  let runs = 0;
  for (let seed = 1; seed <= seeds; seed++) {
    try {
      runs += runSeed(seed);
    } catch (error) {
      t.fail(`seed ${seed}: ${(error as Error).message}`);
    }
  }
  t.ok(runs > 5 * seeds, `${runs} runs`);
});

t.test('no due time runs twice under random clock steps, and runs go on after them', async (t) => {
  for (let seed = 1; seed <= seedCount(15); seed++) {
    const world = createWorld(seed, { ...ROUGH, timing: calm(200).timing });
    const { prng, time, checker } = world;
    world.addNode(nodeOf('a'));
    world.commit(() => [{ kind: 'service_create', id: ID, spec: jobOf() }]);
    // More steps than the store has spans may pause the job.
    const steps = seed % 3 === 0 ? 40 : 10;
    for (let i = 0; i < steps; i++) {
      // No step reaches the last two minutes, whose runs are counted.
      const ranges = [
        [-900, 60],
        [-30, 30],
        [2_000, 2_100],
        [DAY_S, 400 * DAY_S],
      ] as const;
      const offsetMs = 1_000 * world.within(ranges[prng.nextBelow(ranges.length)]!);
      time.at(prng.nextBelow(300_000), () => world.setWallClock(offsetMs));
      if (prng.chance(0.3)) time.at(prng.nextBelow(300_000), () => world.changeLeader());
    }
    time.at(300_000, () => world.setWallClock(0));
    time.run(515_000);
    if (steps > 10) continue;
    const last = checker.runs.begun.get('cron')?.slice(-12);
    const expected = Array.from({ length: 12 }, (_, i) => (EPOCH_S + 400 + 10 * i) * 1_000);
    t.strictSame(last, expected, `seed ${seed}`);
  }
});

t.test('no due time is lost through changes of the leader', async (t) => {
  for (let seed = 1; seed <= seedCount(20); seed++) {
    const timing = calm(200).timing;
    const world = createWorld(seed, { ...ROUGH, timing, electionMs: [100, 1_000], skewMs: 1_000 });
    world.addNode(nodeOf('a'));
    const spec = jobOf({ 'shoal.schedule': '*/20 * * * * *' });
    world.time.at(5_000, () => world.commit(() => [{ kind: 'service_create', id: ID, spec }]));
    for (let atMs = 20_000; atMs <= 100_000; atMs += 20_000)
      world.time.at(atMs + world.within([-1_000, 1_500]), () => world.changeLeader());
    world.time.run(115_000);
    const due = [...world.checker.runs.started.values()].map(({ dueMs = 0 }) => dueMs / 1_000);
    t.strictSame(due, [1_020, 1_040, 1_060, 1_080, 1_100], `seed ${seed}`);
  }
});

t.test('detects that a task which may have started is replaced', async (t) => {
  const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
  const target = {
    core: 'src/control/orchestrate/core',
    entry: 'orchestrator',
    name: 'Orchestrator',
  };
  const edit = { file: 'runs.ts', find: "task.desiredState !== 'ready' || ", put: '' };
  const folder = join(t.testdir(), 'mutant');
  const mutant = await loadMutant<OrchestratorClass>(root, folder, target, [edit]);
  t.throws(() => {
    for (let seed = 1; seed <= 40; seed++) runSeed(seed, mutant);
  }, /has run twice/);
});
