import t from 'tap';
import {
  awaitsSite,
  hasReturnedTask,
  mayOutliveRun,
  settleCutOff,
} from '../../../src/control/orchestrate/core/cut-off.ts';
import { NODE_SHUT_DOWN_MESSAGE, type TaskId } from '../../../src/model/swarm-model.ts';
import {
  ago,
  avoiding,
  checker,
  DOWN,
  DRAINED,
  GLOBAL,
  GLOBAL_JOB,
  JOB,
  NO_RESTART,
  type NodeSketch,
  PINNED,
  task,
  taskIn,
} from './sketches.ts';

const withA = (a: NodeSketch) => ({ nodes: { a, b: {} } });
const downFor = (ms: number) => withA({ ...DOWN, unreachableAtMs: ago(ms) });
const backFor = (ms: number) => withA({ returnedAtMs: ago(ms) });
const LOST = downFor(20_000);
const OLD = 'old@a running';
const REPLACED = 'create 1 ready +0, standby old';
const KEEP_ORIGINAL = { labels: { 'shoal.on-return': 'keep-original' } };

t.test('a task on a down node is replaced when shoal.replace-after has passed', async (t) => {
  const check = checker(t, settleCutOff, { ...LOST, tasks: [OLD] });
  check('just before', 'keep old, wake +1', downFor(19_999));
  check('after 20 s', REPLACED);
  check('down since an unknown time', 'keep old, wake +20000', withA(DOWN));
  check("the swarm's label", 'keep old, wake +70000', {
    view: { clusterLabels: { 'shoal.replace-after': '90s' } },
  });
  check('never', 'keep old', { labels: { 'shoal.replace-after': 'never' } });
  check('a shut-down host', REPLACED, withA({ ...DOWN, stateMessage: NODE_SHUT_DOWN_MESSAGE }));
});

t.test('a task that nothing could replace is kept without a time limit', async (t) => {
  const check = checker(t, settleCutOff, { ...LOST, tasks: [OLD] });
  check('a pinned replica', 'keep old', PINNED);
  check('a global task', 'keep old', GLOBAL);
  check('no restart is allowed', 'keep old', NO_RESTART);
  check('a global task that may have started since', 'keep old', {
    ...GLOBAL,
    tasks: ['old@a starting'],
  });
});

t.test('a task that is not worth waiting for is left to the usual rules', async (t) => {
  const check = checker(t, settleCutOff, { ...downFor(0), tasks: [OLD] });
  check('disconnected only', '', withA({ state: 'disconnected' }));
  check('drained', '', withA({ ...DOWN, ...DRAINED }));
  check('left', '', withA({ ...DOWN, hasLeft: true }));
  check('removed', '', { nodes: {} });
  check('ruled out by constraints', '', avoiding('a'));
  for (const rest of ['running noncompliant', 'running>shutdown', 'failed'])
    check(rest, '', { tasks: [`old@a ${rest}`] });
  for (const rest of ['starting', 'running outdated']) {
    check(`${rest}, during the wait`, 'keep old, wake +20000', { tasks: [`old@a ${rest}`] });
    check(`${rest}, after the wait`, REPLACED, { ...LOST, tasks: [`old@a ${rest}`] });
  }
});

t.test('the original is stopped when its replacement starts', async (t) => {
  const check = checker(t, settleCutOff, LOST);
  check('prepared', 'standby old', { tasks: [OLD, 'new@b ready'] });
  check('starting', 'old>shutdown', { tasks: [OLD, 'new@b starting'] });
  check('failed', 'standby old', { tasks: [OLD, 'new@b failed'] });
  check('keep-original', 'standby old', { ...KEEP_ORIGINAL, tasks: [OLD, 'new@b running'] });
  check('the node is back', 'old>shutdown', { ...backFor(0), tasks: [OLD, 'new@b running'] });
  check('the service was scaled meanwhile', 'old>shutdown', {
    tasks: [task(OLD, { specVersion: 1 }), 'new@b running'],
  });
});

t.test('a replacement is withdrawn once the returned node has had 5 s to report', async (t) => {
  const check = checker(t, settleCutOff, { ...backFor(5_000), tasks: [OLD, 'new pending'] });
  check('just before', 'standby old, wake +1', backFor(4_999));
  check('after 5 s', 'new>remove');
  check('back before this leader', 'new>remove', withA({}));
  check('about to start', 'new>remove', { ...backFor(0), tasks: [OLD, 'new@b preparing'] });
  const running = { ...KEEP_ORIGINAL, tasks: [OLD, 'new@b running'] };
  check('running, before the report', 'standby old, wake +5000', { ...running, ...backFor(0) });
  check('one that has run stays in the history', 'new>shutdown', running);
  check('failed attempts go too, but not the older history', 'try>remove, new>remove', {
    tasks: ['past@a failed>shutdown', OLD, 'try@b rejected>shutdown', 'new pending'],
  });
});

t.test('two tasks that overlap for another reason are left alone', async (t) => {
  const check = checker(t, settleCutOff, { tasks: [OLD, 'new@b running'] });
  check('an update', '', { tasks: [`${OLD} outdated`, 'new@b running'] });
  check('a drain', '', withA(DRAINED));
  check('a noncompliant original', '', { tasks: [`${OLD} noncompliant`, 'new@b running'] });
  check('a global service', '', { ...GLOBAL, tasks: [OLD, 'new@a running'] });
});

