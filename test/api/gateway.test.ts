import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type IncomingMessage, request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { peerUpstream } from '../../src/agent/peers/peer-upstream.ts';
import {
  ApiError,
  ApiServer,
  type ContainerBackend,
  type ContainerNetworks,
  type Upstream,
} from '../../src/api/index.ts';
import { linesOf } from '../../src/api/io/upstream.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { taskObject } from '../support/tasks.ts';
import { until } from '../support/until.ts';
import { FakeBackend } from './fake-backend.ts';
import { call, temporaryFolder } from './harness.ts';

const SANDBOX = { 'com.docker.shoal.sandbox': 't1' };
const TASK = taskObject({
  status: { state: 'running', atMs: 0, message: 'started', container: { id: 'full-id', pid: 1 } },
});

/** A fake engine that records requests. */
class FakeEngine {
  readonly asked: { readonly method: string; readonly url: string; readonly body: string }[] = [];
  readonly aborted: string[] = [];
  readonly #lasting: Socket[] = [];
  readonly #server = createServer();
  readonly socketPath: string;

  constructor(t: Test, name: string) {
    this.socketPath = join(temporaryFolder(t), name);
    t.teardown(() => this.close());
    this.#server.on('request', (request, response) => {
      const chunks: Buffer[] = [];
      request.on('data', (chunk: Buffer) => chunks.push(chunk));
      request.on('end', () => {
        const url = request.url ?? '';
        this.asked.push({
          method: request.method ?? '',
          url,
          body: Buffer.concat(chunks).toString(),
        });
        response.on('close', () => {
          if (!response.writableFinished) this.aborted.push(url);
        });
        if (url.includes('/wait')) {
          response.writeHead(200);
          response.flushHeaders();
          return;
        }
        if (url.startsWith('/v1.25/events')) {
          response.writeHead(400).end('{"message":"client version 1.25 is too old"}');
          return;
        }
        if (url.includes('/events?since=100')) {
          response.write('{"time":102,"timeNano":102e9}\n{"time":104,"timeNano":104e9}\n');
          if (url.includes('until')) response.end();
          return;
        }
        const path = url.replace(/^\/(docker\/)?v[\d.]+/, '').replace(/\?.*$/, '');
        const { status = 200, json } = ANSWERS[`${request.method} ${path}`] ?? {
          status: 404,
          json: { message: `no ${path}` },
        };
        response.writeHead(status, { 'content-type': 'application/json', 'x-engine': 'yes' });
        response.end(JSON.stringify(json));
      });
    });
    this.#server.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
      this.asked.push({
        method: request.method ?? '',
        url: request.url ?? '',
        body: head.toString(),
      });
      socket.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n');
      const chunks: Buffer[] = [head];
      // Node 26 gives the body here.
      request.on('data', (chunk: Buffer) => chunks.unshift(chunk));
      socket.on('data', (chunk: Buffer) => chunks.push(chunk));
      // Keeps sending after the client has half-closed.
      if (request.url?.includes('/lasting/') === true) {
        this.#lasting.push(socket);
        return;
      }
      socket.on('end', () => socket.end(`heard ${Buffer.concat(chunks)}`));
    });
  }

  async listen(): Promise<this> {
    this.#server.listen(this.socketPath);
    await once(this.#server, 'listening');
    return this;
  }

  close(): void {
    for (const socket of this.#lasting) socket.destroy();
    this.#server.closeAllConnections();
    this.#server.close();
  }

  upstream(more: Partial<Upstream> = {}): Upstream {
    return {
      name: 'the container engine',
      prefix: '',
      headers: {},
      apiVersion: '1.41',
      connect: async (signal) => {
        const socket = connect({ path: this.socketPath, allowHalfOpen: true, signal });
        await once(socket, 'connect');
        return socket;
      },
      ...more,
    };
  }
}

const ANSWERS: Record<string, { readonly status?: number; readonly json: unknown } | undefined> = {
  'GET /containers/json': {
    json: [
      { Id: 'c1', Labels: {} },
      { Id: 'sb', Labels: SANDBOX, State: 'running' },
    ],
  },
  'GET /containers/c1/json': { json: { Id: 'c1' } },
  'GET /containers/full-id/json': { json: { Id: 'full-id' } },
  'POST /containers/full-id/exec': { status: 201, json: { Id: 'e1' } },
  'POST /containers/full-id/unpause': { status: 204, json: undefined },
  'GET /containers/full-id/logs': { json: undefined },
  'POST /exec/e1/start': { json: undefined },
  'GET /exec/e1/json': { json: { ExitCode: 3 } },
  'POST /containers/create': { status: 201, json: { Id: 'new' } },
  'GET /networks': { json: [{ Name: 'bridge', Id: 'b1', Driver: 'bridge' }] },
  'GET /networks/bridge': { json: { Name: 'bridge' } },
  'POST /networks/create': { status: 201, json: { Id: 'n1' } },
  'POST /networks/taken/connect': {
    status: 500,
    json: { message: 'error renaming interface "veth1" to "eth0": file exists' },
  },
  'POST /networks/prune': { json: { NetworksDeleted: ['old'] } },
  'GET /version': {
    json: {
      Version: '20.10',
      ApiVersion: '1.41',
      MinAPIVersion: '1.12',
      Components: [{ Name: 'Engine' }],
    },
  },
  'GET /info': {
    json: {
      Name: 'engine',
      Containers: 5,
      ContainersRunning: 3,
      ContainersStopped: 2,
      Swarm: { LocalNodeState: 'inactive' },
      Plugins: { Network: ['bridge'] },
      Warnings: null,
    },
  },
  'GET /events': { json: { Type: 'container', Action: 'start' } },
  'POST /containers/one/start': { status: 204, json: undefined },
  'GET /new/thing': { json: { is: 'passed' } },
};

async function open(t: Test, networks?: ContainerNetworks, state = { isUnreachable: false }) {
  const engine = await new FakeEngine(t, 'engine').listen();
  const node = await new FakeEngine(t, 'node').listen();
  const containers: ContainerBackend = {
    engine: () => engine.upstream(state),
    ...(networks && { networks }),
    findRemote: (ref) => {
      const remote = { nodeId: 'n2', containerId: 'full-id' };
      if (ref.startsWith('task0')) return { ...remote, task: TASK };
      return ref === 'web.1.abc' ? remote : undefined;
    },
    node: (nodeId) => ({
      ...peerUpstream(nodeId, '/docker', node.upstream().connect),
      tooOldText: 'upgrade n2',
    }),
  };
  const backend = FakeBackend.manager();
  const socketPath = join(temporaryFolder(t), 'api.sock');
  const api = await ApiServer.listen(
    { socketPath, closeGraceMs: 50 },
    { backend, log: silentLogger, containers },
  );
  t.teardown(() => api.close());
  const ask = (method: string, path: string, body?: unknown, headers?: Record<string, string>) =>
    call(socketPath, method, path, body, headers);
  return { api, backend, engine, node, socketPath, ask };
}

t.test('forwards other requests to the engine unchanged', async (t) => {
  const { engine, ask } = await open(t);
  const created = await ask('POST', '/v1.41/containers/create?name=x', { Image: 'i' });
  t.match(created, {
    status: 201,
    body: { Id: 'new' },
    headers: { 'x-engine': 'yes', 'api-version': '1.41' },
  });
  t.strictSame(engine.asked.at(-1), {
    method: 'POST',
    url: '/v1.41/containers/create?name=x',
    body: '{"Image":"i"}',
  });
  t.match(await ask('GET', '/v1.41/new/thing'), { status: 200, body: { is: 'passed' } });
  t.match(await ask('GET', '/v1.41/containers/none/json'), {
    status: 404,
    body: { message: 'no /containers/none/json' },
  });
  await ask('GET', '/v1.45/images/json');
  t.equal(
    engine.asked.at(-1)?.url,
    '/v1.41/images/json',
    'with the newest version that the engine supports',
  );
  t.match(await ask('GET', '/v1.41/services/none'), {
    status: 404,
    headers: { 'x-engine': undefined },
  });
  t.equal(
    engine.asked.some(({ url }) => url.includes('services')),
    false,
    'not forwarded to the engine',
  );
});

t.test('refuses cluster volumes, and forwards ordinary ones', async (t) => {
  const { engine, ask } = await open(t);
  const refused = { status: 501, body: { message: /^cluster volumes \(CSI\) are not supported/ } };
  for (const key of ['ClusterVolumeSpec', 'clustervolumespec'])
    t.match(await ask('POST', '/v1.41/volumes/create', { Name: 'v', [key]: {} }), refused);
  t.match(await ask('PUT', '/volumes/v?version=1', { Spec: {} }), refused);
  t.strictSame(engine.asked, []);
  const plain = { Name: 'v', DriverOpts: { name: 'x' }, ClusterVolumeSpec: null };
  await ask('POST', '/v1.41/volumes/create', plain);
  t.strictSame(engine.asked, [
    { method: 'POST', url: '/v1.41/volumes/create', body: JSON.stringify(plain) },
  ]);
});

t.test('hides sandboxes and merges networks and info', async (t) => {
  const { ask, engine } = await open(t);
  t.strictSame((await ask('GET', '/v1.41/containers/json?all=1')).body, [{ Id: 'c1', Labels: {} }]);
  t.equal(engine.asked.at(-1)?.url, '/v1.41/containers/json?all=1');
  t.match((await ask('GET', '/v1.41/networks/bridge')).body, { Name: 'bridge' });
  t.match(await ask('POST', '/v1.41/networks/create', { Name: 'b2', Driver: 'bridge' }), {
    body: { Id: 'n1' },
  });
  t.match(JSON.parse(engine.asked.at(-1)?.body ?? ''), { Name: 'b2', Driver: 'bridge' });
  const before = engine.asked.length;
  t.match(await ask('POST', '/v1.41/networks/create', { Name: 'o2', Driver: 'overlay' }), {
    status: 201,
  });
  t.equal(engine.asked.length, before, "an overlay is the swarm's");
  const names = ((await ask('GET', '/v1.41/networks')).body as { Name: string }[]).map(
    ({ Name }) => Name,
  );
  t.ok(names.includes('bridge') && names.includes('o2'), names.join());
  t.match((await ask('GET', '/version')).body, {
    Version: '20.10',
    ApiVersion: '1.41',
    Components: [{ Name: 'Engine' }, { Name: 'Shoal' }],
  });
  t.match((await ask('GET', '/info')).body, {
    // One of the five is a running sandbox.
    Containers: 4,
    ContainersRunning: 2,
    ContainersStopped: 2,
    Swarm: { LocalNodeState: /^active$/ },
    Plugins: { Network: ['bridge', 'overlay'] },
  });
});

/** Like the CLI, half-closes at once and reads to the end. */
async function hijack(socketPath: string, path: string, input: string): Promise<string> {
  const socket = connect({ path: socketPath, allowHalfOpen: true });
  socket.end(
    `POST ${path} HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 2\r\n\r\n{}${input}`,
  );
  let text = '';
  for await (const chunk of socket) text += chunk;
  return text;
}

t.test('upgraded connections close each direction separately', async (t) => {
  const { engine, socketPath } = await open(t);
  const text = await hijack(socketPath, '/v1.41/containers/c1/attach?stream=1', 'input');
  t.match(text, /^HTTP\/1\.1 101 UPGRADED\r\n/);
  t.match(text, /heard \{\}input$/);
  t.equal(engine.asked.at(-1)?.url, '/v1.41/containers/c1/attach?stream=1');
});

/** A client attached to a container that never exits. */
async function attachForEver(t: Test, socketPath: string) {
  const socket = connect({ path: socketPath, allowHalfOpen: true });
  socket.end(
    'POST /v1.41/containers/lasting/attach HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n',
  );
  const [head] = await once(socket, 'data');
  t.match(String(head), /^HTTP\/1\.1 101 UPGRADED/);
  return socket;
}

t.test('closes although an upgraded connection stays open', async (t) => {
  const { api, socketPath } = await open(t);
  const ended = once(await attachForEver(t, socketPath), 'end');
  await api.close();
  await ended;
});

t.test('forwards requests about a remote container and its execs', async (t) => {
  const { engine, node, socketPath, ask } = await open(t);
  t.match(await ask('GET', '/v1.45/containers/web.1.abc/json'), { body: { Id: 'full-id' } });
  t.equal(node.asked.at(-1)?.url, '/docker/v1.45/containers/full-id/json');
  t.match(await ask('POST', '/v1.45/containers/web.1.abc/exec', { Cmd: ['x'] }), {
    status: 201,
    body: { Id: 'e1' },
  });
  t.equal(node.asked.at(-1)?.body, '{"Cmd":["x"]}');
  t.match(await hijack(socketPath, '/v1.45/exec/e1/start', 'typed'), /heard \{\}typed$/);
  t.equal(node.asked.at(-1)?.url, '/docker/v1.45/exec/e1/start');
  t.match((await ask('GET', '/v1.45/exec/e1/json')).body, { ExitCode: 3 });

  const before = node.asked.length;
  t.match(await ask('POST', '/v1.45/containers/web.1.abc/exec', '{"Cmd":'), {
    status: 400,
    body: { message: /^invalid JSON/ },
  });
  await ask('GET', '/v1.45/containers/web.1.abc/json', undefined, { 'shoal-hop': '1' });
  t.equal(
    node.asked.length,
    before,
    'malformed requests and those of other nodes are not forwarded',
  );
  t.ok(engine.asked.length > 0);
});

t.test('forwards the response head at once and cancels when the client disconnects', async (t) => {
  const { engine, socketPath } = await open(t);
  const asked = request({ socketPath, method: 'POST', path: '/v1.41/containers/c1/wait' });
  asked.on('error', () => undefined);
  asked.end();
  await once(asked, 'response');
  asked.destroy();
  await until(() => engine.aborted.length > 0);
  t.strictSame(engine.aborted, ['/v1.41/containers/c1/wait']);
});

t.test('without the engine, swarm routes work and others return an error', async (t) => {
  const { engine, ask, socketPath } = await open(t);
  engine.close();
  t.match(await ask('GET', '/v1.41/containers/c1/json'), {
    status: 503,
    body: { message: /^the container engine cannot be reached: / },
  });
  t.match(await hijack(socketPath, '/v1.41/containers/c1/attach', ''), /^HTTP\/1\.1 5\d\d /);
  t.match(await ask('GET', '/v1.41/nodes'), { status: 200 });
});

/** Has the overlay `mesh` with the container `c1`; records calls. */
class FakeNetworks implements ContainerNetworks {
  readonly asked: string[] = [];

  overlay(ref: string) {
    return ref === 'mesh' || ref === 'n-mesh' ? { id: 'n-mesh', name: 'mesh' } : undefined;
  }

  plan(...[body, asked]: Parameters<ContainerNetworks['plan']>) {
    const wanted = [...asked].filter(([ref]) => this.overlay(ref) !== undefined);
    if (wanted.length === 0) return undefined;
    return async (send: (body: unknown) => Promise<{ status: number; json: unknown }>) => {
      const answer = await send({ ...(body as object), Parted: true });
      this.asked.push(`made ${(answer.json as { Id: string }).Id} ${JSON.stringify(wanted)}`);
      return answer;
    };
  }

  async find(ref: string) {
    return ['c1', 'one', 'lasting'].includes(ref) ? 'c1' : undefined;
  }

  async start(id: string, start: () => Promise<{ status: number; json: unknown }>) {
    if (this.asked.includes('refuse'))
      throw new ApiError({ code: 'API_NOT_ATTACHED' }, 'Could not attach to network mesh: no');
    this.asked.push(`before ${id}`);
    return start();
  }

  async connect(...asked: Parameters<ContainerNetworks['connect']>) {
    this.asked.push(`connect ${JSON.stringify(asked)}`);
  }

  async disconnect(...asked: Parameters<ContainerNetworks['disconnect']>) {
    this.asked.push(`disconnect ${JSON.stringify(asked)}`);
  }

  async sandboxOf(id: string) {
    return id === 'c1' ? 'sb1' : undefined;
  }

  async addToInspect(inspected: unknown) {
    const { Id } = inspected as { Id: string };
    return Id === 'c1' ? { Id, Shown: true } : undefined;
  }

  async sandboxEndpoint(_id: string, _network: string, endpoint: unknown) {
    return endpoint;
  }

  async settle() {}

  async settleSandbox() {}

  async prepareAttach() {}

  async addToList(list: readonly unknown[]) {
    return list.map((one) => {
      const { Id } = one as { Id: string };
      return Id === 'c1' ? { Id, NetworkSettings: { Networks: { mesh: {} } } } : one;
    });
  }
}

t.test('closes attached connections when a start fails', async (t) => {
  const networks = new FakeNetworks();
  networks.asked.push('refuse');
  const { socketPath, ask } = await open(t, networks);
  const ended = once(await attachForEver(t, socketPath), 'end');
  t.match(await ask('POST', '/v1.41/containers/lasting/start'), { status: 500 });
  await ended;
});

t.test("connects the engine's containers to overlays", async (t) => {
  const networks = new FakeNetworks();
  const { engine, ask } = await open(t, networks);
  const last = () => JSON.parse(engine.asked.at(-1)?.body || '{}');
  const bodyOf = (mode: string) => ({
    Image: 'i',
    HostConfig: { NetworkMode: mode },
    NetworkingConfig: {
      EndpointsConfig: { [mode]: { Aliases: ['a'], IPAMConfig: { IPv4Address: '10.0.0.9' } } },
    },
  });
  t.match(await ask('POST', '/v1.41/containers/create?name=x', bodyOf('mesh')), { status: 201 });
  t.match(
    [engine.asked.at(-1)?.url, last()],
    ['/v1.41/containers/create?name=x', { Parted: true }],
  );
  t.equal(networks.asked.pop(), 'made new [["mesh",{"aliases":["a"],"ip":"10.0.0.9"}]]');
  t.match(await ask('POST', '/v1.41/containers/create', bodyOf('bridge')), { status: 201 });
  t.strictSame(
    [last(), networks.asked],
    [bodyOf('bridge'), []],
    'forwarded unchanged without an overlay',
  );

  t.match(await ask('POST', '/v1.41/containers/one/start'), { status: 204 });
  t.strictSame(
    [networks.asked.pop(), engine.asked.at(-1)?.url],
    ['before c1', '/v1.41/containers/one/start'],
  );
  networks.asked.push('refuse');
  t.match(await ask('POST', '/v1.41/containers/one/start'), {
    status: 500,
    body: { message: 'Could not attach to network mesh: no' },
  });
  networks.asked.length = 0;

  t.strictSame((await ask('GET', '/v1.41/containers/c1/json')).body, { Id: 'c1', Shown: true });
  t.strictSame((await ask('GET', '/v1.41/containers/full-id/json')).body, { Id: 'full-id' });
  t.strictSame((await ask('GET', '/v1.41/containers/json')).body, [
    { Id: 'c1', NetworkSettings: { Networks: { mesh: {} } } },
  ]);
  const filters = encodeURIComponent('{"network":["mesh"],"label":["x"]}');
  t.match((await ask('GET', `/v1.41/containers/json?all=1&filters=${filters}`)).body, [
    { Id: 'c1' },
  ]);
  const asked = new URL(engine.asked.at(-1)?.url ?? '', 'http://e').searchParams;
  t.strictSame([asked.get('all'), asked.get('filters')], ['1', '{"label":["x"]}']);

  const change = { Container: 'c1', EndpointConfig: { Aliases: ['oo'] } };
  t.match(await ask('POST', '/v1.41/networks/mesh/connect', change), { status: 200 });
  t.match(await ask('POST', '/v1.41/networks/n-mesh/disconnect', { Container: 'c1' }), {
    status: 200,
  });
  t.strictSame(networks.asked, [
    'connect ["c1","n-mesh",{"aliases":["oo"]}]',
    'disconnect ["c1","n-mesh"]',
  ]);
  await ask('POST', '/v1.41/networks/bridge/connect', change);
  t.strictSame(
    engine.asked.slice(-2).map(({ url, body }) => [url, JSON.parse(body).Container]),
    [
      ['/v1.41/networks/none/disconnect', 'sb1'],
      ['/v1.41/networks/bridge/connect', 'sb1'],
    ],
    "of the engine's own: to whoever holds the namespace",
  );
  await ask('POST', '/v1.41/networks/bridge/connect', { Container: 'other' });
  t.match(last(), { Container: 'other' });
});

t.test("includes the engine's events up to now", async (t) => {
  const { ask } = await open(t);
  for (const until of [String(Date.now() / 1000), '1ms'])
    t.equal(
      (await ask('GET', `/v1.41/events?since=1&until=${until}`)).text,
      '{"Type":"container","Action":"start"}\n',
    );
});

t.test("replays the swarm's and the engine's events in time order", async (t) => {
  for (const query of ['since=100&until=200', 'since=100']) {
    const { backend, socketPath } = await open(t);
    for (const seconds of [99, 101, 103, 105])
      backend.emit({
        kind: 'service',
        action: 'update',
        id: 's',
        attributes: {},
        atMs: seconds * 1000,
      });
    const [response] = await once(
      request({ socketPath, path: `/events?${query}` }).end(),
      'response',
    );
    const times: number[] = [];
    for await (const line of linesOf(response)) if (times.push(JSON.parse(line).time) === 5) break;
    t.strictSame(times, [101, 102, 103, 104, 105], query);
  }
});

t.test("follows the engine's events after it restarts", async (t) => {
  const { engine, socketPath } = await open(t);
  const startedS = Date.now() / 1000;
  const client = request({ socketPath, path: '/v1.41/events?filters=%7B%7D' }).end();
  t.teardown(() => client.destroy());
  const [response] = await once(client, 'response');
  let lines = 0;
  // The fake engine ends its answer after one event.
  for await (const chunk of response) {
    lines += String(chunk).split('\n').length - 1;
    if (lines === 2) break;
  }
  const [first, second] = engine.asked.map(({ url }) => new URL(url, 'http://e').searchParams);
  t.equal(first?.get('since'), null);
  t.ok(Number(second?.get('since')) >= startedS);
  t.equal(second?.get('filters'), '{}');
});

t.test("answers with the swarm's part while the engine is away", async (t) => {
  // An engine that has just stopped, and one that is known not to respond.
  for (const isUnreachable of [false, true]) {
    const { engine, ask } = await open(t, undefined, { isUnreachable });
    if (!isUnreachable) engine.close();
    t.match((await ask('GET', '/info')).body, {
      Swarm: { LocalNodeState: /^active$/ },
      Warnings: [/the container engine does not respond/],
    });
    t.match(await ask('POST', '/networks/create', { Name: 'o', Driver: 'overlay' }), {
      status: 201,
    });
    for (const path of [
      '/version',
      ...[
        { scope: ['swarm'] },
        { driver: ['overlay'] },
        { label: ['com.docker.stack.namespace=a'] },
      ].map((filters) => `/networks?filters=${encodeURIComponent(JSON.stringify(filters))}`),
      '/networks/o',
      '/events?until=1',
      '/containers/web.1.abc/json',
    ])
      t.equal((await ask('GET', `/v1.41${path}`)).status, 200, path);
    t.match(await ask('GET', '/networks'), {
      status: 503,
      body: { message: /the container engine/ },
    });
    t.equal((await ask('POST', '/networks/prune')).status, 503);
    t.equal((await ask('GET', '/networks/o')).status, 200, 'nothing is pruned');
    t.equal((await ask('GET', '/networks/unknown')).status, 503, 'the engine may have it');
    t.equal((await ask('GET', '/networks/unknown?scope=swarm')).status, 404);
    t.strictSame(engine.asked, []);
  }
});

t.test('sends all events of an engine that starts after the request', async (t) => {
  const state = { isUnreachable: true };
  const { engine, socketPath } = await open(t, undefined, state);
  const client = request({ socketPath, path: '/v1.41/events' }).end();
  t.teardown(() => client.destroy());
  const [response] = await once(client, 'response');
  const startedS = Date.now() / 1000;
  state.isUnreachable = false;
  t.match(String(await once(response, 'data')), '"Type":"container"');
  const since = Number(new URL(engine.asked[0]?.url ?? '', 'http://e').searchParams.get('since'));
  t.ok(since > 0 && since <= startedS);
});

t.test('follows an upgraded engine that has refused the previous API version', async (t) => {
  const state = { isUnreachable: false, apiVersion: '1.25' };
  const { engine, ask, socketPath } = await open(t, undefined, state);
  const soon = Date.now() / 1000 + 1;
  t.match(await ask('GET', `/v1.51/events?until=${soon}`), { status: 200, text: /^$/ });
  t.equal(engine.asked.length, 1, 'a refused request is not repeated');
  engine.asked.length = 0;
  const client = request({ socketPath, path: '/v1.51/events' }).end();
  t.teardown(() => client.destroy());
  const [response] = await once(client, 'response');
  await until(() => engine.asked.length > 0);
  state.apiVersion = '1.51';
  t.match(String(await once(response, 'data')), '"Type":"container"');
  t.match(engine.asked[1]?.url, /^\/v1\.51\/events\?since=/);
});

t.test("a network of the engine cannot take an overlay's name", async (t) => {
  const { ask } = await open(t, new FakeNetworks());
  for (const body of [{ Name: 'mesh' }, { name: 'mesh', driver: 'macvlan' }])
    t.match(await ask('POST', '/networks/create', body), {
      status: 409,
      body: { message: 'network with name mesh already exists' },
    });
  t.equal(
    (await ask('POST', '/networks/create', { Name: 'n-mesh' })).status,
    201,
    'an id is no name',
  );
});

t.test('offers the API versions that both the agent and the engine serve', async (t) => {
  for (const [apiVersion, offered] of [
    ['1.41', '1.41'],
    ['1.47', '1.47'],
    ['1.52', '1.52'],
    ['1.58', '1.57'],
  ]) {
    const state = { isUnreachable: false, apiVersion };
    const { ask } = await open(t, undefined, state);
    t.equal((await ask('HEAD', '/_ping')).headers['api-version'], offered);
    const range = { ApiVersion: offered, MinAPIVersion: '1.24' };
    t.match((await ask('GET', '/version')).body, {
      ...range,
      Components: [
        { Name: 'Engine', Details: range },
        { Name: 'Shoal', Details: range },
      ],
    });
    t.equal((await ask('GET', '/v1.57/services')).status, 200);
    t.match(await ask('GET', '/v1.58/services'), {
      status: 400,
      body: { message: /too new. Maximum supported API version is 1.57/ },
    });
  }
});

t.test('omits the fields of info that an API version has removed', async (t) => {
  const { ask } = await open(t);
  for (const [prefix, hasExpected, hasNetfilter] of [
    ['', true, true],
    ['/v1.48', true, true],
    ['/v1.49', false, true],
    ['/v1.50', false, false],
  ] as const) {
    const { text } = await ask('GET', `${prefix}/info`);
    t.equal(text.includes('"Expected"'), hasExpected, prefix);
    t.equal(text.includes('"AllowNondistributable'), hasExpected, prefix);
    t.equal(text.includes('"BridgeNf'), hasNetfilter, prefix);
    const info = JSON.parse(text);
    t.match(info, { RuncCommit: { ID: '' } });
    t.strictSame(info.RegistryConfig.IndexConfigs, {});
  }
});

const IFNAME = { DriverOpts: { 'com.docker.network.endpoint.ifname': 'lan' } };
const SYSCTLS = {
  DriverOpts: { 'com.docker.network.endpoint.sysctls': 'net.ipv4.conf.IFNAME.x=1' },
};
const onNetworks = (EndpointsConfig: object) => ({ NetworkingConfig: { EndpointsConfig } });

t.test('refuses by name the options that an older engine would drop', async (t) => {
  const state = { isUnreachable: false, apiVersion: '' };
  const { engine, ask } = await open(t, new FakeNetworks(), state);
  const tmpfs = { HostConfig: { Mounts: [{ TmpfsOptions: { Options: [['exec']] } }] } };
  const priority = { gwPriority: 1 };
  for (const [name, minor, request, body] of [
    ['TmpfsOptions.Options', 46, 'POST /containers/create', tmpfs],
    ['endpoint.sysctls', 46, 'POST /containers/create', onNetworks({ b: SYSCTLS })],
    ['endpoint.ifname', 48, 'POST /containers/create', onNetworks({ b: IFNAME })],
    ['GwPriority', 48, 'POST /containers/create', onNetworks({ b: priority })],
    [
      'TmpfsOptions.Options',
      46,
      'POST /containers/create',
      { ...tmpfs, ...onNetworks({ mesh: {} }) },
    ],
    ['GwPriority', 48, 'POST /containers/create', onNetworks({ mesh: {}, b: priority })],
    ['GwPriority', 48, 'POST /networks/b/connect', { Container: 'c1', EndpointConfig: priority }],
    ['GwPriority', 48, 'POST /networks/b/connect', { Container: 'c2', EndpointConfig: priority }],
    ['EnableIPv4', 48, 'POST /networks/create', { Name: 'b', EnableIPv4: false }],
    ['platform', 46, 'POST /images/a/b:1/push?platform=p'],
    ['platform', 48, 'POST /images/load?platform=p'],
    ['platform', 48, 'GET /images/get?names=a&platform=p'],
    ['platform', 48, 'GET /images/a/history?platform=p'],
    ['platform', 49, 'GET /images/a/json?platform=p'],
    ['platforms', 50, 'DELETE /images/a?platforms=p'],
    ['reserved-space', 48, 'POST /build/prune?reserved-space=1'],
  ] as const) {
    const [method = '', path = ''] = request.split(' ');
    const send = async (client: number, ofEngine: number) => {
      state.apiVersion = `1.${ofEngine}`;
      engine.asked.length = 0;
      const { text } = await ask(method, `/v1.${client}${path}`, body);
      const lowered = `/v1.${Math.min(client, ofEngine)}${path}`;
      return engine.asked.some(({ url }) => url === lowered) ? 'passed' : text;
    };
    t.match(await send(51, minor - 1), `${name} needs API 1.${minor}, and this node's engine`);
    t.equal(await send(51, minor), 'passed', `${request}: an engine that has ${name}`);
    t.equal(await send(minor - 1, 41), 'passed', `${request}: a client that lacks ${name}`);
  }
  const defaults = onNetworks({ b: { GwPriority: 0, DriverOpts: null }, mesh: priority });
  t.equal((await ask('POST', '/v1.51/containers/create', defaults)).status, 201);
});

t.test('refuses by name the endpoint options that overlays do not apply', async (t) => {
  const state = { isUnreachable: false, apiVersion: '1.51' };
  const { ask } = await open(t, new FakeNetworks(), state);
  for (const [endpoint, message] of [
    [IFNAME, /^network mesh: overlays do not support \S+ifname: .*interface_name/],
    [SYSCTLS, /^network mesh: overlays do not support \S+sysctls/],
  ] as const)
    for (const [path, body, status] of [
      ['/containers/create', onNetworks({ mesh: endpoint }), 201],
      ['/networks/mesh/connect', { Container: 'c1', EndpointConfig: endpoint }, 200],
    ] as const) {
      t.match(await ask('POST', `/v1.51${path}`, body), { status: 501, body: { message } });
      for (const older of ['', '/v1.45'])
        t.equal((await ask('POST', older + path, body)).status, status);
    }
  for (const [version, link, status] of [
    ['1.48', 'eth0', 501],
    ['1.47', 'eth0', 201],
    ['1.48', 'default', 201],
  ] as const) {
    const HostConfig = { NetworkMode: 'mesh', Sysctls: { [`net.ipv4.conf.${link}.x`]: '1' } };
    t.equal((await ask('POST', `/v${version}/containers/create`, { HostConfig })).status, status);
  }
});

t.test('tries other interface names only if the user has chosen none', async (t) => {
  const state = { isUnreachable: false, apiVersion: '1.51' };
  const { engine, ask } = await open(t, new FakeNetworks(), state);
  const path = '/v1.51/networks/taken/connect';
  const listTriedNames = async (EndpointConfig: object) => {
    engine.asked.length = 0;
    t.match(await ask('POST', path, { Container: 'c1', EndpointConfig }), {
      status: 500,
      body: { message: /file exists/ },
    });
    return engine.asked
      .filter(({ url }) => url === path)
      .map(({ body }) => /ifname":"(\w+)/.exec(body)?.[1]);
  };
  t.strictSame(await listTriedNames(IFNAME), ['lan']);
  t.strictSame((await listTriedNames(SYSCTLS)).slice(0, 3), [undefined, 'eth1', 'eth2']);
});

t.test('refuses image mounts of services from API 1.48, and names ignored options', async (t) => {
  const { ask } = await open(t);
  const create = (version: string, ContainerSpec: object, Networks?: object[]) =>
    ask('POST', `/v${version}/services/create`, {
      TaskTemplate: { ContainerSpec: { Image: 'i', ...ContainerSpec }, Networks },
    });
  const image = { Mounts: [{ Type: 'image', Source: 'i', Target: '/i' }] };
  t.match(await create('1.48', image), {
    status: 400,
    body: { message: /^the mount at \/i: services do not support the mount type image/ },
  });
  for (const version of ['1.41', '1.47']) t.equal((await create(version, image)).status, 201);
  await ask('POST', '/networks/create', { Name: 'o2', Driver: 'overlay' });
  t.match(await create('1.51', {}, [{ Target: 'o2', ...IFNAME }]), {
    status: 201,
    body: { Warnings: [/endpoint.ifname has no effect on overlays/] },
  });
});

t.test('asks another node in the API version that every release accepts', async (t) => {
  const { ask, node } = await open(t);
  t.match(await ask('GET', '/v1.51/containers/web.1.abc/json'), { body: { Id: 'full-id' } });
  t.equal(node.asked.at(-1)?.url, '/docker/v1.45/containers/full-id/json');
});

t.test('names the node whose agent does not take a command from other nodes', async (t) => {
  const { ask, node } = await open(t);
  for (const [method, rest] of [
    ['POST', '/restart?t=1'],
    ['POST', '/pause'],
    ['DELETE', '?force=1'],
  ] as const) {
    const answer = await ask(method, `/v1.41/containers/web.1.abc${rest}`);
    t.match(answer, { status: 501, body: { message: 'upgrade n2' } });
    t.match(node.asked.at(-1), { method, url: `/docker/v1.41/containers/full-id${rest}` });
  }
});

t.test("keeps a service's fields if only the engine limits the client's version", async (t) => {
  const { ask } = await open(t);
  for (const [version, isKept] of [
    ['1.41', true],
    ['1.40', false],
  ] as const) {
    const ContainerSpec = { Image: 'i', Privileges: { NoNewPrivileges: true } };
    const Name = `s${version.slice(2)}`;
    await ask('POST', `/v${version}/services/create`, { Name, TaskTemplate: { ContainerSpec } });
    t.match((await ask('GET', `/services/${Name}`)).text, `"NoNewPrivileges":${isKept}`);
  }
});

t.test('routes paths of half a megabyte in linear time', async (t) => {
  const { ask } = await open(t);
  const starts = [
    '/v',
    '/v1.41/containers/',
    '/exec/',
    '/networks/',
    '/images/',
    '/shoal/v1/nodes/',
  ];
  const before = process.cpuUsage();
  for (const start of starts)
    for (const unit of ['1.', 'a', 'a/', '?', '/shoal/v1/nodes/a'])
      t.ok((await ask('POST', `${start}${unit.repeat(500_000 / unit.length)}!`, {})).status >= 400);
  // One quadratic pattern would take minutes.
  t.ok(process.cpuUsage(before).user < 20e6);
  t.match(await ask('GET', '/_ping'), { status: 200 });
});

t.test(
  "the id of another node's task inspects as the task, and still reaches its container",
  { skip: skipUnless('docker') },
  async (t) => {
    const { node, socketPath } = await open(t);
    const env = { PATH: process.env['PATH'], HOME: temporaryFolder(t) };
    const docker = async (...argv: string[]) =>
      (await promisify(execFile)('docker', ['-H', `unix://${socketPath}`, ...argv], { env }))
        .stdout;
    const id = TASK.id.slice(0, 12);
    t.equal(
      await docker('inspect', '-f', '{{.Status.ContainerStatus.ContainerID}}', id),
      'full-id\n',
    );
    t.match(JSON.parse(await docker('inspect', TASK.id)), [{ ID: TASK.id, Slot: 1 }]);
    t.strictSame(node.asked, [], 'its node may be away');
    await docker('logs', id);
    await docker('unpause', id);
    await docker('exec', '-d', id, 'true');
    t.match(
      node.asked.map(({ url }) => url),
      ['full-id/logs', 'full-id/unpause', 'full-id/exec', 'e1/start'],
    );
  },
);
