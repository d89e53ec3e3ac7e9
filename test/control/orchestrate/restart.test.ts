import t from 'tap';
import type { Draft } from '../../../src/control/orchestrate/core/draft.ts';
import { findFirstFailure } from '../../../src/control/orchestrate/core/first-failure.ts';
import { reap } from '../../../src/control/orchestrate/core/reaper.ts';
import {
  restart,
  shouldRestart,
  startReady,
} from '../../../src/control/orchestrate/core/restart.ts';
import type { RestartPolicy } from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import {
  ago,
  buildDraft,
  buildTask,
  checker,
  DOWN,
  GLOBAL,
  JOB,
  listCreated,
  NO_RESTART,
  NOW_MS,
  PLUGGED,
  type TaskSketch,
  task,
  taskIn,
  UNPLUGGED,
} from './sketches.ts';

const restartT = (draft: Draft) => restart(draft, taskIn(draft, 't'), [...draft.tasks.values()]);
const mayRestartT = (draft: Draft) =>
  shouldRestart(draft, taskIn(draft, 't'), [...draft.tasks.values()]);
const replacedAfter = (ms: number) => `t>shutdown & create 1 ready +${ms}`;
const delayed = (delayMs: number, sinceMs: number) => ({
  createdAtMs: ago(sinceMs),
  startsAtMs: ago(sinceMs) + delayMs,
});
const policy = (fields: RestartPolicy) => ({ taskSpec: { restart: fields } });

t.test('the restart delay applies to a failed task, and not to a displaced one', async (t) => {
  const check = checker(t, restartT, { tasks: ['t@a running'] });
  check('failed', replacedAfter(5_000), { tasks: ['t@a failed'] });
  check('global', 't>shutdown & create 0@a ready +5000', { ...GLOBAL, tasks: ['t@a failed'] });
  check('down', replacedAfter(0), { nodes: { a: DOWN } });
  check('noncompliant', replacedAfter(0), { tasks: ['t@a running noncompliant'] });
  check('no restart is allowed', 't>shutdown', { ...NO_RESTART, tasks: ['t@a failed'] });
});

t.test('the delay doubles unless the task has recovered, completed or been updated', async (t) => {
  const check = checker(t, restartT);
  const ran = (state: string, ms: number, specVersion = 2) => {
    const times = { startsAtMs: 10_000, runningAtMs: ago(ms), endedAtMs: NOW_MS };
    return { tasks: [task(`t@a ${state}`, { ...times, specVersion })] };
  };
  check('a short run', replacedAfter(20_000), ran('failed', 59_999));
  check('a run of a minute', replacedAfter(5_000), ran('failed', 60_000));
  check('an exit with 0', replacedAfter(5_000), ran('complete', 0));
  check('an update', replacedAfter(5_000), ran('failed', 0, 1));
});

t.test('a task that fails before its start time is replaced at that time', async (t) => {
  const check = checker(t, restartT);
  const early = (text: string, ms: number) => ({ tasks: [task(text, delayed(5_000, ms))] });
  check('just before', 'wake +1', early('t@a rejected>ready', 4_999));
  check('at its start time', replacedAfter(10_000), early('t@a rejected>ready', 5_000));
  check('already released', replacedAfter(10_000), early('t@a rejected', 0));
  check('displaced', replacedAfter(0), early('t@gone ready>ready', 0));
});

t.test('no replacement is created if the slot has one', async (t) => {
  const check = checker(t, restartT);
  check('a current task', 't>shutdown', { tasks: ['t@a failed', 'x@b running'] });
  check('both outdated', 't>shutdown', { tasks: ['t@a failed outdated', 'x@b running outdated'] });
  check('a stopping task', replacedAfter(5_000), { tasks: ['x@b running>shutdown', 't@a failed'] });
  check('a fallback', replacedAfter(5_000), { tasks: ['x@b running outdated', 't@a failed'] });
  check('a task of an earlier run', replacedAfter(5_000), {
    ...JOB,
    tasks: [task('x@b running', { jobIteration: 1 }), 't@a failed'],
  });
});

t.test('a replacement must serve the ports of a fallback, not of the stopped task', async (t) => {
  const serving = { tcp: [80], udp: [] };
  const findPredecessors = (...tasks: TaskSketch[]) => {
    const draft = buildDraft({ tasks });
    restartT(draft);
    return listCreated(draft).map(({ predecessor }) => predecessor);
  };
  t.strictSame(findPredecessors(task('x@b running outdated', { serving }), 't@a failed'), [
    serving,
  ]);
  t.strictSame(findPredecessors(task('t@gone running outdated', { serving })), [undefined]);
});