t.test('of two outdated tasks, that of an overtaken update does not take over', async (t) => {
  const check = checker(t, settleCutOff, backFor(0));
  const old = `${OLD} outdated`;
  const overtaken = [task(old, { specVersion: 0 }), 'new@b running outdated'];
  check('the same version', 'old>shutdown', { tasks: [old, 'new@b running outdated'] });
  check('an overtaken update', 'new>shutdown', { tasks: overtaken });
  check('an unreachable original', 'old>shutdown', { ...LOST, tasks: overtaken });
  check('no report is awaited', 'new>remove', { tasks: [old, 'new pending outdated'] });
});

t.test('a started job on a lost node is retried, but not stopped', async (t) => {
  const check = checker(t, settleCutOff, { ...JOB, ...LOST, tasks: [OLD] });
  check('lost', REPLACED);
  check('after earlier attempts', REPLACED, { tasks: ['past@b failed>shutdown', OLD] });
  check('during the wait', 'keep old, wake +1', downFor(19_999));
  check('not started', '', { tasks: ['old@a ready'] });
  check('of an earlier iteration', '', { tasks: [task(OLD, { jobIteration: 1 })] });
  check('no restart is allowed', 'standby old', NO_RESTART);
  check('a global job', 'standby old', GLOBAL_JOB);
  check('a retry exists', 'standby old', { tasks: [OLD, 'new pending'] });
  check('the retry has failed', 'standby old', { tasks: [OLD, 'new@b failed>shutdown'] });
  check('an earlier task runs', 'standby old', { tasks: ['first@b running', OLD] });
});

t.test("a job's unstarted retry is cancelled if the original has survived", async (t) => {
  const check = checker(t, settleCutOff, JOB);
  check('running', 'new>remove', { tasks: [OLD, 'new@b ready'] });
  check('after a failure', 'new>remove', { tasks: ['past@b failed>shutdown', OLD, 'new pending'] });
  check('complete', 'new>remove', { tasks: ['old@a complete', 'new pending'] });
  check('failed', '', { tasks: ['old@a failed', 'new pending'] });
  check('not started', '', { tasks: ['old@a preparing', 'new pending'] });
  check('drained', '', { ...withA(DRAINED), tasks: [OLD, 'new pending'] });
  check('the retry has started', '', { tasks: [OLD, 'new@b starting'] });
});

t.test('between runs, only a started task that must leave its node is stopped', async (t) => {
  const check = checker(t, settleCutOff, { ...JOB, schedule: { isRunning: false }, tasks: [OLD] });
  check('lost', '', LOST);
  check('drained', 'old>shutdown', withA(DRAINED));
  check('not started', '', { ...withA(DRAINED), tasks: ['old@a ready'] });
});

t.test('a started task of a scheduled job may outlive its run', async (t) => {
  const check = checker(t, (draft) => mayOutliveRun(draft, taskIn(draft, 'old')), {
    ...JOB,
    schedule: {},
    tasks: [task(OLD, { jobIteration: 1 })],
  });
  const replacing = { labels: { 'shoal.schedule.overlap': 'replace' } };
  check('on a ready node', 'true');
  check('on a lost node', 'true', LOST);
  check('on a drained node', 'false', withA(DRAINED));
  check('noncompliant', 'false', { tasks: [`${OLD} noncompliant`] });
  check('not started', 'false', { tasks: ['old@a ready'] });
  check('replaced by the next run', 'false', replacing);
  check('before the next run', 'true', { ...replacing, tasks: [OLD] });
  check('without a schedule', 'false', { service: { job: { iteration: 2, lastExecutionMs: 0 } } });
});

t.test('only a started task on a node that is up overlaps the next run', async (t) => {
  const check = checker(t, hasReturnedTask, JOB);
  check('running', 'true', { tasks: ['past@a complete', OLD] });
  check('down', 'false', { ...LOST, tasks: [OLD] });
  check('stopping', 'false', { tasks: ['old@a running>shutdown'] });
  check('not started', 'false', { tasks: ['old@a ready'] });
});

t.test('a replacement waits 30 s for its site after the first node has returned', async (t) => {
  const replacement = task('new pending', { createdAtMs: ago(60_000) });
  const check = checker(t, (draft) => awaitsSite(draft, taskIn(draft, 'new')), {
    tasks: [`${OLD} standby`, replacement],
  });
  const returned = (bMs: number, cMs = 0) => ({
    nodes: { a: DOWN, b: { returnedAtMs: ago(bMs) }, c: { returnedAtMs: ago(cMs) } },
  });
  check('no node has returned', 'false', LOST);
  check('just before', 'true, wake +1', returned(29_999));
  check('after 30 s', 'false', returned(30_000));
  check('the earliest return counts', 'true, wake +10000', returned(0, 20_000));
  check('a return before the replacement does not', 'true, wake +30000', returned(60_000));
  check('nor an unsuitable node', 'true, wake +30000', { ...returned(30_000), ...avoiding('b') });
  check("the original's node is back", 'true');
  check("the original's node is drained", 'false', withA(DRAINED));
  check('no original', 'false', { ...returned(0), tasks: [replacement] });
  check('a move', 'false', {
    tasks: [`${OLD} standby`, task('new pending', { movedFrom: 'old' as TaskId })],
  });
});
