import t from 'tap';
import { managerStarting } from '../../src/model/swarm-error.ts';
import type { AttachmentId, AttachmentObject } from '../../src/model/swarm-model.ts';
import { exactly } from '../support/exactly.ts';
import { AT_MS, FakeBackend, networkObject } from './fake-backend.ts';
import { serve } from './harness.ts';

const messageOf = (body: unknown) => (body as { message?: string }).message;
const overlay = (name: string, more: object = {}) => ({ Name: name, Driver: 'overlay', ...more });

t.test("ping returns versions and the node's role", async (t) => {
  const cases = [
    [new FakeBackend(), 'inactive'],
    [FakeBackend.manager(), 'active/manager'],
    [FakeBackend.worker(), 'active/worker'],
  ] as const;
  for (const [backend, swarm] of cases) {
    const { call } = await serve(t, backend);
    for (const method of ['GET', 'HEAD']) {
      const answer = await call(method, '/_ping');
      t.equal(answer.status, 200);
      t.equal(answer.text, method === 'GET' ? 'OK' : '');
      t.match(answer.headers, {
        'api-version': '1.57',
        'builder-version': '2',
        'cache-control': 'no-cache, no-store, must-revalidate',
        'content-type': 'text/plain; charset=utf-8',
        'docker-experimental': 'false',
        ostype: 'linux',
        server: 'Shoal/0.10.0 (linux)',
        swarm,
      });
    }
  }
});

t.test("every response has the engine's headers", async (t) => {
  const { call } = await serve(t);
  for (const path of ['/info', '/nope', '/v1.99/info', '/nodes/nope']) {
    t.match((await call('GET', path)).headers, {
      'api-version': '1.57',
      'docker-experimental': 'false',
      ostype: 'linux',
      server: 'Shoal/0.10.0 (linux)',
      'content-type': 'application/json',
    });
  }
});

t.test('serves routes with and without a version, and 404 for others', async (t) => {
  const { call } = await serve(t);
  for (const path of ['/nodes', '/v1.24/nodes', '/v1.45/nodes', '/v1.57/nodes']) {
    t.equal((await call('GET', path)).status, 200, path);
  }
  t.equal((await call('GET', '/v1.58/nodes')).status, 400);
  t.equal((await call('GET', '/v1.23/nodes')).status, 400);
  const requests = [
    ['GET', '/nope'],
    ['PUT', '/nodes'],
    ['PATCH', '/nodes'],
    ['GET', '/'],
    ['GET', '/v1.45'],
    ['POST', '/info'],
  ] as const;
  for (const [method, path] of requests) {
    const answer = await call(method, path);
    t.equal(answer.status, 404, `${method} ${path}`);
    t.same(answer.body, { message: 'page not found' });
  }
  t.equal((await call('GET', '/nodes/%zz')).status, 400);
});

