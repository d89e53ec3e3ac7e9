import t from 'tap';
import type { Draft } from '../../../src/control/orchestrate/core/draft.ts';
import { withdrawStranded } from '../../../src/control/orchestrate/core/runtimes.ts';
import {
  reconcileGlobal,
  reconcileGlobalJob,
  reconcileReplicated,
  reconcileReplicatedJob,
} from '../../../src/control/orchestrate/core/services.ts';
import { statusOf } from '../support.ts';
import { pluginsWith } from './objects.ts';
import {
  ago,
  avoiding,
  buildDraft,
  checker,
  DOWN,
  DRAINED,
  GLOBAL,
  GLOBAL_JOB,
  JOB,
  listCreated,
  NEEDS_DEVICE,
  NO_RESTART,
  type NodeSketch,
  PAUSED,
  PINNED,
  PLUGGED,
  pin,
  START_FIRST,
  type TaskSketch,
  task,
} from './sketches.ts';

const scaleTo = (replicas: number) => (draft: Draft) => reconcileReplicated(draft, replicas);
const onlyA = (a: NodeSketch) => ({ nodes: { a } });
const NO_ENGINE = { plugins: pluginsWith('host') };
const UPDATING = {
  service: {
    updateStatus: {
      state: 'updating',
      message: 'update in progress',
      verdict: { state: 'progressing' },
    },
  },
} as const;

t.test('a replicated service fills its lowest vacant slots', async (t) => {
  const check = checker(t, scaleTo(3));
  check('a gap', 'create 1 running, create 3 running', { tasks: ['t.2@a running'] });
  check('a high slot counts', 'create 2 running', { tasks: ['t.1@a running', 't.7@a running'] });
  check('the budget ends', 'create 1 running, wake +0', { scope: { budget: { left: 1 } } });
  const one = checker(t, scaleTo(1));
  one('not the last one used', 'create 1 running, t.5>remove', {
    tasks: ['t.5@a failed>shutdown'],
  });
  one('after a stopping task', 'create 1 ready', { tasks: ['t@a running>remove'] });
  one('after a task on a down node', 'create 1 running', { tasks: ['t@gone running>remove'] });
  one('the history of a used slot stays', 'create 1 running, t.2>remove', {
    tasks: ['t.1@a shutdown>shutdown', 't.2@a shutdown>shutdown'],
  });
});

t.test('a replica that has ended or must leave its node is restarted', async (t) => {
  const check = checker(t, scaleTo(1), { nodes: { a: {}, down: DOWN, drained: DRAINED } });
  for (const text of ['t@a failed', 't@a complete'])
    check(text, 't>shutdown & create 1 ready +5000', { tasks: [text] });
  for (const text of ['t@down running', 't@drained running', 't@a running noncompliant'])
    check(text, 't>shutdown & create 1 ready +0', { tasks: [text] });
  for (const text of ['t@a running', 't pending', 't@down running kept'])
    check(text, '', { tasks: [text] });
  check('a kept task is not updated', '', { tasks: ['t@down running kept outdated'] });
  check('nor its slot', '', { tasks: ['t@down running kept outdated', 'new@a running'] });
});

t.test('a replica that may not restart occupies its slot until an update', async (t) => {
  const check = checker(t, scaleTo(1), { ...NO_RESTART, tasks: ['t@a failed>shutdown'] });
  check('failed', '');
  check('scaled down meanwhile', 'create 1 running', { tasks: ['t@a failed>remove'] });
  check('an update', 'updating, create 1 ready', { tasks: ['t@a failed>shutdown outdated'] });
  check('a rollback', 'create 1 running', {
    service: { updateStatus: statusOf('rollback_started') },
  });
  const rollback = statusOf('rollback_started', { startedAtMs: 0 });
  for (const [end, outcome] of [
    ['failed', 'rollback_paused'],
    ['complete', 'rollback_completed'],
  ] as const)
    check(`the task of that rollback is ${end}`, outcome, {
      service: { updateStatus: rollback },
      tasks: [
        'old@a failed>shutdown outdated',
        task(`t@a ${end}>shutdown`, { runningAtMs: 1, endedAtMs: 2 }),
      ],
    });
});

