import { once } from 'node:events';
import { createServer, type IncomingMessage, request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../../src/base/logger.ts';
import { Prng } from '../../../../src/base/prng.ts';
import {
  type ClassicBackend,
  type ClassicMember,
  ClassicServer,
} from '../../../../src/features/classic/index.ts';
import type { ClassicStrategy } from '../../../../src/model/classic.ts';
import { temporaryFolder } from '../../../api/harness.ts';
import { fc } from '../../../support/properties.ts';

interface Made {
  readonly Id: string;
  readonly Names: readonly string[];
  readonly body: Readonly<Record<string, unknown>>;
}

/** A minimal container engine. */
class FakeEngine {
  readonly socketPath: string;
  readonly asked: string[] = [];
  readonly containers: Made[] = [];
  hasImage = true;
  canPull = true;
  isSilent = false;
  isUnreachable = false;
  readonly #server = createServer();

  constructor(t: Test, name: string) {
    this.socketPath = join(temporaryFolder(t), `${name}.sock`);
    this.#server.on('request', async (request, response) => {
      let body = '';
      for await (const chunk of request) body += chunk;
      const url = (request.url ?? '').replace(/^\/v[\d.]+/, '');
      this.asked.push(`${request.method} ${url}`);
      if (this.isSilent) return;
      const [status, json] = this.#answer(`${request.method} ${url}`, body);
      response.writeHead(status, { 'content-type': 'application/json' });
      response.end(JSON.stringify(json));
    });
    this.#server.on('upgrade', (request: IncomingMessage, socket: Socket) => {
      this.asked.push(`UPGRADE ${request.url}`);
      socket.end('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nhello');
    });
    this.#server.listen(this.socketPath);
    t.teardown(() => {
      this.#server.closeAllConnections();
      this.#server.close();
    });
  }

  #answer(asked: string, body: string): readonly [number, unknown] {
    const [, path = ''] = /^\w+ ([^?]*)/.exec(asked) ?? [];
    if (this.isUnreachable) return [503, { message: 'the container engine cannot be reached' }];
    if (path === '/info') return [200, { Driver: 'vfs', Labels: ['storage=ssd'] }];
    if (path === '/containers/json')
      return [200, this.containers.map((one) => ({ ...one, Labels: one.body['Labels'] }))];
    if (path.endsWith('/update')) return [200, { Warnings: [] }];
    if (path === '/images/json')
      return [200, this.hasImage ? [{ Id: 'sha256:aa', RepoTags: ['app:1'], Created: 1 }] : []];
    if (path === '/images/create') {
      if (this.canPull) this.hasImage = true;
      return this.canPull ? [200, { status: 'done' }] : [500, { message: 'no such registry' }];
    }
    if (path === '/containers/create') {
      const { Image } = JSON.parse(body) as { Image: string };
      if (!this.hasImage) return [404, { message: `No such image: ${Image}` }];
      const name = new URLSearchParams(asked.split('?')[1]).get('name') ?? '';
      const Id = `${this.containers.length}`.padStart(
        64,
        this.socketPath.includes('1') ? 'a' : 'b',
      );
      this.containers.push({ Id, Names: [`/${name}`], body: JSON.parse(body) });
      return [201, { Id, Warnings: [] }];
    }
    if (path === '/networks') return [200, [{ Name: 'mesh', Scope: 'swarm', Id: 'n1' }]];
    const [, id] = /^\/containers\/(\w+)\/json$/.exec(path) ?? [];
    const found = this.containers.find(({ Id }) => Id === id);
    if (found === undefined) return [404, { message: `no ${path}` }];
    return [
      200,
      { Name: found.Names[0], Config: found.body, HostConfig: found.body['HostConfig'] },
    ];
  }
}

