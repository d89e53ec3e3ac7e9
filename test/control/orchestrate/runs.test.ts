import t from 'tap';
import type { Draft } from '../../../src/control/orchestrate/core/draft.ts';
import { reconcileRuns } from '../../../src/control/orchestrate/core/runs.ts';
import type { JobSchedule } from '../../../src/model/service-model.ts';
import type { Labels } from '../../../src/model/swarm-model.ts';
import { statusOf } from '../support.ts';
import { pluginsWith } from './objects.ts';
import {
  ago,
  avoiding,
  buildDraft,
  checker,
  DOWN,
  GLOBAL_JOB,
  JOB,
  NOW_MS,
  PAUSED,
  type Sketch,
  type TaskSketch,
  task,
} from './sketches.ts';

const HOUR_MS = 3_600_000;
const hourly = (more: Labels = {}) => ({ labels: { 'shoal.schedule': '0 * * * *', ...more } });
const idle = (handledMs: number, more: Partial<JobSchedule> = {}) => ({
  schedule: { isRunning: false, handledMs, ...more },
});
const clockAt = (offsetMs: number) => ({ scope: { wallMs: NOW_MS + offsetMs } });
const DUE = { ...JOB, ...hourly(), ...idle(ago(HOUR_MS)) };
/** A run that is under way, and no further due time. */
const RUNNING = { ...JOB, schedule: {} };

function reconcile(draft: Draft): string | undefined {
  let result: string | undefined;
  reconcileRuns(draft, draft.service.job!.schedule!, () => {
    result = 'reconcile';
  });
  return result;
}

function listCommands(sketch: Sketch) {
  const draft = buildDraft(sketch);
  reconcile(draft);
  return draft.groups.flat();
}

t.test('a run starts at its due time, and the clock is checked every minute', async (t) => {
  const check = checker(t, reconcile, DUE);
  check('long before', 'wake +60000', clockAt(-600_000));
  check('just before', 'wake +1', clockAt(-1));
  check('on time', 'run +0');
  check('only the last of several', 'run +0', idle(ago(3 * HOUR_MS)));
  check('never', '', { labels: { 'shoal.schedule': 'never' } });
});

t.test('the store learns whether a due time was left out', async (t) => {
  const due = { kind: 'job_due', id: 'web', iteration: 2, specVersion: 2, dueMs: NOW_MS };
  const run = { ...due, isSkipped: false };
  const after = (hours: number) => ({ ...DUE, ...idle(ago(hours * HOUR_MS)) });
  t.strictSame(listCommands(after(1)), [{ ...run, isNext: true }]);
  t.strictSame(listCommands(after(2)), [run]);
});

t.test('shoal.schedule.overlap decides about a due time during a run', async (t) => {
  const check = checker(t, reconcile, DUE);
  const during = { schedule: { handledMs: ago(HOUR_MS) }, tasks: ['t@a running'] };
  for (const [overlap, expected] of [
    ['wait', 'reconcile'],
    ['skip', 'reconcile, skip +0'],
    ['replace', 'reconcile, run +0'],
  ] as const) {
    const labels = hourly({ 'shoal.schedule.overlap': overlap });
    check(overlap, expected, { ...labels, ...during });
    check(`${overlap}, between runs`, 'run +0', labels);
  }
  check('a task has outlived its run', '', { tasks: ['t@a running'] });
  check('the end of a run comes first', 'reconcile, end complete', {
    ...hourly({ 'shoal.schedule.overlap': 'replace' }),
    ...during,
    tasks: ['t@a complete'],
  });
});

t.test('a due time is skipped after its deadline, or if a recovery followed it', async (t) => {
  const check = checker(t, reconcile, { ...DUE, ...hourly({ 'shoal.schedule.deadline': '1m' }) });
  const recoveredAt = (ms: number) => ({
    scope: { wallMs: NOW_MS + 1_000, recoveredAtMs: NOW_MS + ms },
  });
  check('at the deadline', 'run +0', clockAt(60_000));
  check('after the deadline', 'skip +0', clockAt(60_001));
  check('recovered at the due time', 'run +0', recoveredAt(0));
  check('recovered just now', 'skip +0', recoveredAt(1_000));
  check('recovered in the future', 'run +0', recoveredAt(1_001));
});

t.test('the schedule follows a clock that has gone back, but repeats no run', async (t) => {
  const spans = (handledMs: number, ...ranSpans: [number, number][]) =>
    idle(handledMs, { ranSpans });
  const check = checker(t, reconcile, { ...DUE, ...spans(NOW_MS) });
  check('a skew of 10 s', 'wake +60000', clockAt(-10_000));
  check('a larger step', 'rewind -20002', clockAt(-10_001));
  check('a long step looks back a minute', 'rewind -660000', clockAt(-600_000));
  check('no due time in between', 'wake +60000', { ...clockAt(-600_000), ...spans(ago(1)) });
  check('never', '', { ...clockAt(-600_000), labels: { 'shoal.schedule': 'never' } });
  const ran: [number, number] = [NOW_MS, NOW_MS];
  check('that time has run', 'wake +60000', { ...clockAt(-600_000), ...spans(NOW_MS, ran) });
  check('a later one has not', 'rewind +0', { ...clockAt(-600_000), ...spans(ago(-HOUR_MS), ran) });
  t.strictSame(listCommands({ ...DUE, ...spans(NOW_MS), ...clockAt(-600_000) }), [
    { kind: 'job_rewind', id: 'web', iteration: 2, specVersion: 2, handledMs: ago(660_000) },
  ]);
});