t.test('replicas are updated in the order of their slots', async (t) => {
  checker(t, scaleTo(2))(
    'wherever they run',
    't.1>shutdown & create 1 ready, create 2 ready to follow t.2',
    {
      ...UPDATING,
      tasks: ['t.2@a starting outdated', 't.1 pending outdated'],
    },
  );
});

t.test('a scale-down keeps running tasks, spread over the nodes', async (t) => {
  const check = checker(t, scaleTo(2));
  const on = (...rests: string[]) => ({ tasks: rests.map((rest) => `t.${rest}`) });
  check('by number', 't.3>remove', on('3@a running', '2@a running', '1@a running'));
  check('by node', 't.2>remove', on('1@a running', '2@a running', '3@b running'));
  check('by state', 't.1>remove', on('1@a starting', '2@a running', '3@a running'));
  check('unplaced first', 't.1>remove', on('1 pending', '2@a starting', '3@a starting'));
  check('unplaced by number', 't.3>remove', on('3 pending', '2 pending', '1 pending'));
  check('a slot in transition first', 't.1>remove, new.1>remove', {
    tasks: ['t.1@b running', 'new.1@b starting', 't.2@a running', 't.3@a running'],
  });
  check('a slot in transition before an unplaced one', 't.1>remove', {
    tasks: ['t.1 pending', 't.2@a running', 't.3@b running outdated', 'new.3@b starting'],
    ...START_FIRST,
  });
  check('with the standby', 'new.3>remove, t.3>remove', {
    tasks: ['t.1@a running', 't.2@a running', 't.3@b running standby', 'new.3 pending'],
  });
  check('a removed slot is not updated', 't.3>remove', {
    tasks: ['t.1@a running', 't.2@a running', 't.3@a running outdated'],
  });
  check('a pinned service keeps its lowest slots', 't.3>remove', {
    ...PINNED,
    ...on('3@b running', '1@a starting', '2@a running'),
  });
});

t.test('a pinned service refills emptied slots, then those with data', async (t) => {
  const pins = [pin(4, 'a', 'data')];
  const tasks = ['t.7@a failed>shutdown', 't.5@a failed>shutdown', 't.3@a failed>remove'];
  const fill = (...slots: number[]) => slots.map((slot) => `create ${slot} running`).join(', ');
  const check = checker(t, scaleTo(4), PINNED);
  check('in order', fill(5, 7, 4, 1), { pins, tasks });
  check('without pins', fill(1, 2, 3, 4));
  check('scaled down after failures', fill(4, 1, 2, 3), {
    pins,
    tasks: ['x.3@a failed>shutdown', 'y.3@a failed>shutdown', 'z.3@a failed>remove'],
  });
});

t.test('a service with 1,000 unplaced tasks gets no more, unless it is global', async (t) => {
  const unplaced = (count: number, node = '') => ({
    tasks: Array.from({ length: count }, (_, i) =>
      task(`t.${i + 1}${node} pending`, { error: 'full' }),
    ),
  });
  checker(t, scaleTo(1_000))('below the limit', 'create 1000 running', unplaced(999));
  checker(t, scaleTo(1_001))('at the limit', '', unplaced(1_000));
  const draft = buildDraft({ ...GLOBAL, ...unplaced(1_000, '@a') });
  reconcileGlobal(draft);
  t.strictSame(
    listCreated(draft).map(({ nodeId }) => nodeId),
    ['b'],
  );
});

t.test('a global service gets a task on each suitable node', async (t) => {
  const check = checker(t, reconcileGlobal, GLOBAL);
  const onA = 'create 0@a running';
  check('two nodes', `${onA}, create 0@b running`);
  check('one has a task', onA, { tasks: ['t@b running'] });
  check('constraints', onA, avoiding('b'));
  for (const b of [DOWN, DRAINED, PAUSED, NO_ENGINE])
    check(JSON.stringify(b), onA, { nodes: { a: {}, b } });
  check('a device', onA, { ...NEEDS_DEVICE, nodes: { a: PLUGGED, b: {} } });
  check('after a stopping task', 'create 0@a ready', {
    ...onlyA({}),
    tasks: ['t@a running>shutdown'],
  });
});