async function cluster(t: Test, strategy: ClassicStrategy = 'spread') {
  const engines = [new FakeEngine(t, 'e1'), new FakeEngine(t, 'e2')] as const;
  const problems = new Map<string, string>();
  const passed: string[] = [];
  const members = (): ClassicMember[] =>
    ['node1', 'node2'].map((name) => ({
      id: name,
      name,
      ip: '10.0.0.1',
      address: '10.0.0.1:2376',
      cpus: 2,
      memoryBytes: 100,
      labels: {},
      isActive: true,
      isRestarting: problems.get(name) === 'restarting',
      ...(problems.has(name) ? { problem: problems.get(name) ?? '' } : {}),
    }));
  const backend: ClassicBackend = {
    self: 'node1',
    members,
    upstream: (id) => ({
      name: id,
      prefix: '',
      headers: { 'shoal-hop': '1' },
      apiVersion: '1.45',
      connect: async (signal) => {
        const path = engines[id === 'node1' ? 0 : 1].socketPath;
        const socket = connect({ path, signal });
        await once(socket, 'connect');
        return socket;
      },
    }),
    isFirst: () => true,
    facts: () => ({
      id: 'i',
      name: 'node1',
      version: 'swarm/1',
      kernelVersion: '',
      architecture: '',
    }),
  };
  const options: Parameters<typeof ClassicServer.open>[2] = {
    backend,
    fallback: {
      onRequest: (request, response, offered) => {
        passed.push(`${request.method} ${request.url}`);
        response.end(JSON.stringify({ offered }));
      },
      onUpgrade: (_request, socket) => socket.end('HTTP/1.1 404 Not Found\r\n\r\n'),
    },
    strategy,
    prng: new Prng(1),
    log: silentLogger,
  };
  const server = await ClassicServer.open({ host: '127.0.0.1', port: 0 }, 'none', options);
  t.teardown(() => server.close());
  const call = (method: string, path: string, body?: unknown) =>
    ask(server.port, method, path, body);
  return { engines, problems, passed, server, call, options };
}

function ask(port: number, method: string, path: string, body?: unknown) {
  return new Promise<{ readonly status: number; readonly json: unknown }>((resolve, reject) => {
    const text = body === undefined ? '' : typeof body === 'string' ? body : JSON.stringify(body);
    const headers = {
      'content-type': 'application/json',
      'content-length': Buffer.byteLength(text),
    };
    const asked = request({ host: '127.0.0.1', port, method, path, headers, agent: false });
    asked.on('error', reject);
    asked.on('upgrade', (_answer, socket) => {
      let text = '';
      socket.on('data', (chunk) => {
        text += chunk;
      });
      socket.on('end', () => resolve({ status: 101, json: text }));
    });
    asked.on('response', (answer) => {
      let text = '';
      answer.on('data', (chunk) => {
        text += chunk;
      });
      answer.on('end', () => {
        const json =
          text.trim() === '' ? undefined : JSON.parse(text.trim().split('\n').at(-1) ?? '');
        resolve({ status: answer.statusCode ?? 0, json });
      });
    });
    asked.end(text);
  });
}

const APP = { Image: 'app:1', HostConfig: { PortBindings: { '80/tcp': [{ HostPort: '80' }] } } };

t.test('concurrent creates spread over nodes and never share a port', async (t) => {
  const { engines, call } = await cluster(t);
  const made = await Promise.all(
    ['a', 'b', 'c'].map((name) => call('POST', `/v1.45/containers/create?name=${name}`, APP)),
  );
  t.strictSame(made.map(({ status }) => status).sort(), [201, 201, 500]);
  t.match(made.find(({ status }) => status === 500)?.json, {
    message: 'unable to find a node with port 80 available',
  });
  t.strictSame(
    engines.map(({ containers }) => containers.length),
    [1, 1],
  );
  const again = await call('POST', '/containers/create?name=a', { Image: 'app:1' });
  t.match(again, { status: 409, json: { message: /^Conflict: The name a is already assigned/ } });
});

