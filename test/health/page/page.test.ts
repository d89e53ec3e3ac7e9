import t from 'tap';
import { publicNodeError, publicReason } from '../../../src/health/page/core/disclosure.ts';
import { SampleHistory } from '../../../src/health/page/core/history.ts';
import { limitRows, PAGE_ROWS_MAX, table } from '../../../src/health/page/node/blocks.ts';
import { whyNoLoad } from '../../../src/health/page/node/node-views.ts';
import { portPlots } from '../../../src/health/page/node/plots.ts';
import { problemsByService } from '../../../src/health/page/node/problem-blocks.ts';
import { LOG_LINES_MAX, readLogEnd } from '../../../src/health/page/node/remote.ts';
import { ResponseCache } from '../../../src/health/page/node/response-cache.ts';
import { waitReason } from '../../../src/health/page/node/service-views.ts';
import { StatusPage } from '../../../src/health/page/node/status-page.ts';
import type { NodeOverview, Overview } from '../../../src/health/problems/index.ts';
import type { TaskState } from '../../../src/model/service-model.ts';
import type { NodeId, TaskId } from '../../../src/model/swarm-model.ts';
import { fc } from '../../support/properties.ts';
import { until } from '../../support/until.ts';

const sample = (atMs: number, count: number, loss = 0) => ({
  atMs,
  counters: new Map([['flows tcp/80 web', count]]),
  gauges: new Map([['loss', loss]]),
});

t.test('rates come from the differences of counters, at clock times', async (t) => {
  const history = new SampleHistory();
  for (const [atMs, count] of Object.entries({ 0: 100, 2000: 120, 2100: 125, 6000: 200, 8000: 5 }))
    history.add(sample(Number(atMs), count));
  const timeline = { ...history.read(9000), atMs: 1_000_000 };
  t.match(portPlots(timeline, 'here'), [
    { isTime: true, x: [993, 997, 999], series: [{ name: 'tcp/80 web', values: [10, 20, null] }] },
  ]);
  t.strictSame(portPlots(timeline, 'here', 'other'), []);
});

t.test('the history keeps an hour, with its totals and peaks, in bounded space', async (t) => {
  for (const stepMs of [1500, 2000, 45_000, 60_000, 62_000]) {
    const history = new SampleHistory();
    const steps = Math.ceil((2 * 3_600_000) / stepMs);
    const peak = Math.floor(0.8 * steps);
    for (let i = 0; i <= steps; i++)
      history.add(sample(i * stepMs, (i * stepMs) / 100, i === peak ? 0.4 : 0));
    const { agesMs, series } = history.read(steps * stepMs);
    const [flows, loss] = series.map(({ values }) => values);
    t.ok(agesMs.length >= 40 && agesMs.length <= 142, `${agesMs.length} points at ${stepMs} ms`);
    t.ok(agesMs[0]! > 56 * 60_000 && agesMs[0]! <= 3_600_000);
    t.strictSame([...new Set(flows)], [10]);
    t.strictSame(loss?.filter(Boolean), [0.4]);
  }
});

t.test('viewers share an answer, and a silent node delays only the first', async (t) => {
  const answers = new ResponseCache<number>();
  const pending: ((value: number) => void)[] = [];
  const get = (freshMs: number) =>
    answers.get('node', freshMs, () => new Promise((resolve) => pending.push(resolve)));
  const both = Promise.all([get(0), get(0)]);
  pending[0]!(1);
  t.strictSame(await both, [1, 1]);
  t.equal(await get(3_600_000), 1);
  t.equal(pending.length, 1);
  t.equal(await get(0), 1, 'the old answer stands in');
  const next = get(0);
  pending[1]!(2);
  t.equal(await next, 2);
  await t.rejects(answers.get('node', 0, () => Promise.reject(new Error('broken'))));
});

t.test('the end of a log is bounded, whatever its node sends', async (t) => {
  const read = (...lines: (string | Buffer | Error)[]) =>
    readLogEnd(
      {
        openLogs: () =>
          async function* (_, [taskId = '']) {
            for (const line of lines) {
              if (line instanceof Error) throw line;
              yield [{ taskId, record: { stream: 'stderr', atNs: 0n, data: Buffer.from(line) } }];
            }
          },
      },
      { id: 'task' as TaskId, nodeId: 'node' as NodeId },
    );
  t.strictSame(await read('a\t\x1b[31mb\r\n', Buffer.of(0xff), 'x'.repeat(9000)), [
    'a    b',
    '\ufffd',
    `${'x'.repeat(1000)}…`,
  ]);
  const numbers = Array.from({ length: 500 }, (_, i) => String(i));
  t.strictSame(await read(...numbers), numbers.slice(-LOG_LINES_MAX));
  t.match(await read('a', new Error('reset')), { message: 'its node does not answer' });
});

t.test('a service has the problems of its ports, and those that it is an effect of', async (t) => {
  const port = { kind: 'port', name: 'tcp/80' };
  const service = (name: string) => ({ kind: 'service', name });
  const overview = {
    ports: [{ port: 'tcp/80', service: 'web' }],
    problems: [
      { code: 'port_failing', object: port },
      {
        code: 'partition',
        object: { kind: 'swarm' },
        affected: [port, service('web'), service('db')],
      },
      { code: 'agent_down', object: { kind: 'node', name: 'db' } },
    ],
  } as unknown as Overview;
  t.strictSame(
    Array.from(problemsByService(overview), ([name, all]) => [
      name,
      ...all.map(({ code }) => code),
    ]),
    [
      ['web', 'port_failing', 'partition'],
      ['db', 'partition'],
    ],
  );
});

t.test('the filter finds rows beyond the limit', async (t) => {
  const all = [
    table(
      ['name'],
      Array.from({ length: PAGE_ROWS_MAX + 5 }, (_, i) => [`web${i}`]),
    ),
  ];
  t.match(limitRows(all, ''), [{ rows: { length: PAGE_ROWS_MAX } }, { text: /^5 more rows/ }]);
  t.match(limitRows(all, `WEB${PAGE_ROWS_MAX + 4} `), [{ rows: [[`web${PAGE_ROWS_MAX + 4}`]] }]);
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
    publicNodeError('identity.json is damaged: unexpected "§"', 'damaged'),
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
  await t.resolves(fc.assert(fc.property(cuts, isClean), { numRuns: 2000 }));
});

t.test('a sample that cannot be read does not end the agent', async (t) => {
  let tries = 0;
  const page = new StatusPage({} as never, {} as never, {} as never, {}, {} as never);
  for (const ports of [[], [{}]])
    page.record({
      assignments: { services: [{ ports }] },
      attachments: { list: () => [] },
      data: { refreshCounters: async () => {} },
      session: { onEnd: (stop: () => void) => t.teardown(stop) },
      get dataplane() {
        tries += 1;
        throw Object.assign(new Error('too many open files'), { code: 'EMFILE' });
      },
    } as never);
  await until(() => tries >= 2);
  t.equal(tries, 2);
});

t.test("a command to paste has a node's name only if a shell takes it as one word", async (t) => {
  const advise = (name: string) =>
    whyNoLoad(
      { scope: 'swarm' } as Overview,
      { id: 'n2', name, state: 'ready', answer: 'not_asked' } as NodeOverview,
    );
  t.match(advise('edge7'), "'shoal ui --node edge7'");
  t.match(advise('a;date'), "'shoal ui --node n2'");
});
