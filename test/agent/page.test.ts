import fc from 'fast-check';
import t from 'tap';
import { limitRows, ROWS_MAX, table } from '../../src/agent/page/blocks.js';
import { publicNodeError, publicReason } from '../../src/agent/page/disclosure.js';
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

const REASONS = {
  'task: non-zero exit (3)': 'task: non-zero exit (3)',
  'task: non-zero exit (137): out of memory': 'task: non-zero exit (137): out of memory',
  'task: non-zero exit (1): §': "task: non-zero exit (1): the reason is shown by 'shoal ui'",
  'OCI runtime create failed: exec: "§": executable file not found in $PATH':
    'the command was not found',
  'invalid mount config for type "bind": bind source path does not exist: /§':
    'the source of a bind mount does not exist',
  'pull access denied for §, repository does not exist': 'the registry refused access to the image',
  'no suitable node (missing plugin on 2 nodes; §; 1 node not available for new tasks)':
    'no suitable node (missing plugin on 2 nodes; 1 node not available for new tasks)',
  'no suitable node (more than 4096 published ports on 1 node)':
    'no suitable node (more than 4096 published ports on 1 node)',
  'no suitable node': 'no suitable node',
  'update paused due to failure or early termination of task §':
    'update paused after a task failed',
  'the spec before cannot be used any more: §': 'the previous spec cannot be used any more',
  started: 'started',
  '§': "the reason is shown by 'shoal ui'",
};

t.test('without a login, a reason names the cause', async (t) => {
  for (const [text, shown] of Object.entries(REASONS)) t.equal(publicReason(text), shown);
  t.equal(
    publicNodeError('identity.json is damaged: unexpected "§"'),
    "a stored file is damaged: 'shoal status' has the details",
  );
});

t.test('without a login, no part of a reason is copied', async (t) => {
  const texts = fc.array(fc.constantFrom(...Object.keys(REASONS), '; ', ': ', ')', '\n'));
  const cuts = fc.tuple(texts, fc.nat(120)).map(([parts, at]) => {
    const text = parts.join('');
    return `${text.slice(0, at)}§${text.slice(at)}`;
  });
  const isClean = (text: string) => !(publicReason(text) + publicNodeError(text)).includes('§');
  t.doesNotThrow(() => fc.assert(fc.property(cuts, isClean), { numRuns: 2000 }));
});
