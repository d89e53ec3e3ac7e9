/** An API server with two stacks, an engine and another node, which each role reaches on a socket of its own. */
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import type { Test } from 'tap';
import { AGENT_RULES } from '../../src/api/core/route-table.ts';
import { ApiServer, json, type Route, type Upstream } from '../../src/api/index.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { ROLES, type Role } from '../../src/model/access.ts';
import { IMPORT_PENDING_LABEL } from '../../src/model/import-pin.ts';
import type { StackRow } from '../../src/model/releases.ts';
import { NAMESPACE_LABEL, type ServiceSpec, taskName } from '../../src/model/service-model.ts';
import type { NodeId, ServiceId } from '../../src/model/swarm-model.ts';
import { taskId, taskObject } from '../support/tasks.ts';
import { FakeBackend, serviceObject } from './fake-backend.ts';
import { call, temporaryFolder } from './harness.ts';

/** Every planted value begins with this, and ends with the stack that may read it, if there is one. */
export const MARKER = 'planted';
export const OTHER_NODE = taskId('other') as string as NodeId;

export const containerOf = (stack: string, slot: number) =>
  Buffer.from(`${slot}${stack}`).toString('hex').padEnd(64, '0');

const INSPECTED = {
  Config: { Env: [`A=${MARKER}-container`] },
  HostConfig: {
    LogConfig: { Type: 'splunk', Config: { 'splunk-token': `${MARKER}-log` } },
    Mounts: [{ VolumeOptions: { DriverConfig: { Options: { o: `${MARKER}-mount` } } } }],
  },
};
const VOLUME = { Name: 'data', Options: { o: `password=${MARKER}-volume` } };
const ENGINE_ANSWERS: readonly (readonly [RegExp, unknown])[] = [
  [/^\/containers\/json/, []],
  [/^\/containers\/\w+\/json/, INSPECTED],
  [/^\/images\/.+\/json/, { ...INSPECTED, RootFS: { Layers: [`${MARKER}-layer`] } }],
  [/^\/plugins\//, { Config: { Env: [{ Value: MARKER }] }, Settings: INSPECTED.Config }],
  [/^\/volumes\//, VOLUME],
  [/^\/volumes/, { Volumes: [VOLUME] }],
  [/^\/info/, { HttpProxy: `http://me:${MARKER}-proxy@proxy`, HttpsProxy: 'http://proxy' }],
  [/^\/events/, { Type: 'container', Action: `exec_start: login ${MARKER}-command` }],
];

/** An engine or another agent. Like Docker, it goes on reading requests after it has refused an upgrade. */
async function openUpstream(t: Test, name: string, has: (container: string) => boolean) {
  const asked: string[] = [];
  const state = { upgrades: true };
  let execs = 0;
  const server = createHttpServer(async (request, response) => {
    const path = request.url?.replace(/^\/v[\d.]+/, '') ?? '';
    asked.push(`${request.method} ${path} ${Buffer.concat(await request.toArray())}`.trim());
    const container = /^\/containers\/([^/]+)\//.exec(path)?.[1];
    const answer = path.endsWith('/exec')
      ? { Id: `${name}${++execs}` }
      : (ENGINE_ANSWERS.find(([pattern]) => pattern.test(path))?.[1] ?? {});
    const isMissing = container !== undefined && !has(container);
    // Every path in a container is a folder: the highest bit of Go's `FileMode`.
    if (request.method === 'HEAD')
      response.setHeader('X-Docker-Container-Path-Stat', btoa(JSON.stringify({ mode: 2 ** 31 })));
    response.writeHead(isMissing ? 404 : 200, { 'Content-Type': 'application/json' });
    response.end(JSON.stringify(isMissing ? { message: 'No such container' } : answer));
  });
  server.on('upgrade', (request, socket, head) => {
    asked.push(`UPGRADE ${request.url}`);
    socket.write(
      state.upgrades
        ? 'HTTP/1.1 101 UPGRADED\r\n\r\n'
        : 'HTTP/1.1 409 Conflict\r\nContent-Length: 0\r\n\r\n',
    );
    const chunks: Buffer[] = [head];
    // Node 26 gives the body on the request.
    request.on('data', (chunk: Buffer) => chunks.unshift(chunk));
    socket.on('error', () => {}).on('data', (chunk: Buffer) => chunks.push(chunk));
    socket.on('end', () => socket.end(`heard ${Buffer.concat(chunks)}.`));
  });
  const path = join(temporaryFolder(t), name);
  await once(server.listen(path), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  const upstream: Upstream = {
    name,
    prefix: '',
    headers: {},
    apiVersion: '1.45',
    async connect(signal) {
      const socket = connect({ path, allowHalfOpen: true, signal });
      await once(socket, 'connect');
      return socket;
    },
  };
  return { asked, state, upstream };
}

function specOf(stack: string, age: string): ServiceSpec {
  const value = (place: string) => `${MARKER}-${age}-${place}-${stack}`;
  const driver = { name: 'local', options: { o: value('mount') } };
  const more = {
    mounts: [{ type: 'volume', source: `${stack}_data`, target: '/data', volume: { driver } }],
  } as const;
  return {
    name: `${stack}_web`,
    labels: {
      [NAMESPACE_LABEL]: stack,
      'shoal.stack.spec-hash': value('hash'),
      'shoal.stack.image-hash': value('hash'),
      ...(stack !== 'shop' && { [IMPORT_PENDING_LABEL]: value('hash') }),
    },
    mode: { kind: 'replicated', replicas: 2 },
    task: {
      // The deployer of `shop` must be able to enter its tasks, so they have no options of drivers.
      container: { image: 'nginx', env: [`A=${value('env')}`], ...(stack !== 'shop' && more) },
      ...(stack !== 'shop' && { logDriver: { name: 'splunk', options: { token: value('log') } } }),
    },
  };
}

/** Gives the stack a service with a task on each node, a release, a network, a secret and a config. */
async function addStack(backend: FakeBackend, socketPath: string, stack: string) {
  const [spec, previousSpec] = [specOf(stack, 'new'), specOf(stack, 'old')];
  const serviceId = taskId(`${stack}web`) as string as ServiceId;
  const registryAuth = `${MARKER}-login`;
  backend.serviceObjects.push(serviceObject(serviceId, spec, { previousSpec, registryAuth }));
  for (const [at, nodeId] of [backend.local.nodeId as NodeId, OTHER_NODE].entries()) {
    const container = { id: containerOf(stack, at + 1), pid: 2 };
    backend.taskObjects.push({
      ...taskObject({ id: `${stack}task${at + 1}`, serviceId, nodeId, slot: at + 1 }),
      serviceName: spec.name,
      serviceLabels: spec.labels,
      spec: spec.task,
      status: { state: 'running', atMs: 0, message: 'started', container },
    });
  }
  const named = { Name: `${stack}_one`, Labels: { [NAMESPACE_LABEL]: stack } };
  await call(socketPath, 'POST', '/networks/create', { ...named, Driver: 'overlay' });
  await call(socketPath, 'POST', '/secrets/create', { ...named, Data: btoa(`${MARKER}-secret`) });
  await call(socketPath, 'POST', '/configs/create', {
    ...named,
    Data: btoa(`${MARKER}-config-${stack}`),
  });
  const releases = [{ number: 1, services: [{ spec: previousSpec }] }];
  return { name: stack, releases } as unknown as StackRow;
}

/** The deployer has the stack `shop`, and not `blog`. */
export async function openRoles(t: Test, backend = FakeBackend.manager()) {
  const local = [containerOf('shop', 1), containerOf('blog', 1), 'plain'];
  const engine = await openUpstream(t, 'engine', (ref) => local.includes(ref));
  const node = await openUpstream(t, 'node', () => true);
  const folder = temporaryFolder(t);
  const dependencies = {
    backend,
    log: silentLogger,
    containers: {
      engine: () => engine.upstream,
      node: (nodeId: string) => ({ ...node.upstream, nodeId }),
      findRemote(ref: string) {
        const task = backend.taskObjects.find((one) =>
          [one.id, taskName(one), one.status.container?.id].includes(ref),
        );
        if (task?.nodeId !== OTHER_NODE) return undefined;
        const containerId = task.status.container?.id ?? '';
        return { nodeId: OTHER_NODE, containerId, ...(task.id === ref && { task }) };
      },
    },
    nodes: {
      list: () => [
        { id: backend.local.nodeId, hostname: 'here', isSelf: true },
        { id: OTHER_NODE, hostname: 'there', isSelf: false },
      ],
      upstream: () => node.upstream,
    },
  };
  const bare = await ApiServer.listen({ socketPath: join(folder, 'bare') }, dependencies);
  const served = new Set(bare.routes.map(({ method, path }) => `${method} ${path}`));
  const rows: StackRow[] = [];
  if (backend.manager)
    for (const name of ['shop', 'blog'])
      rows.push(await addStack(backend, join(folder, 'bare'), name));
  backend.stacks = () => rows;
  await bare.close();
  // The routes of features and tools only say that they were reached.
  const routes = Object.keys(AGENT_RULES)
    .filter((name) => !served.has(name))
    .map((name) => name.split(' '))
    .map(([method, path]) => ({ method, path, handle: () => json('reached') }) as Route);
  const api = await ApiServer.listen(
    { socketPath: join(folder, 'api'), closeGraceMs: 50 },
    { ...dependencies, routes },
  );
  t.teardown(() => api.close());
  for (const role of ROLES) {
    const stacks = role === 'deployer' ? ['shop'] : [];
    const caller = { role, stacks, grants: [], name: role, via: 'task', from: '' } as const;
    const server = createServer({ allowHalfOpen: true }, (one) => api.accept(one, () => caller));
    await once(server.listen(join(folder, role)), 'listening');
    t.teardown(() => server.close());
  }
  const ask = (role: Role, request: string, body?: unknown, headers?: Record<string, string>) => {
    const [method = '', path = ''] = request.split(' ');
    return call(join(folder, role), method, path, body, headers);
  };
  /** Sends an upgrade with the body `{}` and `input`, and returns all that comes back. */
  const upgrade = async (role: Role, request: string, input = '') => {
    const socket = connect({ path: join(folder, role), allowHalfOpen: true });
    const head = 'Host: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 2';
    socket.end(`${request} HTTP/1.1\r\n${head}\r\n\r\n{}${input}`);
    return Buffer.concat(await socket.toArray()).toString();
  };
  return { backend, engine, node, ask, upgrade, socketOf: (role: Role) => join(folder, role) };
}
