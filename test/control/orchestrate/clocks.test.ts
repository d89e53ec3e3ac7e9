import t from 'tap';
import { shouldCatchUp } from '../../../src/control/orchestrate/core/own-times.ts';
import { isFinished } from '../../../src/control/orchestrate/core/task-state.ts';
import type { ServiceId } from '../../../src/model/swarm-model.ts';
import { VirtualSwarm } from './virtual-swarm.ts';

const id = 'web'.padEnd(25, '0') as ServiceId;
const STEP_MS = 250;
const YEAR_MS = 365 * 86_400_000;
const policy = { parallelism: 1, delayMs: 2_000, monitorMs: 5_000, order: 'start-first' } as const;

interface Scene {
  /** The clock of the manager that proposes all commands but the orchestrator's. */
  readonly skewMs: number;
  /** The tasks of this image fail 2 s after their start. */
  readonly broken?: string;
  readonly rollsBack?: true;
  readonly electsAtMs?: number;
}

/** Updates two replicas, and returns each change of the update's state and of the running images with its time. */
function play({ skewMs, broken, rollsBack, electsAtMs }: Scene): string[] {
  const swarm = new VirtualSwarm();
  swarm.nowMs = 50 * YEAR_MS;
  const specOf = (image: string) =>
    ({
      name: 'web',
      labels: {},
      mode: { kind: 'replicated', replicas: 2 },
      task: { container: { image } },
      update: { ...policy, failureAction: 'pause', maxFailureRatio: 0 },
    }) as const;
  const startedMs = new Map<string, number>();
  let isBroken = false;
  const watch = (forMs: number, electsAt?: number) => {
    const events: string[] = [];
    for (let ms = 0, last = ''; ms < forMs; ms += STEP_MS) {
      if (ms === electsAt) {
        swarm.behindMs = swarm.nowMs + Math.min(0, skewMs);
        swarm.elect();
      }
      swarm.run(STEP_MS);
      for (const task of [...swarm.store.tasks()].filter((one) => !isFinished(one))) {
        if (task.status.state === 'running' && !startedMs.has(task.id))
          startedMs.set(task.id, swarm.nowMs);
        const isOld = swarm.nowMs - (startedMs.get(task.id) ?? Infinity) >= 2_000;
        const fails = isBroken && task.spec.container.image === broken && isOld;
        swarm.follow(task, fails ? 'failed' : 'running', skewMs);
      }
      const running = [...swarm.store.tasks()].filter(({ status }) => status.state === 'running');
      const images = running.map(({ spec }) => spec.container.image).sort();
      const now = `${swarm.store.service(id)?.updateStatus?.state} ${images}`;
      if (now !== last) events.push(`${ms} ${now}`);
      last = now;
    }
    return events;
  };
  const update = (fields: object) =>
    swarm.applySkewed(skewMs, {
      kind: 'service_update',
      id,
      version: swarm.store.service(id)?.version ?? 0,
      authFrom: 'spec',
      ...fields,
    });
  swarm.applySkewed(skewMs, { kind: 'service_create', id, spec: specOf('old') });
  watch(3_000);
  update({ spec: specOf('new') });
  if (rollsBack) {
    watch(30_000);
    update({});
  }
  isBroken = true;
  return watch(30_000, electsAtMs);
}

for (const [name, scene, end] of [
  ['an update', {}, / completed new,new$/],
  ['a failing update', { broken: 'new' }, / paused /],
  ['a failing rollback', { broken: 'old', rollsBack: true }, / rollback_paused /],
] as const)
  t.test(`${name} takes the same course whatever the clocks of other managers say`, async (t) => {
    const expected = play({ ...scene, skewMs: 0 });
    t.match(expected.at(-1), end);
    for (const skewMs of [YEAR_MS, 3_600_000, 20_000, -20_000, -3_600_000, -YEAR_MS])
      t.same(play({ ...scene, skewMs }), expected, `${skewMs} ms`);
  });

t.test('a new leader does not wait for times in the future', async (t) => {
  t.match(play({ skewMs: 3_600_000, electsAtMs: 1_500 }).at(-1), / completed new,new$/);
});

t.test('a new leader keeps the waits of an update after the clock went back', async (t) => {
  for (const scene of [{}, { broken: 'new' }])
    for (const electsAtMs of [250, 1_500, 4_000])
      t.same(
        play({ ...scene, electsAtMs, skewMs: -YEAR_MS }),
        play({ ...scene, electsAtMs, skewMs: 0 }),
      );
});

t.test('the leader follows a step forwards only in a quiet moment', async (t) => {
  const swarm = new VirtualSwarm();
  const follows = (stepMs: number) => shouldCatchUp(swarm.store, swarm.nowMs, swarm.nowMs + stepMs);
  swarm.create(id, 1, {});
  swarm.run(30_000);
  t.notOk(follows(YEAR_MS), 'a task is new');
  swarm.run(31_000);
  t.same([YEAR_MS, 30_000, -YEAR_MS].map(follows), [true, false, false]);
  const { spec, version } = swarm.store.service(id)!;
  const task = { container: { image: 'new' } };
  swarm.apply({ kind: 'service_update', id, version, authFrom: 'spec', spec: { ...spec, task } });
  swarm.run(600_000);
  t.notOk(follows(YEAR_MS), 'an update is in progress');
});

t.test('a due time before a recovery is not made up, because it may have run', async (t) => {
  const HOUR_MS = 3_600_000;
  const countRuns = (recoveredAfterMs: number | undefined) => {
    const swarm = new VirtualSwarm();
    swarm.nowMs = 100.5 * HOUR_MS;
    const spec = {
      name: 'backup',
      labels: { 'shoal.schedule': '0 * * * *' },
      mode: { kind: 'replicated-job', maxConcurrent: 1, totalCompletions: 1 },
      task: { container: { image: 'host' } },
    } as const;
    swarm.apply({ kind: 'service_create', id, spec });
    swarm.run(1_000);
    swarm.nowMs += HOUR_MS;
    swarm.elect(recoveredAfterMs === undefined ? 0 : swarm.nowMs + recoveredAfterMs);
    swarm.run(1_000);
    const madeUp = [...swarm.store.tasks()].length;
    swarm.run(HOUR_MS);
    return [madeUp, [...swarm.store.tasks()].length];
  };
  t.same(countRuns(undefined), [1, 1], 'after an outage; the next run waits for this one');
  t.same(countRuns(0), [0, 1], 'after a recovery');
  t.same(countRuns(-HOUR_MS), [1, 1], 'the recovery was before the due time');
  t.same(countRuns(24 * HOUR_MS), [1, 1], 'its clock was ahead');
});
