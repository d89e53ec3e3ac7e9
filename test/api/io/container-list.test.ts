import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { ApiServer, type ContainerBackend } from '../../../src/api/index.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { FakeBackend } from '../fake-backend.ts';
import { call, temporaryFolder } from '../harness.ts';

const SANDBOX = { 'com.docker.shoal.sandbox': 't1' };

/** Containers of the engine, newest first: one sandbox, `c3` (exited) and `c1`. */
const IN_ENGINE = [
  { Id: 'sb', Created: 40, Labels: SANDBOX },
  { Id: 'c3', Created: 30, Labels: {} },
  { Id: 'c1', Created: 10, Labels: {} },
];

const task = (name: string, createdS: number, over: object = {}) => ({
  id: name.repeat(32),
  taskId: name,
  name: `web.${createdS}`,
  image: 'host',
  command: ['sleep'],
  env: [],
  tty: false,
  labels: {},
  state: 'running' as const,
  pid: 7,
  health: 'healthy' as const,
  createdAtMs: createdS * 1000,
  ...over,
});
const PORTS = [{ protocol: 'tcp' as const, targetPort: 80, publishedPort: 8080 }];
const TASKS = [
  task('a2', 20, { ports: PORTS }),
  task('a0', 5, { state: 'exited', exitCode: 3, health: 'none' }),
];

async function open(t: Test, tasks = TASKS) {
  const folder = temporaryFolder(t);
  const asked: URL[] = [];
  const engine = createServer(({ url = '' }, response) => {
    asked.push(new URL(url, 'http://engine'));
    const [, id] = /containers\/(\w+)\/json/.exec(url) ?? [];
    const found = IN_ENGINE.find(({ Id }) => Id === id);
    response.setHeader('Content-Type', 'application/json');
    if (id === undefined) response.end(JSON.stringify(IN_ENGINE));
    else if (found === undefined) response.writeHead(404).end('{}');
    else response.end(JSON.stringify({ Created: new Date(found.Created * 1000).toISOString() }));
  });
  const path = join(folder, 'engine');
  engine.listen(path);
  await once(engine, 'listening');
  t.teardown(() => engine.close());
  const upstream = {
    name: 'engine',
    prefix: '',
    headers: {},
    apiVersion: '1.45',
    connect: async () => connect({ path }),
  };
  const containers = {
    engine: () => upstream,
    host: { list: async () => tasks },
    findRemote: () => undefined,
    node: () => upstream,
  } as unknown as ContainerBackend;
  const socketPath = join(folder, 'api');
  const backend = FakeBackend.manager();
  const api = await ApiServer.listen({ socketPath }, { backend, log: silentLogger, containers });
  t.teardown(() => api.close());
  const list = async (query: string, filters?: object) => {
    const filtered = filters && `&filters=${encodeURIComponent(JSON.stringify(filters))}`;
    const answer = await call(socketPath, 'GET', `/containers/json?${query}${filtered ?? ''}`);
    if (!Array.isArray(answer.body)) return answer.status;
    return answer.body.map(({ Id: id }: { Id: string }) => id.slice(0, 2));
  };
  return { list, asked };
}

t.test('lists containers and tasks, newest first', async (t) => {
  const { list } = await open(t);
  t.same(await list(''), ['c3', 'a2', 'c1']);
  t.same(await list('all=1'), ['c3', 'a2', 'c1', 'a0']);
});

t.test('applies a limit to the whole list, with tasks in all states', async (t) => {
  const { list, asked } = await open(t);
  t.same(await list('limit=1'), ['c3'], 'docker ps -l: neither a sandbox nor an older task');
  t.same([...(asked.at(-1)?.searchParams ?? [])], [['all', '1']]);
  t.same(await list('limit=2'), ['c3', 'a2']);
  t.same(await list('limit=9'), ['c3', 'a2', 'c1', 'a0']);
  t.same(await list('limit=0'), ['c3', 'a2', 'c1']);
});

t.test('applies each filter to tasks', async (t) => {
  const { list } = await open(t);
  const tasks = async (filters: object) => {
    const listed = await list('all=1', filters);
    return Array.isArray(listed) ? listed.filter((id) => id.startsWith('a')) : listed;
  };
  t.same(await tasks({ exited: ['3'] }), ['a0']);
  t.same(await tasks({ exited: ['0'] }), []);
  t.same(await tasks({ health: ['healthy'] }), ['a2']);
  t.same(await tasks({ name: ['^/?web.2'] }), ['a2']);
  t.same(await tasks({ name: ['^eb'] }), []);
  t.same(await tasks({ 'is-task': ['false'] }), []);
  t.same(await tasks({ 'is-task': ['1'] }), ['a2', 'a0']);
  for (const publish of ['8080', '8000-8090/tcp'])
    t.same(await tasks({ publish: [publish] }), ['a2'], publish);
  for (const publish of ['80', '8080/udp', 'x'])
    t.same(await tasks({ publish: [publish] }), [], publish);
  t.same(await tasks({ expose: ['80/tcp'] }), ['a2']);
  for (const key of ['volume', 'network']) t.same(await tasks({ [key]: ['80'] }), [], key);
  t.same(await tasks({ nonsense: ['1'] }), 400);
});

t.test('orders containers and tasks by `before` and `since`', async (t) => {
  const { list, asked } = await open(t);
  const id = TASKS[0]?.id;
  t.same(await list('all=1', { before: [id] }), ['c1', 'a0']);
  t.equal(asked.at(-1)?.searchParams.get('filters'), '{}', 'the engine does not know the task');
  t.same(await list('all=1', { since: [id] }), ['c3']);
  // The fake engine ignores filters.
  t.same(await list('all=1', { since: ['c1'] }), ['c3', 'a2', 'c1']);
  t.equal(asked.at(-1)?.searchParams.get('filters'), '{"since":["c1"]}');
  t.same(await list('all=1', { since: ['c9'] }), 404);
});