t.test("manager routes return the error of the node's state", async (t) => {
  const paths = ['/nodes', '/swarm', '/services', '/tasks', '/secrets', '/configs', '/services/x'];
  const cases = [
    [new FakeBackend(), /Use "docker swarm init" or "docker swarm join"/],
    [FakeBackend.worker(), /Worker nodes can't be used/],
    [
      Object.assign(new FakeBackend(), {
        local: { ...new FakeBackend().local, state: 'locked' },
      }),
      /^Swarm is encrypted and needs to be unlocked/,
    ],
  ] as const;
  for (const [backend, words] of cases) {
    const { call } = await serve(t, backend);
    for (const path of paths) {
      const answer = await call('GET', path);
      t.equal(answer.status, 503, path);
      t.match(messageOf(answer.body), words);
    }
  }
});

t.test('a starting manager answers with a retry hint', async (t) => {
  const backend = FakeBackend.manager();
  backend.createNetwork = () => Promise.reject(managerStarting());
  const { call } = await serve(t, backend);
  const { status, headers, body } = await call('POST', '/networks/create', overlay('mesh'));
  t.same([status, headers['retry-after']], [503, '1']);
  t.match(messageOf(body), /this manager is starting/);
});

t.test('passes init, join and leave to the backend', async (t) => {
  const { call, backend } = await serve(t, new FakeBackend());
  const init = await call('POST', '/swarm/init', { AdvertiseAddr: '10.0.0.1' });
  t.equal(init.status, 200);
  t.equal(init.body, backend.local.nodeId, 'a bare string');
  t.match(backend.asked[0], exactly(['init', { advertiseAddress: '10.0.0.1', subnetSize: 24 }]));
  t.equal((await call('POST', '/swarm/leave')).status, 503);
  const leave = await call('POST', '/swarm/leave?force=1');
  t.equal(leave.status, 200);
  t.equal(leave.text, '');
  t.equal(leave.headers['content-length'], '0');
  t.same(backend.asked.slice(1), [
    ['leave', false],
    ['leave', true],
  ]);
  const join = { RemoteAddrs: ['10.0.0.1:2377'], JoinToken: 'SWMTKN-1-x', ListenAddr: '' };
  t.equal((await call('POST', '/swarm/join', join)).status, 200);
  t.match(backend.asked.at(-1), exactly(['join', { remoteAddresses: exactly(['10.0.0.1:2377']) }]));
});

t.test('swarm update passes the version and the secrets to rotate', async (t) => {
  const { call, backend } = await serve(t);
  const spec = ((await call('GET', '/swarm')).body as { Spec: object }).Spec;
  const stale = await call('POST', '/swarm/update?version=1', spec);
  t.equal(stale.status, 500);
  t.match(messageOf(stale.body), /update out of sequence$/);
  const path = '/swarm/update?version=10&rotateWorkerToken=true&rotateManagerToken=false';
  t.equal((await call('POST', path, spec)).status, 200);
  t.same(backend.asked.at(-1), [
    'updateCluster',
    10,
    backend.local.cluster?.spec,
    { workerToken: true, managerToken: false, managerUnlockKey: false, rootCa: false },
  ]);
  t.equal((await call('POST', '/swarm/update', spec)).status, 400, 'without a version');
});

t.test('finds a node by id, hostname, prefix and self', async (t) => {
  const { call, backend } = await serve(t);
  for (const ref of [backend.local.nodeId, 'mn1', 'mana', 'self']) {
    t.equal(((await call('GET', `/nodes/${ref}`)).body as { ID: string }).ID, backend.local.nodeId);
  }
  t.equal((await call('GET', '/nodes/nope')).status, 404);
});

t.test('filters nodes', async (t) => {
  const { call } = await serve(t);
  const count = async (filters: unknown) => {
    const { body } = await call(
      'GET',
      `/nodes?filters=${encodeURIComponent(JSON.stringify(filters))}`,
    );
    return Array.isArray(body) ? body.length : messageOf(body);
  };
  t.equal(await count({ role: ['manager'] }), 1);
  t.equal(await count({ role: ['manager', 'worker'] }), 2);
  t.equal(await count({ name: { mn: true } }), 2);
  t.equal(await count({ id: { work: true } }), 1);
  t.equal(await count({ label: { 'rack=r1': true } }), 2);
  t.equal(await count({ 'node.label': { 'rack=r1': true } }), 0);
  t.equal(await count({ membership: ['accepted'] }), 2);
  t.equal(await count({ membership: ['pending'] }), 0);
  t.equal(await count({ role: ['king'] }), "invalid role filter: 'king'");
  t.equal(await count({ color: ['red'] }), "invalid filter 'color'");
});

t.test('updates and removes a node by its full id', async (t) => {
  const { call, backend } = await serve(t);
  const id = backend.nodeObjects[1]?.id;
  const spec = { Labels: { z: 'a' }, Role: 'worker', Availability: 'drain' };
  t.equal((await call('POST', '/nodes/mn2/update?version=9', spec)).status, 200);
  t.match(
    backend.asked[0],
    exactly(['updateNode', id, 9, { availability: 'drain', labels: { z: 'a' } }]),
  );
  t.equal((await call('POST', '/nodes/mn2/update?version=9', spec)).status, 500);
  t.equal((await call('DELETE', '/nodes/mn2')).status, 400);
  t.equal((await call('DELETE', '/nodes/mn2?force=1')).status, 200);
  t.same(backend.asked.at(-1), ['removeNode', id, true]);
});

t.test('creates, lists, inspects, removes and prunes networks', async (t) => {
  const { call, backend } = await serve(t);
  const created = await call('POST', '/networks/create', overlay('ov1', { Attachable: true }));
  t.equal(created.status, 201);
  const { Id, Warning } = created.body as { Id: string; Warning: string };
  t.equal(Warning, '');
  t.equal((await call('POST', '/networks/create', overlay('ov1'))).status, 409);
  await call('POST', '/networks/create', overlay('ov2', { Labels: { a: 'b' } }));
  await call('POST', '/networks/create', overlay('ingress', { Ingress: true }));
  const names = async (filters: unknown) => {
    const { body } = await call(
      'GET',
      `/networks?filters=${encodeURIComponent(JSON.stringify(filters))}`,
    );
    return Array.isArray(body) ? body.map(({ Name }) => Name) : messageOf(body);
  };
  await backend.attach({ network: 'ov1', target: { kind: 'pid', pid: 7 }, aliases: [] });
  t.same(await names({}), ['ov1', 'ov2', 'ingress']);
  t.same(await names({ name: ['ov'] }), ['ov1', 'ov2']);
  t.same(await names({ id: [Id] }), ['ov1']);
  t.same(await names({ label: ['a=b'] }), ['ov2']);
  t.same(await names({ driver: ['bridge'] }), []);
  t.same(await names({ scope: ['local'] }), []);
  t.same(await names({ type: ['builtin'] }), []);
  t.same(await names({ dangling: ['true'] }), ['ov2', 'ingress']);
  t.same(await names({ dangling: ['false'] }), ['ov1']);
  t.equal(await names({ type: ['x'] }), "invalid filter 'type=[x]'");
  t.equal(await names({ nope: ['x'] }), "invalid filter 'nope'");

  t.equal((await call('GET', '/networks/ov1?scope=swarm')).status, 200);
  t.equal((await call('GET', '/networks/ov1?scope=local')).status, 404);
  t.match((await call('GET', `/networks/${Id}`)).body, {
    Name: 'ov1',
    Id,
    Created: '2026-11-20T16:01:46.169Z',
    Scope: 'swarm',
    Driver: 'overlay',
    ConfigFrom: { Network: '' },
    Containers: {
      att0000000000000000000000: {
        Name: 'c1',
        MacAddress: '02:42:0a:00:01:05',
        IPv4Address: '10.0.1.5/24',
        IPv6Address: 'fd00::5/64',
      },
    },
    Options: { 'com.docker.network.driver.overlay.vxlanid_list': '4097' },
    Peers: exactly([{ Name: 'manager00000', IP: '192.168.78.11' }]),
  });
  const verbose = await call('GET', '/networks/ov1?verbose=true');
  t.match(verbose.body, {
    Services: {
      '': {
        VIP: /^$/,
        Tasks: exactly([{ EndpointIP: '10.0.1.5', Info: { 'Host IP': '192.168.78.11' } }]),
      },
    },
  });
  t.match(messageOf((await call('DELETE', '/networks/ov1')).body), /is in use by task att0/);
  t.same((await call('POST', '/networks/prune')).body, { NetworksDeleted: ['ov2'] });
  t.same((await call('POST', '/networks/prune')).body, { NetworksDeleted: null });
  await backend.detach({ network: 'ov1' });
  const removed = await call('DELETE', '/networks/ov1');
  t.same([removed.status, removed.text], [204, '']);
});

t.test('prune keeps newer, differently labelled and just used networks', async (t) => {
  const { call, backend } = await serve(t);
  await call('POST', '/networks/create', overlay('a', { Labels: { keep: '' } }));
  await call('POST', '/networks/create', overlay('b'));
  const prune = (filters: unknown) =>
    call('POST', `/networks/prune?filters=${encodeURIComponent(JSON.stringify(filters))}`);
  const nothing = { NetworksDeleted: null };
  t.same((await prune({ until: [String(AT_MS / 1000 - 1)] })).body, nothing);
  t.same((await prune({ label: ['nope'] })).body, nothing);
  t.equal((await prune({ until: ['soon'] })).status, 400);
  backend.refusal = { code: 'SWARM_IN_USE', kind: 'network', id: 'b', by: 'task x' };
  t.same((await prune({ 'label!': ['keep'] })).body, nothing);
  t.same((await prune({ 'label!': ['keep'] })).body, { NetworksDeleted: ['b'] });
});

const NETWORK = {
  name: 'ov1',
  labels: {},
  driver: 'overlay',
  driverOptions: {},
  attachable: true,
  internal: false,
  ingress: false,
  ipv6: false,
  ipamDriver: 'default',
  ipamOptions: {},
  ipam: [],
};

t.test('a worker lists only networks with a local attachment', async (t) => {
  const backend = FakeBackend.worker();
  const { call } = await serve(t, backend);
  await backend.createNetwork(NETWORK);
  t.same((await call('GET', '/networks')).body, []);
  t.equal((await call('GET', '/networks/ov1')).status, 404);
  await backend.attach({ network: 'ov1', target: { kind: 'host' }, aliases: [] });
  t.equal(((await call('GET', '/networks')).body as unknown[]).length, 1);
  t.equal((await call('GET', '/networks/ov1')).status, 200);
  t.equal((await call('DELETE', '/networks/ov1')).status, 503, 'and cannot remove it');
  t.same((await call('POST', '/networks/prune')).body, { NetworksDeleted: null });
});

t.test('a worker shows networks that only its tasks use', async (t) => {
  const backend = FakeBackend.worker();
  const { call } = await serve(t, backend);
  const network = networkObject('ov1', { ...NETWORK, name: 'ov1' }, 4097);
  backend.networkObjects = [network, networkObject('ov2', { ...NETWORK, name: 'ov2' }, 4098)];
  backend.assignedObjects = [
    {
      id: 'a1' as AttachmentId,
      networkId: network.id,
      networkName: 'ov1',
      aliases: [],
      target: { kind: 'netns', path: '/n' },
      ifname: 'eth0',
      mac: '02:42:0a:00:01:05',
      addresses: ['10.0.1.5/24'],
      name: 'web.1.t1',
      mtuBytes: 1450,
      state: 'up',
      container: 'cc',
    },
  ];
  t.match((await call('GET', '/networks')).body, exactly([{ Name: 'ov1' }]));
  t.match((await call('GET', '/networks/ov1')).body, {
    Containers: { cc: { Name: 'web.1.t1', EndpointID: 'a1', IPv4Address: '10.0.1.5/24' } },
  });
  t.equal((await call('GET', '/networks/ov2')).status, 404);
});

t.test('lists nodes with an attachment as peers', async (t) => {
  const { call, backend } = await serve(t);
  await call('POST', '/networks/create', overlay('ov1'));
  const worker = backend.nodeObjects[1];
  const network = backend.networkObjects[0];
  if (worker === undefined || network === undefined) throw new Error('the fake lacks objects');
  backend.attachmentObjects = [
    {
      networkId: network.id,
      nodeId: worker.id,
      id: 'x',
      addresses: [],
    } as unknown as AttachmentObject,
  ];
  t.match((await call('GET', '/networks/ov1')).body, {
    Containers: null,
    Peers: exactly([{ Name: 'worker000000', IP: '192.168.78.12' }]),
  });
});

t.test("shoal's own routes attach, list and detach", async (t) => {
  const { call } = await serve(t);
  await call('POST', '/networks/create', overlay('ov1'));
  const wish = {
    network: 'ov1',
    target: { kind: 'netns', path: '/run/netns/a' },
    name: 'a',
    aliases: ['b'],
  };
  const attached = await call('POST', '/shoal/v1/attachments', wish);
  t.equal(attached.status, 201);
  t.match(attached.body, { networkName: 'ov1', name: 'a', aliases: exactly(['b']), state: 'up' });
  t.same((await call('GET', '/shoal/v1/attachments')).body, [attached.body]);
  const { id } = attached.body as { id: string };
  t.same((await call('DELETE', `/shoal/v1/attachments/${id}`)).body, [attached.body]);
  await call('POST', '/shoal/v1/attachments', { ...wish, target: { kind: 'host' } });
  t.equal(((await call('POST', '/shoal/v1/detach', { host: true })).body as unknown[]).length, 1);
  t.same((await call('GET', '/shoal/v1/status')).body, { members: [] });
  const metrics = await call('GET', '/shoal/v1/metrics');
  t.equal(metrics.text, 'shoal_up 1\n');
  t.match(metrics.headers['content-type'], /^text\/plain/);
});

t.test("errors of shoal's own routes have a code", async (t) => {
  const { call } = await serve(t);
  const wish = { network: 'x', target: { kind: 'host' } };
  const missing = await call('POST', '/shoal/v1/attachments', wish);
  t.equal(missing.status, 404);
  t.same(missing.body, { message: 'network x not found', code: 'SWARM_NOT_FOUND' });
  t.match((await call('POST', '/shoal/v1/detach', {})).body, { code: 'API_BAD_REQUEST' });
  t.same((await call('GET', '/shoal/v1/nope')).body, {
    message: 'page not found',
    code: 'API_NOT_FOUND',
  });
});

t.test('without an engine, lists are empty and other requests return 404 or 501', async (t) => {
  const { call } = await serve(t);
  for (const path of ['containers/json', 'images/json', 'services', 'tasks']) {
    t.same((await call('GET', `/${path}`)).body, [], path);
  }
  t.same((await call('GET', '/volumes')).body, { Volumes: [], Warnings: null });
  const missing = [
    ['/containers/x/json', 'No such container: x'],
    ['/images/reg:5000/a/b:1/json', 'No such image: reg:5000/a/b:1'],
    ['/volumes/x', 'get x: no such volume'],
    ['/services/x', 'service x not found'],
    ['/containers/x/logs?stdout=1', 'No such container: x'],
    ['/containers/x/wait', 'No such container: x', 'POST'],
    ['/containers/x', 'No such container: x', 'DELETE'],
    ['/exec/x/start', 'No such exec instance: x', 'POST'],
    ['/images/a/b', 'No such image: a/b', 'DELETE'],
    ['/volumes/x', 'get x: no such volume', 'DELETE'],
  ] as const;
  for (const [path, message, method = 'GET'] of missing) {
    const answer = await call(method, path);
    t.same([answer.status, answer.body], [404, { message }], path);
  }
  const message =
    'this request needs a container engine on the node: install and start Docker or podman';
  const verbs = [
    ['POST', '/containers/create'],
    ['POST', '/images/create?fromImage=x'],
    ['POST', '/volumes/create'],
    ['POST', '/networks/x/connect'],
  ] as const;
  for (const [method, path] of verbs) {
    const answer = await call(method, path);
    t.same([answer.status, answer.body], [501, { message }], path);
  }
});

t.test('an unexpected error returns 500 with its message', async (t) => {
  const backend = FakeBackend.manager();
  backend.updateNode = async () => {
    throw new Error('disk on fire');
  };
  const { call } = await serve(t, backend);
  const spec = { Role: 'worker', Availability: 'active' };
  const answer = await call('POST', '/nodes/mn2/update?version=9', spec);
  t.same([answer.status, answer.body], [500, { message: 'disk on fire' }]);
});