t.test('forwards requests to the container’s node, with its full id', async (t) => {
  const { engines, call, server } = await cluster(t);
  await call('POST', '/containers/create?name=web', { Image: 'app:1' });
  const [engine, node] =
    engines[0].containers.length > 0 ? [engines[0], 'node1'] : [engines[1], 'node2'];
  const { Id } = engine.containers[0] ?? { Id: '' };
  await call('POST', `/v1.45/containers/${node}/web/stop?t=1`);
  t.ok(engine.asked.includes(`POST /containers/${Id}/stop?t=1`));
  await call('DELETE', `/v1.45/containers/${Id.slice(0, 70)}?force=1`);
  t.ok(engine.asked.includes(`DELETE /containers/${Id}?force=1`));
  t.match(await call('GET', '/v1.45/containers/web/json'), { json: { Node: { Name: node } } });
  t.match(await call('GET', '/containers/nobody/json'), {
    status: 404,
    json: { message: 'No such container: nobody' },
  });
  const socket = connect(server.port, '127.0.0.1');
  socket.write(
    'POST /v1.45/containers/web/attach?stream=1 HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n',
  );
  let text = '';
  for await (const chunk of socket) text += chunk;
  t.match(text, /101 UPGRADED[\s\S]*hello$/);
  t.ok(engine.asked.includes(`UPGRADE /v1.45/containers/${Id}/attach?stream=1`));
});

t.test('pulls a missing image, or uses a node that has it', async (t) => {
  const { engines, call } = await cluster(t);
  for (const engine of engines) engine.hasImage = false;
  t.match(await call('POST', '/containers/create', { Image: 'app:1' }), { status: 201 });
  t.equal(engines.filter(({ hasImage }) => hasImage).length, 1, 'one node pulled it');
  const [other] = engines.filter(({ hasImage }) => !hasImage);
  if (other === undefined) throw new Error('there is another');
  other.canPull = false;
  t.match(await call('POST', '/containers/create', { Image: 'app:1' }), { status: 201 });
  t.equal(other.containers.length, 0, 'a node that cannot get the image gets no container');
  for (const engine of engines) Object.assign(engine, { hasImage: false, canPull: false });
  t.match(await call('POST', '/containers/create', { Image: 'app:1' }), {
    status: 500,
    json: { message: 'no such registry' },
  });
});

t.test('lists containers of an unreachable node and places none on it', async (t) => {
  const { engines, problems, call } = await cluster(t);
  for (const name of ['a', 'b'])
    await call('POST', `/containers/create?name=${name}`, { Image: 'app:1' });
  await call('GET', '/info');
  const lost = engines[1].containers[0]?.Names[0] ?? '';
  const readStatus = async () => {
    const { json } = await call('GET', '/containers/json?all=1');
    const list = json as { Names: string[]; Status?: string }[];
    return list.find(({ Names }) => Names[0] === `/node2${lost}`)?.Status;
  };
  engines[1].isUnreachable = true;
  t.equal(await readStatus(), 'Host Down', 'only the agent answers');
  problems.set('node2', 'gone');
  t.equal(await readStatus(), 'Host Down');
  t.match(await call('POST', `/containers${lost}/start`), {
    status: 500,
    json: { message: /running on unhealthy node node2$/ },
  });
  t.match((await call('GET', '/info')).json, { Containers: 2, SystemStatus: Array });
  problems.set('node1', 'gone too');
  t.match(await call('POST', '/containers/create', { Image: 'app:1' }), {
    json: { message: 'No healthy node available in the cluster' },
  });
});

t.test('a change that misses a node is no success, and no "not found"', async (t) => {
  const { engines, problems, call } = await cluster(t);
  const missed = { status: 503, json: { message: /engine of node2 does not respond/ } };
  engines[1].isUnreachable = true;
  for (const path of ['/volumes/data', '/images/app:1'])
    t.match(await call('DELETE', path), missed);
  t.match(await call('POST', '/volumes/prune'), missed);
  problems.set('node2', 'gone');
  t.match(await call('DELETE', '/volumes/node2/data'), missed);
  t.match(await call('DELETE', '/volumes/data'), { status: 404 }, 'an Unhealthy node is left out');
});

t.test('docker-compose may reuse the name of a stateless replica on a lost node', async (t) => {
  const replica = { 'com.docker.compose.container-number': '2' };
  for (const [what, Labels, Mounts, problem, status] of [
    ['a replica', replica, [], 'gone', 201],
    ['a read-only mount', replica, [{ Type: 'bind', RW: false }], 'gone', 201],
    ['a volume', replica, [{ Type: 'volume', RW: true }], 'gone', 409],
    ['another container', {}, [], 'gone', 409],
    ['an agent restart', replica, [], 'restarting', 409],
    ['a healthy node', replica, [], undefined, 409],
  ] as const) {
    const { engines, problems, call } = await cluster(t);
    const body = { Image: 'app:1', Labels };
    const container = { Id: 'c'.repeat(64), Names: ['/shop_web_2'], Mounts, body };
    engines[1].containers.push(container);
    await call('GET', '/info');
    if (problem) problems.set('node2', problem);
    t.equal((await call('POST', '/containers/create?name=shop_web_2', body)).status, status, what);
  }
});