t.test('a ready task starts when its delay has passed', async (t) => {
  const check = checker(t, startReady);
  const waited = (delayMs: number, ms: number, specVersion = 2) => ({
    tasks: [task('t@a ready>ready', { ...delayed(delayMs, ms), specVersion })],
  });
  check('just before', 'wake +1', waited(40_000, 39_999));
  check('on time', 't>running', waited(40_000, 40_000));
  check('created by a clock that is ahead', 'wake +40000', waited(40_000, -60_000));
  check('an update shortens a back-off', 'wake +5000', waited(40_000, 0, 1));
  check('rejected', '', { tasks: ['t@a rejected>ready'] });
  check('already released', '', { tasks: [task('t@a ready', delayed(5_000, 0))] });
  check('a job', 't>complete', { ...JOB, tasks: ['t@a preparing>ready'] });
  const scheduled = { ...JOB, schedule: {} };
  check('a run that is not prepared', '', { ...scheduled, tasks: ['t@a preparing>ready'] });
  check('a run that is prepared', 't>complete', { ...scheduled, tasks: ['t@a ready>ready'] });
});

t.test('a ready task waits a limited time for the previous one to stop', async (t) => {
  const after = (previous: string, ms = 0) => ({
    tasks: [previous, task('t@b ready>ready', { createdAtMs: ago(ms) })],
  });
  const stopping = 'old@a running>shutdown';
  const check = checker(t, startReady, after(stopping));
  check('just before a minute', 'wake +1', after(stopping, 59_999));
  check('after a minute', 't>running', after(stopping, 60_000));
  check('created before a step forwards', 'wake +60000', after(stopping, 120_000));
  check('created by a clock that is ahead', 'wake +60000', after(stopping, -60_000));
  check('a long grace period, and 10 s', 'wake +130000', {
    taskSpec: { container: { image: 'web', stopGracePeriodMs: 120_000 } },
  });
  check('down', 't>running', { nodes: { a: DOWN, b: {} } });
  for (const rest of ['shutdown>shutdown', 'running', 'running standby'])
    check(rest, 't>running', after(`old@a ${rest}`));
  check('another slot', 't>running', after('old.2@a running>shutdown'));
  check('beside a standby', 'wake +60000', {
    tasks: ['first@a running standby', ...after(stopping).tasks],
  });
});

t.test('the restart condition decides by how the task has ended', async (t) => {
  const check = checker(t, mayRestartT);
  for (const [condition, afterFailure, afterSuccess] of [
    ['any', 'true', 'true'],
    ['on-failure', 'true', 'false'],
    ['none', 'false', 'false'],
  ] as const) {
    check(condition, afterFailure, { ...policy({ condition }), tasks: ['t@a failed'] });
    check(condition, afterSuccess, { ...policy({ condition }), tasks: ['t@a complete'] });
  }
  check('a failed job', 'true', { ...JOB, tasks: ['t@a failed'] });
  check('a completed job', 'false', { ...JOB, tasks: ['t@a complete'] });
});

t.test('only restarts of the same version and run count as attempts', async (t) => {
  const check = checker(t, mayRestartT, policy({ maxAttempts: 1 }));
  const after = (first: TaskSketch, last: TaskSketch = 't@a failed') => ({ tasks: [first, last] });
  check('the first task', 'true', { tasks: ['t@a failed'] });
  check('one restart', 'false', after('x@a failed'));
  check('on a removed node', 'false', after('x@a shutdown', 't@gone failed'));
  check('another version', 'true', after('x@a failed outdated'));
  check('another run', 'true', { ...JOB, ...after(task('x@a failed', { jobIteration: 1 })) });
  check('a move', 'true', after('x@a shutdown', task('t@a failed', { movedFrom: 'x' as TaskId })));
});

t.test('the loss of a device uses up no attempt', async (t) => {
  const labels = { 'shoal.devices': '/dev/ttyUSB0,/dev/fuse' };
  const check = checker(t, mayRestartT, {
    taskSpec: { container: { image: 'web', labels }, restart: { maxAttempts: 1 } },
    nodes: { a: PLUGGED },
    tasks: ['x@a failed', 't@a failed'],
  });
  check('plugged in', 'false');
  check('unplugged now', 'true', { nodes: { a: UNPLUGGED } });
  check('stopped earlier', 'true', { tasks: ['x@a shutdown', 't@a failed'] });
});

