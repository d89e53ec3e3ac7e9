import { mkdirSync, readdirSync } from 'node:fs';
import t, { type Test } from 'tap';
import { newId } from '../../../src/base/io/ids.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { EngineRuntime } from '../../../src/runtime/engine/index.ts';
import { SANDBOX_LABEL, TASK_LABEL } from '../../../src/runtime/engine/wire/container-json.ts';
import type { RuntimeTask } from '../../../src/runtime/index.ts';
import { FakeEngine } from '../../support/fake-engine.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const never = new AbortController().signal;

const task = {
  id: 't1',
  name: 'web.1.t1',
  container: {
    image: 'web:1',
    secrets: [
      { secretId: 's', secretName: 'pw', file: { name: 'pw', uid: '0', gid: '0', mode: 0o400 } },
    ],
  },
  labels: {},
  logDriver: { name: 'local' },
  secrets: new Map([['s', Buffer.from('x')]]),
  configs: new Map(),
  network: 'host',
  hosts: [],
} as unknown as RuntimeTask;

async function openRuntime(t: Test, engine: FakeEngine): Promise<EngineRuntime> {
  const { socketPath, dir } = engine;
  const config = {
    socketPath,
    owner: 'o',
    filesDir: `${dir}/files`,
    namesDir: `${dir}/names`,
    prefersLocalImages: true,
  };
  const runtime = new EngineRuntime(config, silentLogger);
  t.teardown(async () => {
    await runtime.close();
    await engine.remove();
  });
  return runtime;
}

// Preparing a task changes the owner of its secrets.
const skip = skipUnless('root');

t.test('names an engine that does not see the folder of secrets', { skip }, async (t) => {
  const engine = new FakeEngine(({ path, body }) => {
    if (path === '/containers/json') return { json: [] };
    if (path !== '/containers/create') return { json: {} };
    const { Source } = JSON.parse(body).HostConfig.Mounts[0];
    const message = `invalid mount config for type "bind": bind source path does not exist: ${Source}`;
    return { status: 400, json: { message } };
  });
  await engine.start();
  const runtime = await openRuntime(t, engine);
  await t.rejects(runtime.prepare(task, never), {
    code: 'RUNTIME_FAILED',
    message: new RegExp(`the container engine cannot see ${engine.dir}/files,`),
  });
});

t.test('gives a sandbox a seccomp filter only if the engine demands one', { skip }, async (t) => {
  const engine = new FakeEngine(({ path, body }) => {
    if (path === '/containers/json') return { json: [] };
    if (body.includes('seccomp=unconfined')) return { status: 403, json: { message: 'denied' } };
    if (path.endsWith('/start')) return { status: 500, json: { message: 'reached the start' } };
    return { json: { Id: 'c1' } };
  });
  await engine.start();
  const runtime = await openRuntime(t, engine);
  await t.rejects(runtime.prepare({ ...task, network: 'isolated' }, never), /reached the start/);
  t.strictSame(
    engine.requests
      .filter(({ path }) => path === '/containers/create')
      .map(({ body }) => JSON.parse(body).HostConfig.SecurityOpt),
    [undefined, ['no-new-privileges', 'seccomp=unconfined'], ['no-new-privileges']],
  );
});

t.test(
  'starts and follows a prepared task without searching for its container',
  { skip },
  async (t) => {
    const State = { Status: 'exited', StartedAt: '2026-01-01T00:00:00Z', ExitCode: 3 };
    const engine = new FakeEngine(({ path }) => ({
      json: path === '/containers/json' ? [] : { Id: 'c1', State, Config: {} },
    }));
    await engine.start();
    const runtime = await openRuntime(t, engine);
    await runtime.prepare(task, never);
    engine.requests.length = 0;
    const exited = new Promise((resolve) => runtime.onEvent(resolve));
    await runtime.start(task.id);
    t.match(await exited, { kind: 'exited', exitCode: 3 });
    t.strictSame(
      [...new Set(engine.requests.map(({ path }) => path))],
      ['/containers/c1/start', '/containers/c1/json', '/containers/shoal-sandbox.t1/json'],
    );
  },
);

