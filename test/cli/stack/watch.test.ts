import { join } from 'node:path';
import t from 'tap';
import { CliError } from '../../../src/cli/error.ts';
import { readDependency, waitingFor } from '../../../src/cli/stack/wait.ts';
import { DeployWatch } from '../../../src/cli/stack/watch.ts';
import { classifyError } from '../../../src/model/task-causes.ts';
import { writeReason } from '../../../src/model/task-reasons.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';

const EXIT = 'task: non-zero exit (1)';
/** Nothing listens here, so tasks have no log. */
const socketPath = join(makeTempDir('shoal-watch-'), 's');
const NO_PROBLEMS: object = { problems: [], nodes: [], services: [] };
let count = 0;

const task = (
  ServiceID: string,
  State: string,
  status: { Err?: string; [more: string]: unknown } = {},
  Slot = 1,
) => ({
  ID: `task${++count}`,
  ServiceID,
  Slot,
  CreatedAt: new Date(count * 1000).toISOString(),
  DesiredState: ['failed', 'rejected', 'shutdown'].includes(State) ? 'shutdown' : 'running',
  Spec: {},
  Status: { State, ...status, ...(status.Err && { Causes: classifyError(status.Err) }) },
});
type Task = ReturnType<typeof task>;
const loop = (service: string, state = 'failed', status: object = {}) => [
  ...[1, 2, 3].map(() => task(service, state, { Err: EXIT, ...status })),
  task(service, 'ready'),
];

/** @param needs Each service with its `depends_on`. @param State The update status of `app`. */
async function watchStack(
  needs: Record<string, string[]>,
  all: Task[],
  timeoutMs = 0,
  State = '',
  Message = '',
  Verdict?: object,
) {
  let tasks: Task[] = [];
  const service = (Name: string) => ({
    ID: Name,
    Spec: {
      Name,
      Mode: { Replicated: { Replicas: 1 } },
      TaskTemplate: { ContainerSpec: {} },
      UpdateConfig: { Monitor: 1 },
    },
    Endpoint: { Ports: Name === 'web' ? [{ Protocol: 'tcp', PublishedPort: 80 }] : [] },
    UpdateStatus: Name === 'app' ? { State, Message, Verdict } : {},
  });
  const api = {
    client: { socketPath, withNames: async (text: string) => text },
    service: async (name: string) => service(name),
    services: async () => Object.keys(needs).map(service),
    overview: async () => NO_PROBLEMS,
    stackTasks: async () => tasks,
    tasks: async (filters: { service: string[] }) =>
      tasks.filter(({ ServiceID }) => filters.service.includes(ServiceID)),
  };
  const notices: string[] = [];
  const watch = new DeployWatch(api as never, 'st');
  await watch.begin({ ...waitingFor(timeoutMs, true), notify: (line) => notices.push(line) });
  for (const [name, names] of Object.entries(needs))
    await watch.add(
      { name, where: '', dependsOn: names.map((one) => ({ service: one })) } as never,
      undefined,
    );
  tasks = all;
  return { api, watch, notices };
}

t.test('a service may crash until an indirect dependency has started', async (t) => {
  const tasks = [
    task('other', 'running'),
    task('db', 'running'),
    task('pool', 'running'),
    ...loop('app'),
  ];
  const { watch, notices } = await watchStack(
    { other: [], db: [], pool: ['db'], app: ['pool'] },
    tasks,
    60_000,
  );
  await watch.check();
  await watch.check();
  t.strictSame(notices.slice(3), [
    'app: still waiting, because db, pool, other may not have finished starting',
  ]);
  tasks.splice(-1, 1, task('app', 'running'));
  await t.resolves(watch.wait());
});

t.test('a program that cannot be executed fails early', async (t) => {
  for (const tasks of [
    loop('app', 'rejected'),
    loop('app', 'failed', { ContainerStatus: { ExitCode: 127 } }),
    loop('app', 'failed', { Err: 'exec: "x": executable file not found in $PATH' }),
  ]) {
    const { watch } = await watchStack({ db: [], app: ['db'] }, [task('db', 'starting'), ...tasks]);
    await t.rejects(watch.check(), { message: /^app keeps failing/ });
  }
});

t.test('the failing dependency comes first', async (t) => {
  const pending = task('db', 'pending', { Err: 'no suitable node' });
  const declared = { db: [], app: ['db'] };
  for (const [needs, tasks, message] of [
    [declared, [...loop('app'), ...loop('db')], /^db keeps failing/],
    [
      declared,
      [pending, task('app', 'failed')],
      /^db: 0\/1 running: no suitable node; app has failed/,
    ],
    [
      { app: [], db: [] },
      [pending, ...loop('app')],
      /^db: 0\/1 running: no suitable node; app keeps failing/,
    ],
  ] as [Record<string, string[]>, Task[], RegExp][]) {
    const { watch } = await watchStack(needs, tasks);
    await t.rejects(watch.wait(), { message });
    t.equal(watch.failure?.result.outcome, 'failed');
  }
});

t.test('a timeout prints the whole message of each waiting task', async (t) => {
  const Message = 'a long remedy '.repeat(40);
  const names = ['a', 'b', 'c', 'd'];
  const tasks = names.flatMap((name) =>
    [1, 2].map((slot) => task(name, 'starting', { Message }, slot)),
  );
  const { watch, notices } = await watchStack({ a: [], b: [], c: [], d: [] }, tasks);
  await t.rejects(watch.wait(), { message: /^timeout after 0 s/ });
  t.strictSame(
    notices,
    tasks.map(({ ServiceID, Slot }) => `${ServiceID}.${Slot} is starting: ${Message}`),
  );
  t.equal(watch.failure, undefined);
});