t.test('a global task is stopped or restarted according to its node', async (t) => {
  const check = checker(t, reconcileGlobal, { ...GLOBAL, ...onlyA({}), tasks: ['t@a running'] });
  const failed = { tasks: ['t@a failed'] };
  check('running', '');
  check('failed', 't>shutdown & create 0@a ready +5000', failed);
  check('running while paused', '', onlyA(PAUSED));
  check('failed while paused', 't>shutdown', { ...failed, ...onlyA(PAUSED) });
  check('drained', 't>shutdown', onlyA(DRAINED));
  check('ruled out', 't>shutdown', avoiding('a'));
  check('kept', '', { ...onlyA(DOWN), tasks: ['t@a running kept'] });
  check('removed', 't>remove', { nodes: {}, tasks: ['t@a failed>shutdown'] });
  check('history', 'create 0@a running', { tasks: ['t@a failed>shutdown'] });
});

t.test('a global update skips paused nodes, but counts their failures', async (t) => {
  const check = checker(t, reconcileGlobal, { ...GLOBAL, ...UPDATING, ...onlyA(PAUSED) });
  const tasks = ['t@a running outdated'];
  check('active', 'create 0@a ready to follow t', { ...onlyA({}), tasks });
  check('paused', 'completed', { tasks });
  check('a failure', 'paused', {
    tasks: ['t@a shutdown>shutdown outdated', 'first@a failed>shutdown', 'second@a running'],
  });
});

t.test('a global service leaves out a node without its runtime if another has it', async (t) => {
  const check = checker(t, reconcileGlobal, { ...GLOBAL, nodes: { a: NO_ENGINE, b: {} } });
  const beside = (...tasks: TaskSketch[]) => ({ tasks: [...tasks, 'other@b running'] });
  check('its pending task is withdrawn', 't>remove', beside('t@a pending'));
  check('its running task is not updated', '', beside('t@a running outdated'));
  const host = { spec: { container: { image: 'host' } }, specVersion: 1 };
  const changed = beside('past@a failed>shutdown outdated', task('t@a running', host));
  check('unless the update changes the runtime', 'updating, create 0@a ready to follow t', changed);
  const explained = 'create 0@a running';
  check('the only node', explained, onlyA(NO_ENGINE));
  check('the only node keeps its pending task', '', {
    ...onlyA(NO_ENGINE),
    tasks: ['t@a pending'],
  });
  check('the other is down', explained, { nodes: { a: NO_ENGINE, b: DOWN } });
  check('the other is ruled out', explained, avoiding('b'));
});

t.test('an unstarted task leaves a node that has lacked its runtime for 30 s', async (t) => {
  const lostFor = (ms: number, more: NodeSketch = {}) =>
    onlyA({ ...NO_ENGINE, updatedAtMs: ago(ms), ...more });
  const check = checker(t, withdrawStranded, { ...lostFor(30_000), tasks: ['t@a ready'] });
  check('just before', 'wake +1', lostFor(29_999));
  check('after 30 s', 't>remove');
  check('with the runtime', '', onlyA({}));
  check('without a session', 'wake +30000', lostFor(30_000, { state: 'disconnected' }));
  check('down', '', lostFor(30_000, DOWN));
  check('removed', '', { nodes: {} });
  check('pinned', '', PINNED);
  for (const rest of ['starting', 'pending', 'ready>shutdown'])
    check(rest, '', { tasks: [`t@a ${rest}`] });
  check('a released run', '', { ...JOB, schedule: {} });
  check('an unreleased run', 't>remove', { ...JOB, schedule: {}, tasks: ['t@a ready>ready'] });
});

