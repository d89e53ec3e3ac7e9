import t from 'tap';
import { StatusBatches, type StatusCommand } from '../../../src/control/manager/status-batches.js';
import { taskId } from '../store/core/commands.js';

const report = (message = ''): StatusCommand => ({
  kind: 'task_status',
  reports: [{ taskId: taskId(1), status: { state: 'running', atMs: 1, message } }],
});

t.test('the first report goes at once, and the next ones in batches of limited size', async (t) => {
  const sizes: number[] = [];
  const batches = new StatusBatches(async ({ length }) => sizes.push(length));
  const small = Array.from({ length: 301 }, () => batches.add(report()));
  t.strictSame(sizes, [1, 256]);
  const large = Array.from({ length: 2 }, () => batches.add(report('x'.repeat(70_000))));
  await Promise.all([...small, ...large]);
  t.strictSame(sizes, [1, 256, 44, 1, 1]);
});

t.test('each node of a batch learns that it has failed', async (t) => {
  const batches = new StatusBatches(() => Promise.reject(new Error('no leader')));
  const outcomes = await Promise.allSettled([1, 2, 3].map(() => batches.add(report())));
  t.ok(outcomes.every(({ status }) => status === 'rejected'));
});