t.test('waits for the engine, and negotiates the API version with each', async (t) => {
  const engine = new FakeEngine(() => ({ json: [] }));
  const runtime = await openRuntime(t, engine);
  const unavailable = { code: 'RUNTIME_UNAVAILABLE', message: /engine cannot be reached/ };
  const listed = async () => {
    engine.requests.length = 0;
    await runtime.list();
    return engine.requests.map(({ version }) => version);
  };
  await t.rejects(runtime.list(), unavailable, 'the agent started first');
  await t.rejects(runtime.prepare(task, never), unavailable);
  await engine.start();
  t.strictSame(await listed(), ['1.41']);
  await runtime.list();

  await engine.stop();
  await t.rejects(runtime.list(), unavailable);
  engine.apiVersion = '1.44';
  engine.minApiVersion = '1.44';
  await engine.start();
  t.strictSame(await listed(), ['1.44'], 'a new engine that rejects the old version');
});

t.test('the first list removes the files of tasks without a container', async (t) => {
  const [kept, partial, pruned, later] = [newId(), newId(), newId(), newId()];
  const containers = [
    { Id: 'c1', Labels: { [TASK_LABEL]: kept } },
    { Id: 's2', Labels: { [SANDBOX_LABEL]: partial } },
  ];
  const inspected = { Id: 'c1', State: { Status: 'running' }, Config: {} };
  const engine = new FakeEngine(({ path }) => ({
    json: path === '/containers/json' ? containers : inspected,
  }));
  const make = (path: string) => mkdirSync(`${engine.dir}/${path}/0`, { recursive: true });
  const read = (folder: string) => readdirSync(`${engine.dir}/${folder}`).sort();
  const ofUser = '0123456789abcdef';
  for (const id of [kept, partial, pruned]) make(`files/${id}`);
  for (const id of [kept, pruned, newId(), ofUser]) make(`names/shoal-sandbox.${id}`);
  const runtime = await openRuntime(t, engine);
  await t.rejects(runtime.list());
  t.equal(read('files').length, 3, 'an engine that is away may have them all');

  await engine.start();
  await runtime.list();
  t.strictSame(read('files'), [kept, partial].sort());
  t.strictSame(read('names'), [kept, ofUser].map((id) => `shoal-sandbox.${id}`).sort());
  make(`files/${later}`);
  await runtime.list();
  t.ok(read('files').includes(later), 'a task that is being prepared keeps its files');
});

/** Returns a function that lists the error of a task. `states` has its container and its sandbox, and may change. */
async function openEnded(t: Test, states: Record<string, object | undefined>) {
  const engine = new FakeEngine(({ path }) => {
    if (path === '/containers/json')
      return { json: [{ Id: 'c1', Labels: { [TASK_LABEL]: 't1' } }] };
    const State = states[path === '/containers/c1/json' ? 'task' : 'sandbox'];
    return State && { json: { Id: 'c1', State, Config: {} } };
  });
  await engine.start();
  const runtime = await openRuntime(t, engine);
  return async () => (await runtime.list())[0]?.error;
}

const RESTARTED = 'the container ended in a restart of its engine';
const RUNNING = { Status: 'running' };
const endAt = (second: number) => ({ Status: 'exited', FinishedAt: `2026-01-01T00:00:${second}Z` });

t.test('a new agent reads from the sandbox why a task has ended', async (t) => {
  for (const [name, sandbox, expected] of [
    ['the engine has stopped both', endAt(40), RESTARTED],
    ['the task was slow to stop', endAt(10), RESTARTED],
    ['it ended by itself', RUNNING, undefined],
    ['it ended long before the engine', endAt(59), undefined],
    ['the sandbox has no time', { ...endAt(40), FinishedAt: '0001-01-01T00:00:00Z' }, undefined],
    ['it has no sandbox', undefined, 'the container exited with 0 while its agent was away'],
  ] as const) {
    const listError = await openEnded(t, { task: endAt(30), sandbox });
    t.equal(await listError(), expected, name);
  }
});

t.test('each list has the cause of an exit as the first one found it', async (t) => {
  for (const [sandbox, later, expected] of [
    [endAt(40), RUNNING, RESTARTED],
    [RUNNING, endAt(31), undefined],
  ] as const) {
    const states: Record<string, object> = { task: RUNNING, sandbox: RUNNING };
    const listError = await openEnded(t, states);
    await listError();
    Object.assign(states, { task: endAt(30), sandbox });
    t.equal(await listError(), expected);
    states['sandbox'] = later;
    t.equal(await listError(), expected);
  }
});