const runJob = (maxConcurrent: number, totalCompletions: number) => (draft: Draft) =>
  reconcileReplicatedJob(draft, { maxConcurrent, totalCompletions });
const earlier = (text: string) => task(text, { jobIteration: 1 });

t.test('a replicated job runs a limited number of its slots at a time', async (t) => {
  const check = checker(t, runJob(2, 3), JOB);
  const fill = (...slots: number[]) => slots.map((slot) => `create ${slot} complete`).join(', ');
  check('at first', fill(1, 2));
  check('one is running', fill(2), { tasks: ['t.1@a running'] });
  check('one has completed', fill(2, 3), { tasks: ['t.1@a complete'] });
  check('completed beside a retry', fill(2, 3), { tasks: ['t.1@a complete', 'new.1@b running'] });
  check('one has failed for good', fill(2, 3), { tasks: ['t.1@a failed>shutdown'] });
  check('one is retried', fill(2), { tasks: ['t.1@a failed>shutdown', 'new.1@a running'] });
  check('an earlier iteration', fill(1, 2), { tasks: [earlier('t.1@a complete')] });
  check('a withdrawn task', fill(1, 2), { tasks: ['t.1 pending>remove'] });
  checker(t, runJob(0, 3), JOB)('no limit', fill(1, 2, 3));
  checker(t, runJob(1, 4), JOB)('above the limit', '', {
    tasks: ['t.1@a running', 't.2@a running'],
  });
});

t.test('a job restarts failures of its iteration, and stops earlier tasks', async (t) => {
  const check = checker(t, runJob(1, 1), JOB);
  const running = { tasks: [earlier('t@a running')] };
  check('failed', 't>shutdown & create 1 ready +5000', { tasks: ['t@a failed'] });
  check('completed on a lost node', '', { tasks: ['t@gone complete'] });
  check('an earlier failure', 'create 1 complete', { tasks: [earlier('t@a failed')] });
  check('an earlier task', 't>remove, create 1 ready', running);
  check('an earlier run may finish', 'create 1 ready', { ...running, schedule: {} });
  check('a replaced run stays in the history', 't>shutdown, create 1 ready', {
    ...running,
    schedule: {},
    labels: { 'shoal.schedule.overlap': 'replace' },
  });
});

t.test('a global job runs once on each ready and suitable node', async (t) => {
  const check = checker(t, reconcileGlobalJob, { ...GLOBAL_JOB, ...onlyA({}) });
  const onA = 'create 0@a complete';
  for (const b of [{ state: 'disconnected' } as const, PAUSED, NO_ENGINE])
    check(JSON.stringify(b), onA, { nodes: { a: {}, b } });
  check('constraints', '', avoiding('a'));
  check('a missing device', '', { ...NEEDS_DEVICE, ...onlyA({}) });
  for (const rest of [
    'running',
    'complete',
    'complete>shutdown',
    'failed>shutdown',
    'rejected>shutdown',
  ])
    check(rest, '', { tasks: [earlier('past@a complete'), `t@a ${rest}`] });
  check('an earlier iteration', onA, { tasks: [earlier('t@a failed')] });
  check('an earlier task', 't>remove, create 0@a ready', { tasks: [earlier('t@a running')] });
  const stopped = { tasks: ['t@a shutdown>shutdown'] };
  check('stopped with its node', onA, stopped);
  check('no due time runs twice', '', { ...stopped, schedule: {} });
});

t.test("a global job's task is restarted after a failure, and stopped with its node", async (t) => {
  const check = checker(t, reconcileGlobalJob, { ...GLOBAL_JOB, ...onlyA(DOWN) });
  check('down', 't>shutdown', { tasks: ['t@a running'] });
  check('kept', '', { tasks: ['t@a running kept'] });
  check('completed', '', { tasks: ['t@a complete'] });
  check('noncompliant', 't>shutdown', { ...onlyA(PAUSED), tasks: ['t@a running noncompliant'] });
  check('failed', 't>shutdown & create 0@a ready +5000', { ...onlyA({}), tasks: ['t@a failed'] });
});
