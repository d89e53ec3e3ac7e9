import t from 'tap';
import { nextAttemptAtMs, nextDelayMs } from '../../../src/model/restart-delay.ts';
import {
  NAMESPACE_LABEL,
  type RestartPolicy,
  type TaskObject,
  type TaskState,
} from '../../../src/model/service-model.ts';
import { taskObject } from '../../support/tasks.ts';
import { serviceId } from '../store/core/commands.ts';
import { VirtualSwarm } from './virtual-swarm.ts';

const ID = serviceId(1);

function crashLoop(restart?: RestartPolicy) {
  const swarm = new VirtualSwarm();
  swarm.create(ID, 1, { ...(restart && { restart }) });
  swarm.run(100);
  const newest = () =>
    [...swarm.store.tasks()].reduce((a, b) => (b.createdAtMs > a.createdAtMs ? b : a));
  const report = ({ id: taskId }: TaskObject, state: TaskState) => {
    const status = { state, atMs: swarm.nowMs, message: '' };
    swarm.apply({ kind: 'task_status', reports: [{ taskId, status }] });
  };
  /** Returns the seconds until the newest task is to run. */
  const untilStart = () => {
    const sinceMs = swarm.nowMs;
    do swarm.run(100);
    while (newest().desiredState === 'ready');
    return Math.round((swarm.nowMs - sinceMs) / 1000);
  };
  const end = (ranMs = 100, state: TaskState = 'failed') => {
    report(newest(), 'running');
    swarm.run(ranMs);
    report(newest(), state);
  };
  const crash = (ranMs?: number, state?: TaskState) => {
    end(ranMs, state);
    return untilStart();
  };
  const crashes = (length: number) => Array.from({ length }, () => crash());
  return { swarm, newest, report, untilStart, end, crash, crashes };
}

t.test('the default delay backs off to a minute, and a named one does not', async (t) => {
  const growing = [5, 10, 20, 40, 60, 60, 60];
  const cases: readonly (readonly [string, RestartPolicy | undefined, number[]])[] = [
    ['no policy', undefined, growing],
    ["docker's defaults", { condition: 'on-failure', delayMs: 5000, maxAttempts: 0 }, growing],
    ['limited attempts', { condition: 'any', maxAttempts: 9 }, growing],
    ['a short delay', { condition: 'any', delayMs: 1000 }, [1, 1, 1]],
    ['a long delay', { condition: 'any', delayMs: 90_000 }, [90, 90, 90]],
    ['attempts in a window', { condition: 'any', maxAttempts: 4, windowMs: 60_000 }, [5, 5, 5]],
  ];
  for (const [name, policy, seconds] of cases)
    t.strictSame(crashLoop(policy).crashes(seconds.length), seconds, name);
});

t.test('an exit with 0 does not back off, and ends a back-off', async (t) => {
  const { crash, crashes } = crashLoop();
  crashes(4);
  t.strictSame(
    [15_000, 15_000, 100, 100].map((ranMs) => crash(ranMs, 'complete')),
    [5, 5, 5, 5],
  );
});

t.test('a delay of 5 s in a stack file is exact', async (t) => {
  const { spec } = taskObject();
  const ofStack = {
    ...spec,
    container: { ...spec.container, labels: { [NAMESPACE_LABEL]: 'shop' } },
  };
  const run = { delayMs: 5000, ranMs: 100, isComplete: false };
  t.equal(nextDelayMs({ ...ofStack, restart: { condition: 'any', delayMs: 5000 } }, run), 5000);
  t.equal(nextDelayMs({ ...ofStack, restart: { condition: 'any' } }, run), 10_000);
});

t.test('tasks that are rejected back off too', async (t) => {
  const { swarm, crash, newest, report } = crashLoop();
  t.strictSame([crash(), crash()], [5, 10]);
  const attempts = new Set<string>();
  for (let second = 0; second < 600; second++) {
    if (!attempts.has(newest().id)) report(newest(), 'rejected');
    attempts.add(newest().id);
    swarm.run(1000);
  }
  t.equal(attempts.size, 12, 'the first, and then after 0, 20, 60, 120, … 540 s');
});

t.test('a run of a minute ends the back-off', async (t) => {
  const { crash, crashes } = crashLoop();
  crashes(5);
  t.strictSame([crash(59_000), crash(60_000), crash()], [60, 5, 10]);
});

t.test('an update ends the back-off, also if it replaces no task', async (t) => {
  for (const forceUpdate of [undefined, 1]) {
    const { swarm, newest, report, end, untilStart, crashes } = crashLoop();
    crashes(5);
    end();
    swarm.run(10_000);
    t.equal(Math.round(((nextAttemptAtMs(newest()) ?? 0) - swarm.nowMs) / 1000), 50);
    const { spec, version } = swarm.store.service(ID)!;
    const task = { ...spec.task, ...(forceUpdate && { forceUpdate }) };
    const changed = { ...spec, labels: { note: 'new' }, task };
    swarm.apply({ kind: 'service_update', id: ID, version, authFrom: 'spec', spec: changed });
    swarm.run(100);
    for (const one of swarm.store.tasks())
      if (one.desiredState === 'shutdown' && one.status.state === 'assigned')
        report(one, 'shutdown');
    t.equal(untilStart(), 0);
    t.equal(nextAttemptAtMs(newest()), undefined);
    t.strictSame(crashes(2), [5, 10]);
  }
});

t.test('the first failure of a crash loop stays within the history limit', async (t) => {
  const { swarm, newest, crash, crashes } = crashLoop({ condition: 'any', delayMs: 200 });
  const ids = () => [...swarm.store.tasks()].map(({ id }) => id);
  const first = newest().id;
  crashes(7);
  crash(90_000);
  crashes(5);
  t.ok(ids().includes(first), 'also if an attempt fails slowly');
  t.equal(ids().length, 5);
  const second = newest().id;
  crash(601_000);
  crashes(6);
  t.strictSame(
    [first, second].map((id) => ids().includes(id)),
    [false, true],
    'a new loop replaces it',
  );
  for (let run = 0; run < 6; run++) crash(100, 'complete');
  t.notOk(ids().includes(second), 'it expires after the rest of its loop');
});