t.test("attempts count within the window before the task's end", async (t) => {
  const check = checker(t, mayRestartT, policy({ maxAttempts: 1, windowMs: 10_000 }));
  const lived = (ms: number) => {
    const endedAtMs = ago(60_000);
    return {
      tasks: ['x@a failed', task('t@a failed', { createdAtMs: endedAtMs - ms, endedAtMs })],
    };
  };
  check('as old as the window', 'true', lived(10_000));
  check('within the window', 'false', lived(9_999));
  check('at the end', 'false', lived(0));
  check('after the end', 'true', lived(-1));
  check('not ended', 'false', {
    tasks: ['x@a failed', task('t@a running', { createdAtMs: NOW_MS })],
  });
});

const reapAll = (draft: Draft) => reap(draft, new Set(['needed' as TaskId]));
const limit = (taskHistoryRetentionLimit: number) => ({ view: { taskHistoryRetentionLimit } });
const history = (state: string, count: number) => ({
  tasks: Array.from({ length: count }, (_, i) => `t${i + 1}@a ${state}>shutdown`),
});

t.test('a task that is marked for removal is deleted once it is not running', async (t) => {
  checker(t, reapAll)('in each state', 'delete ended, delete unplaced', {
    tasks: ['ended@a failed>remove', 'unplaced pending>remove', 'placed@a assigned>remove'],
  });
});

t.test('the oldest tasks of a slot beyond the history limit are deleted', async (t) => {
  const check = checker(t, reapAll, history('shutdown', 4));
  check('at the limit', '', limit(4));
  check('beyond the limit', 'delete t1, delete t2', limit(2));
  check('the newest always stays', 'delete t1, delete t2, delete t3', limit(0));
  check('no limit', '', limit(-1));
  check('a full table', 'delete t1, delete t2, delete t3', { view: { isTaskTableFull: true } });
  check('attempts are counted', 'delete t1', { ...limit(1), ...policy({ maxAttempts: 2 }) });
});

t.test('a task stays beyond the history limit while it is of use', async (t) => {
  const check = checker(t, reapAll, limit(1));
  const first = (sketch: TaskSketch) => ({ tasks: [sketch, 'last@a running'] });
  check('needed by an update', '', first('needed@a shutdown>shutdown'));
  check('stopping', '', first('x@a assigned>shutdown'));
  check('pending', '', first('x pending'));
  check('never to run', 'delete x', first('x pending>shutdown'));
  check("a service's exit with 0", 'delete x', first('x@a complete>shutdown'));
  check("a job's progress", '', { ...JOB, ...first('x@a complete') });
  check("a job's failure", 'delete x', { ...JOB, ...first('x@a failed>shutdown') });
  check('an earlier run', 'delete x', {
    ...JOB,
    ...first(task('x@a complete', { jobIteration: 1 })),
  });
});

t.test('the first failure of a crash loop stays if the limit has room for it', async (t) => {
  const check = checker(t, reapAll, history('failed', 5));
  check('a limit of four', 'delete t2', limit(4));
  check('a limit of three', 'delete t1, delete t2', limit(3));
  check('attempts are counted', 'delete t1', policy({ maxAttempts: 3 }));
});

t.test('a crash loop begins with a failure that another one follows', async (t) => {
  const ran = (ms: number) => task('b failed', { runningAtMs: 1_000, endedAtMs: 1_000 + ms });
  const rows: [string, TaskSketch[], string | undefined][] = [
    ['one failure', ['a failed', 'b running'], undefined],
    ['three failures', ['a failed', 'b failed', 'c failed'], 'a'],
    ['a rejection continues it', ['a failed', 'b rejected'], 'a'],
    ['a rejection has no log', ['a rejected', 'b failed', 'c failed'], 'b'],
    ['an exit with 0 ends it', ['a failed', 'b complete', 'c failed', 'd failed'], 'c'],
    ['an ended loop is remembered', ['a failed', 'b failed', 'c complete', 'd failed'], 'a'],
    ['a run of less than ten minutes', ['a failed', ran(599_999), 'c failed'], 'a'],
    ['a run of ten minutes', ['a failed', ran(600_000), 'c failed'], 'b'],
    ['another program', ['a failed outdated', 'b failed', 'c failed'], 'b'],
    ['a scaled service', [task('a failed', { specVersion: 1 }), 'b failed', 'c failed'], 'a'],
  ];
  for (const [name, tasks, first] of rows)
    t.equal(findFirstFailure(tasks.map((one) => buildTask(one)))?.id, first, name);
});