t.test('a run fails if none of its tasks finds a node before the deadline', async (t) => {
  const dueAgo = (ms: number) => ({ schedule: { dueMs: ago(ms) } });
  const late = { ...JOB, ...dueAgo(600_000), labels: { 'shoal.schedule.deadline': '10m' } };
  const check = checker(t, reconcile, { ...late, tasks: ['t pending>ready'] });
  check('long before', 'reconcile, wake +60000', dueAgo(0));
  check('just before', 'reconcile, wake +1', dueAgo(599_999));
  check('at the deadline', 't>remove & end failed');
  check('a new task', 't>remove & end failed', { tasks: ['t new>ready'] });
  check('one has a node', 'reconcile', { tasks: ['t.1 pending>ready', 't.2@a assigned>ready'] });
  check('other tasks do not count', 'end failed', {
    tasks: [task('past@a complete', { jobIteration: 1 }), 'withdrawn@a ready>remove'],
  });
  check('no deadline', 'reconcile', { labels: {} });
  check('no due time', 'reconcile', { schedule: {} });
  t.strictSame(listCommands(late), [{ kind: 'job_end', id: 'web', iteration: 2, hasFailed: true }]);
});

t.test('an unreleased task is withdrawn if it is outdated or has lost its node', async (t) => {
  const check = checker(t, reconcile, { ...RUNNING, nodes: { a: {}, down: DOWN } });
  const unfit = ['t@a ready>ready outdated', 't@down ready>ready', 't@a ready>ready noncompliant'];
  for (const text of unfit) {
    check(text, 'reconcile, t>remove', { tasks: [text] });
    check(`a retry: ${text}`, 'reconcile', { tasks: [task(text, { startsAtMs: 0 })] });
  }
  for (const text of [
    't pending>ready',
    't@a ready>ready',
    't@down ready',
    't@down rejected>ready',
  ])
    check(text, 'reconcile', { tasks: [text] });
  const retry = (text: string) => ({ tasks: [task(text, { startsAtMs: 0 })] });
  check('a pending retry', 'reconcile', retry('t pending>ready'));
  check('an outdated one', 'reconcile, t>remove', retry('t pending>ready outdated'));
});

t.test('a run ends when each slot has completed or failed for good', async (t) => {
  const check = checker(t, reconcile, { ...RUNNING, mode: { ...JOB.mode, totalCompletions: 2 } });
  const beside = (...tasks: TaskSketch[]) => ({ tasks: ['t.1@a complete', ...tasks] });
  check('a slot has no task', 'reconcile', beside());
  check('or an earlier one', 'reconcile', beside(task('t.2@a complete', { jobIteration: 1 })));
  check('running', 'reconcile', beside('t.2@a running'));
  check('complete', 'reconcile, end complete', beside('t.2@a complete'));
  check('retried', 'reconcile, end complete', beside('x.2@a failed>shutdown', 't.2@a complete'));
  check('failed', 'reconcile, end failed', beside('t.2@a failed>shutdown'));
  t.strictSame(listCommands({ ...RUNNING, tasks: ['t@a complete'] }), [
    { kind: 'job_end', id: 'web', iteration: 2, hasFailed: false },
  ]);
});

t.test('a global run waits for each node that may still get a task', async (t) => {
  const check = checker(t, reconcile, { ...RUNNING, ...GLOBAL_JOB, tasks: ['t@a complete'] });
  const ended = 'reconcile, end complete';
  check('a disconnected node', 'reconcile', { nodes: { a: {}, b: { state: 'disconnected' } } });
  check('no node at all', 'reconcile', { nodes: {}, tasks: [] });
  check('all are done', ended, { tasks: ['t@a complete', 'u@b complete'] });
  for (const b of [DOWN, PAUSED, { plugins: pluginsWith('host') }])
    check(JSON.stringify(b), ended, { nodes: { a: {}, b } });
  check('ruled out', ended, avoiding('b'));
  const labels = { 'shoal.devices': 'acme.com/fpga=0' };
  check('a missing device', ended, {
    taskSpec: { container: { image: 'web', labels } },
    nodes: { a: {}, b: { devices: { present: [], missing: ['acme.com/fpga=0'], units: [] } } },
  });
});

t.test('the rollback of a scheduled job completes immediately', async (t) => {
  const after = (state: 'rollback_started' | 'rollback_completed') =>
    listCommands({ ...RUNNING, service: { updateStatus: statusOf(state, { startedAtMs: 7 }) } });
  const updateStatus = {
    state: 'rollback_completed',
    startedAtMs: 7,
    completedAtMs: NOW_MS,
    message: 'rollback completed',
    verdict: { state: 'completed', isRollback: true },
  };
  t.strictSame(after('rollback_started'), [
    { kind: 'service_status', id: 'web', specVersion: 2, updateStatus },
  ]);
  t.strictSame(after('rollback_completed'), []);
});
