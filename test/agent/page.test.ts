import t from 'tap';
import { limitRows, ROWS_MAX, table } from '../../src/agent/page/blocks.js';
import { FlowRates } from '../../src/agent/page/flow-rates.js';
import { waitReason } from '../../src/agent/page/service-views.js';
import type { TaskState } from '../../src/base/service-model.js';
import type { TaskId } from '../../src/base/swarm-model.js';

t.test('rates come from the differences of counters', async (t) => {
  const rates = new FlowRates();
  const add = (atMs: number, count: number) => rates.add(atMs, new Map([['tcp/80', count]]));
  for (const [atMs, count] of Object.entries({ 0: 100, 2000: 120, 2100: 125, 6000: 200, 8000: 5 }))
    add(Number(atMs), count);
  t.strictSame(rates.of('tcp/80'), [10, 20, null]);
  t.strictSame(rates.seconds(), [-6, -2, 0]);
  add(60_000, 1000);
  t.strictSame(rates.of('tcp/80'), [], 'no average over the time without a browser');
  for (let i = 1; i < 500; i++) add(60_000 + 2000 * i, 1000);
  t.equal(rates.seconds().length, 60);
});

t.test('the filter finds rows beyond the limit', async (t) => {
  const all = [
    table(
      ['name'],
      Array.from({ length: ROWS_MAX + 5 }, (_, i) => [`web${i}`]),
    ),
  ];
  t.match(limitRows(all, ''), [{ rows: { length: ROWS_MAX } }, { text: /^5 more rows/ }]);
  t.match(limitRows(all, `WEB${ROWS_MAX + 4} `), [{ rows: [[`web${ROWS_MAX + 4}`]] }]);
});

t.test('why a task waits', async (t) => {
  const task = (state: TaskState, desiredState: TaskState, status = {}, slot = 1) => ({
    id: `${state}${slot}` as TaskId,
    slot,
    desiredState,
    startsAtMs: 5000,
    status: { state, atMs: 0, message: state, ...status },
  });
  const reason = (...tasks: ReturnType<typeof task>[]) => waitReason(tasks[0]!, tasks, 1000);
  const failed = task('failed', 'shutdown', { error: 'exit 3' });
  t.equal(reason(task('running', 'running')), '');
  t.equal(reason(task('pending', 'remove', { error: 'no node' })), '');
  t.equal(reason(task('pending', 'complete', { error: 'no node' })), 'no node', 'of a job');
  t.match(reason(task('starting', 'running', { health: 'starting' })), 'health check');
  t.match(
    reason(task('ready', 'ready'), failed, task('running', 'shutdown')),
    'previous task to stop',
  );
  t.equal(
    reason(task('ready', 'ready'), task('running', 'running', {}, 2), failed),
    'restarts in 4 s; the previous task failed: exit 3',
  );
});