t.test('passes other requests to the node’s own API', async (t) => {
  const { passed, call } = await cluster(t);
  await call('GET', '/v1.45/services?x=1');
  t.match(await call('GET', '/_ping'), { json: { offered: '1.45' } });
  await call('GET', '/exec/unknown/json');
  t.strictSame(passed, ['GET /v1.45/services?x=1', 'GET /_ping', 'GET /exec/unknown/json']);
  t.match(await call('POST', '/containers/create', { Image: 'host' }), {
    status: 500,
    json: { message: /^the image host runs commands on the hosts/ },
  });
  const onMesh = { Image: 'app:1', HostConfig: { NetworkMode: 'mesh' } };
  t.match(
    await call('POST', '/containers/create', onMesh),
    { status: 201 },
    "the swarm's networks are on every node",
  );
});

t.test('answers random requests', async (t) => {
  const { call } = await cluster(t);
  const path = fc.oneof(
    fc.constantFrom(
      '/containers/',
      '/containers//json',
      '/images//json',
      '/volumes/%',
      '/networks/%2',
    ),
    fc.webPath().map((text) => `/containers${text}`),
    fc.webPath(),
  );
  const arbitrary = fc.record({
    method: fc.constantFrom('GET', 'POST', 'DELETE', 'PUT'),
    path: path.filter((text) => text.startsWith('/')),
    body: fc.oneof(fc.json(), fc.string()),
  });
  await fc.assert(
    fc.property(arbitrary, async ({ method, path, body }) => {
      const { status } = await call(method, path, method === 'GET' ? undefined : body);
      return status >= 200;
    }),
    { numRuns: 60 },
  );
});

t.test('an endpoint whose port is taken reschedules nothing', async (t) => {
  const { server, options } = await cluster(t);
  let looks = 0;
  const members = () => {
    looks += 1;
    return [];
  };
  const second = { ...options, backend: { ...options.backend, members } };
  await t.rejects(ClassicServer.open({ host: '127.0.0.1', port: server.port }, 'none', second));
  await delay(1_200);
  t.equal(looks, 0);
});

t.test('a container stays on a node whose agent restarts', async (t) => {
  const { engines, problems, call } = await cluster(t);
  const Env = ['reschedule:on-node-failure', 'constraint:node==~node2'];
  await call('POST', '/containers/create?name=web', { Image: 'app:1', Env });
  await call('GET', '/info');
  problems.set('node2', 'restarting');
  // The rescheduler reads all nodes within a second after the creation.
  await delay(1_500);
  t.strictSame(
    engines.map(({ containers }) => containers.length),
    [0, 1],
  );
});

t.test('an updated container is inspected again, and outlives a failure before that', async (t) => {
  const { engines, problems, call } = await cluster(t);
  const Env = ['reschedule:on-node-failure'];
  await call('POST', '/containers/create?name=web', { Image: 'app:1', Env });
  const isOnFirst = engines[0].containers.length > 0;
  const [own, other] = isOnFirst ? engines : [engines[1], engines[0]];
  const inspect = `GET /containers/${own.containers[0]?.Id}/json`;
  // A rename reads all nodes first, to check the name.
  const refresh = () => call('POST', '/containers/web/rename?name=free');
  await refresh();
  await call('POST', '/containers/web/update', {});
  await refresh();
  const updatedAt = own.asked.findLastIndex((one) => one.endsWith('/update'));
  t.ok(own.asked.slice(updatedAt).includes(inspect), 'inspected after the update');

  await call('POST', '/containers/web/update', {});
  problems.set(isOnFirst ? 'node1' : 'node2', 'down');
  for (let i = 0; i < 200 && other.containers.length === 0; i++) await delay(100);
  t.match(other.containers, [{ Names: ['/web'] }], 'rescheduled');
});