t.test('only an exit beside the previous task suggests stop-first', async (t) => {
  const failed = (Err = EXIT) => task('app', 'failed', { Err });
  for (const [what, tasks, expected] of [
    ['start-first', [task('app', 'running'), failed()], true],
    ['stop-first', [task('app', 'shutdown'), failed(), task('app', 'running')], false],
    [
      'a predecessor that has resumed',
      [
        task('app', 'running', { Timestamp: '2026-01-01T00:00:02Z' }),
        task('app', 'failed', { Err: EXIT, Timestamp: '2026-01-01T00:00:01Z' }),
      ],
      false,
    ],
    ['another replica', [task('app', 'running', {}, 2), failed()], false],
    ['a known cause', [task('app', 'running'), failed(`${EXIT}: out of memory`)], false],
  ] as const)
    for (const state of ['paused', 'rollback_completed']) {
      const { watch } = await watchStack({ app: [] }, [...tasks], 0, state);
      await t.rejects(watch.check(), { message: /non-zero exit/ });
      t.equal(watch.failure?.error.message.includes("'order: stop-first'"), expected, what);
    }
});

t.test('only a paused update suggests a rollback', async (t) => {
  for (const state of ['paused', 'rollback_paused', 'rollback_completed']) {
    const tasks = [task('app', 'failed', { Err: EXIT })];
    const { api } = await watchStack({ app: [] }, tasks, 0, state, '', {
      State: state.replace('rollback_', ''),
      Rollback: state !== 'paused',
      [state.endsWith('paused') ? 'Finding' : 'RolledBackFor']: {
        Cause: 'task-failed',
        Evidence: EXIT,
      },
      Remedy: "run 'shoal service rollback app'",
    });
    const error = await readDependency(api as never, {
      service: 'app',
      condition: 'service_started',
    }).catch((error) => error);
    t.match(error.message, EXIT);
    t.equal(error.message.includes("'shoal service rollback app'"), state === 'paused', state);
  }
});

t.test('an update that waits for a node names it, and suggests no rollback', async (t) => {
  const tasks = [task('app', 'running')];
  const held = { State: 'held', Finding: { Cause: 'agent-down' } };
  const waits = writeReason('awaitsNodes', { nodes: 'node2' });
  const waiting = await watchStack({ app: [] }, tasks, 0, 'updating', waits, held);
  t.equal((await waiting.watch.check())[0]?.text, `app: 1/1 running: ${waits}`);
  const pauses = writeReason('pausedForNodes', { nodes: 'node2', command: 'it' });
  const { watch } = await watchStack({ app: [] }, tasks, 0, 'paused', pauses, held);
  await t.rejects(watch.check());
  t.equal(watch.failure?.error.message, `app: ${pauses}`);
  t.equal(watch.failure?.result.outcome, 'unconfirmed');
});

t.test(
  'a deployment fails if no node serves one of its ports, or if that is unknown',
  async (t) => {
    const { api, watch, notices } = await watchStack({ web: [] }, [task('web', 'running')], 300);
    const problem = (code: string, kind: string, name: string) => ({
      code,
      severity: 'failure',
      object: { kind, name },
      summary: `${name} is in use`,
      remedy: 'free it',
    });
    const problems = ['port_taken', 'port_blocked'].flatMap((code) =>
      ['tcp/80', 'udp/80', 'tcp/81', 'tcp/80@192.0.2.9'].map((name) => problem(code, 'port', name)),
    );
    const web = { id: 'web', name: 'web', desired: 1 };
    const other = { id: 'other', name: 'other', desired: 1, closedPorts: ['tcp/81'] };
    const outcome = (overview: object) => {
      const nodes = [
        { state: 'ready', answer: 'full' },
        { state: 'down', answer: 'none' },
      ];
      api.overview = async () => ({ ...NO_PROBLEMS, nodes, services: [web, other], ...overview });
      return watch.wait().then(
        () => 'complete',
        ({ code, message }) => `${code}: ${message}`,
      );
    };
    const incomplete = (text: string) => `CLI_PARTIAL: the result is incomplete: ${text}`;

    t.equal(await outcome({ problems }), 'complete', 'other nodes serve the port');
    t.strictSame(notices.splice(0), ['warning: tcp/80 is in use: free it']);
    const closed = { ...web, closedPorts: ['tcp/80'] };
    t.equal(
      await outcome({ problems, services: [closed] }),
      incomplete('tcp/80 is in use: free it'),
    );
    t.equal(await outcome({ services: [{ ...closed, isSiteOffline: true }] }), 'complete');

    const address = { address: '192.0.2.9', services: ['web'], holders: [] };
    const conflicts = ['192.0.2.90', '192.0.2.9'].map((one) =>
      problem('address_conflict', 'address', one),
    );
    t.equal(
      await outcome({ addresses: [address], problems: conflicts }),
      incomplete('192.0.2.9 is in use: free it'),
    );
    t.equal(
      await outcome({ addresses: [address] }),
      incomplete("no node holds 192.0.2.9: see 'shoal status'"),
    );
    t.equal(await outcome({ addresses: [{ ...address, holders: ['a'] }] }), 'complete');
    const metered = [{ state: 'ready', answer: 'not_asked' }];
    t.equal(await outcome({ addresses: [address], nodes: metered }), 'complete');

    api.overview = () =>
      Promise.reject(
        new CliError({ code: 'CLI_REFUSED', status: 503, refusal: undefined }, 'busy'),
      );
    await t.rejects(watch.wait(), {
      code: 'CLI_PARTIAL',
      message: /ports were not checked: busy$/,
    });
  },
);
