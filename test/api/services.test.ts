import t from 'tap';
import type { ServiceObject, TaskObject } from '../../src/model/service-model.ts';
import type { AttachmentId, NetworkId, NodeId, TaskId } from '../../src/model/swarm-model.ts';
import { statusOf } from '../control/support.ts';
import { startStopwatch } from '../sim/fleet/thread-time.ts';
import { exactly } from '../support/exactly.ts';
import { networkObject, nodeObject } from './fake-backend.ts';
import { call as request, serve } from './harness.ts';

const BODY = {
  Name: 'web',
  TaskTemplate: { ContainerSpec: { Image: 'host' } },
  Mode: { Replicated: { Replicas: 2 } },
};

function taskObject(
  service: ServiceObject,
  slot: number,
  over: Partial<TaskObject> = {},
): TaskObject {
  return {
    id: `task${slot}`.padEnd(25, '0') as TaskId,
    version: 11,
    createdAtMs: 1,
    updatedAtMs: 1,
    serviceId: service.id,
    serviceName: service.spec.name,
    serviceLabels: service.spec.labels,
    slot,
    spec: service.spec.task,
    specVersion: service.specVersion,
    desiredState: 'running',
    status: { state: 'running', atMs: 1, message: 'started' },
    networks: [],
    ports: [],
    ...over,
  };
}

async function withWeb(t: Parameters<typeof serve>[0]) {
  const served = await serve(t);
  const created = await served.call('POST', '/services/create', BODY);
  const service = served.backend.serviceObjects[0];
  if (service === undefined || created.status !== 201) throw new Error(created.text);
  return { ...served, service };
}

t.test('finds a service by id, name and id prefix', async (t) => {
  const { call, service } = await withWeb(t);
  for (const ref of [service.id, 'web', service.id.slice(0, 5)])
    t.match((await call('GET', `/services/${ref}`)).body, { ID: service.id });
  t.match(await call('GET', '/services/nope'), {
    status: 404,
    body: { message: 'service nope not found' },
  });
});

t.test('replaces network names by ids, except predefined networks', async (t) => {
  const { call, backend } = await serve(t);
  const spec = {
    name: 'front',
    labels: {},
    driver: 'overlay',
    driverOptions: {},
    attachable: false,

    internal: false,
    ingress: false,
    ipv6: false,
    ipamDriver: 'default',
    ipamOptions: {},
    ipam: [],
  };
  backend.networkObjects = [
    networkObject('front', spec, 4097),
    networkObject('ingress', { ...spec, name: 'ingress', ingress: true }, 4096),
  ];
  t.match((await call('GET', '/networks/host?scope=swarm')).body, { Id: 'host', Driver: 'host' });
  t.equal((await call('GET', '/networks/host')).status, 404);
  const on = (name: string) => ({
    ...BODY,
    TaskTemplate: { ...BODY.TaskTemplate, Networks: [{ Target: name, Aliases: ['w'] }] },
  });
  t.equal((await call('POST', '/services/create', on('front'))).status, 201);
  const networks = backend.serviceObjects[0]?.spec.task.networks;
  t.strictSame(networks, [{ target: backend.networkObjects[0]?.id, aliases: ['w'] }]);
  t.match(await call('POST', '/services/create', on('nope')), {
    status: 404,
    body: { message: 'network nope not found' },
  });
  t.equal((await call('POST', '/services/create', { ...on('host'), Name: 'h' })).status, 201);
  t.match(backend.serviceObjects[1]?.spec.task.networks, exactly([{ target: 'host' }]));
  const old = { ...BODY, Name: 'old', Networks: [{ Target: 'front' }] };
  t.equal((await call('POST', '/v1.24/services/create', old)).status, 201);
  t.strictSame(backend.serviceObjects[2]?.spec.task.networks, [
    { target: backend.networkObjects[0]?.id },
  ]);
});

t.test('passes registry credentials on and never returns them', async (t) => {
  const { socketPath, backend, call } = await serve(t);
  const auth = { 'X-Registry-Auth': 'c2VjcmV0' };
  const made = await request(socketPath, 'POST', '/services/create', BODY, auth);
  t.equal(made.status, 201);
  t.strictSame(backend.asked[0]?.[2], { encoded: 'c2VjcmV0' });
  backend.serviceObjects = backend.serviceObjects.map((one) => ({
    ...one,
    registryAuth: 'c2VjcmV0',
    previousRegistryAuth: 'c2VjcmV0',
  }));
  t.notMatch((await call('GET', '/services/web')).text, /c2VjcmV0/);
  t.notMatch((await call('GET', '/services?status=true')).text, /c2VjcmV0/);
});

t.test('update passes the version and the source of credentials', async (t) => {
  const { call, backend, service } = await withWeb(t);
  const update = (query: string) => call('POST', `/services/web/update?${query}`, BODY);
  t.match(await update('version=x'), { status: 400, body: { message: /invalid service version/ } });
  t.match(await update('version=1'), {
    status: 500,
    body: { message: 'rpc error: code = Unknown desc = update out of sequence' },
  });
  t.match(await update('version=9&registryAuthFrom=nobody'), {
    body: { message: "invalid registryAuthFrom 'nobody'" },
  });
  t.match(await update('version=9&registryAuthFrom=previous-spec'), {
    body: { message: 'service does not have a previous spec' },
  });
  t.match(await update('version=9&rollback=later'), {
    body: { message: 'unrecognized rollback option later' },
  });
  backend.asked.length = 0;
  t.match(await update(`version=${service.version}&registryAuthFrom=spec&rollback=previous`), {
    status: 200,
    body: { Warnings: null },
  });
  t.match(backend.asked[0]?.[3], { rollback: true, authFrom: /^spec$/ });
  t.strictSame((backend.asked[0]![3] as { auth: unknown }).auth, {});
});

t.test("returns store errors in the control plane's format", async (t) => {
  const { call, backend } = await withWeb(t);
  const refused = async (code: 'SWARM_INVALID' | 'SWARM_UNSUPPORTED', words: string) => {
    backend.refusal = { code };
    backend.refusalMessage = words;
    const { status, body } = await call('POST', '/services/web/update?version=9', BODY);
    return [status, (body as { message: string }).message];
  };
  t.strictSame(await refused('SWARM_UNSUPPORTED', 'renaming services is not supported'), [
    501,
    'rpc error: code = Unimplemented desc = renaming services is not supported',
  ]);
  t.strictSame(await refused('SWARM_INVALID', 'secret not found: s'), [
    400,
    'rpc error: code = InvalidArgument desc = secret not found: s',
  ]);
});

t.test("removes fields that the client's API version lacks", async (t) => {
  const { call, backend } = await serve(t);
  const body = {
    ...BODY,
    TaskTemplate: {
      ContainerSpec: {
        Image: 'host',
        Sysctls: { a: 'b' },
        CapabilityAdd: ['CAP_X'],
        Healthcheck: { StartInterval: 5_000_000 },
      },
      Resources: { Limits: { Pids: 5 } },
      Placement: { MaxReplicas: 1 },
    },
  };
  await call('POST', '/v1.39/services/create', body);
  await call('POST', '/v1.40/services/create', { ...body, Name: 'b' });
  await call('POST', '/v1.45/services/create', { ...body, Name: 'c' });
  const [oldest, older, present] = backend.serviceObjects.map(({ spec }) => spec.task);
  t.strictSame(oldest?.container, { image: 'host', health: {} });
  t.strictSame([oldest?.placement, oldest?.resources], [{}, { limits: {} }]);
  t.strictSame(older?.container, { image: 'host', health: {}, sysctls: { a: 'b' } });
  t.strictSame(older?.placement, { maxReplicas: 1 });
  t.match(present?.container, {
    health: { startIntervalMs: 5 },
    capabilityAdd: exactly(['CAP_X']),
  });
  const job = { ...BODY, Name: 'd', Mode: { GlobalJob: {} } };
  t.equal((await call('POST', '/v1.40/services/create', job)).status, 400);
});

t.test('filters tasks by service, node, state, name and _up-to-date', async (t) => {
  const { call, backend, service } = await withWeb(t);
  const nodeId = backend.nodeObjects[0]?.id as NodeId;
  backend.taskObjects = [
    taskObject(service, 1, { nodeId }),
    taskObject(service, 2, { specVersion: 1 }),
    taskObject(service, 3, { desiredState: 'shutdown' }),
  ];
  const slots = async (filters: object) => {
    const query = new URLSearchParams({ filters: JSON.stringify(filters) });
    const { body, status } = await call('GET', `/tasks?${query}`);
    return status === 200 ? (body as { Slot: number }[]).map(({ Slot }) => Slot) : body;
  };
  t.strictSame(await slots({ service: ['web'] }), [1, 2, 3]);
  t.strictSame(await slots({ service: [service.id], '_up-to-date': { true: true } }), [1, 3]);
  t.strictSame(await slots({ node: ['mn1'] }), [1]);
  t.strictSame(await slots({ node: ['self'], 'desired-state': ['running'] }), [1]);
  t.strictSame(await slots({ 'desired-state': ['shutdown'] }), [3]);
  t.strictSame(await slots({ name: ['web.2'] }), [2]);
  t.strictSame(await slots({ runtime: ['attachment'] }), []);
  t.strictSame(await slots({ service: ['nope'] }), { message: 'service nope not found' });
  t.strictSame(await slots({ node: ['nope'] }), { message: 'node nope not found' });
  t.strictSame(await slots({ 'desired-state': ['flying'] }), {
    message: "Invalid desired-state filter: 'flying'",
  });
  t.strictSame(await slots({ colour: ['red'] }), { message: "invalid filter 'colour'" });
});

t.test('updates cached JSON when a task or its network changes', async (t) => {
  const { call, backend, service } = await withWeb(t);
  const spec = {
    name: 'front',
    labels: {},
    driver: 'overlay',
    driverOptions: {},
    attachable: false,

    internal: false,
    ingress: false,
    ipv6: false,
    ipamDriver: 'default',
    ipamOptions: {},
    ipam: [],
  };
  const network = networkObject('front', spec, 4097);
  const at = {
    networkId: network.id,
    attachmentId: 'a',
    addresses: ['10.0.1.3/24'],
    mac: '',
    aliases: [],
  };
  backend.networkObjects = [network];
  backend.taskObjects = [taskObject(service, 1, { networks: [at] })];
  const look = async () => (await call('GET', `/tasks/${backend.taskObjects[0]?.id}`)).body;
  t.match(await look(), {
    NetworksAttachments: exactly([{ Network: { Spec: { Name: 'front' } } }]),
  });
  backend.networkObjects = [{ ...network, spec: { ...spec, name: 'back' } }];
  t.match(await look(), {
    NetworksAttachments: exactly([{ Network: { Spec: { Name: 'back' } } }]),
  });
  backend.networkObjects = [];
  t.match(await look(), { NetworksAttachments: exactly([{ Network: { ID: network.id } }]) });
  backend.taskObjects = [
    taskObject(service, 1, { networks: [at], status: { state: 'failed', atMs: 2, message: 'm' } }),
  ];
  t.match(await look(), { Status: { State: 'failed' } });
});

t.test(
  'returns logs of both streams since a time, and ends them with an error message',
  async (t) => {
    const { call, backend, service } = await withWeb(t);
    for (const [query, words] of [
      ['', "must specify at least one of 'stdout' or 'stderr'"],
      ['stdout=1&tail=x', 'tail value must be a positive integer or "all"'],
      ['stdout=1&tail=-5', 'negative tail values not supported'],
      ['stdout=1&since=never', /^invalid value for "since": never/],
    ] as const)
      t.match(await call('GET', `/services/web/logs?${query}`), {
        status: 400,
        body: { message: words },
      });
    backend.asked.length = 0;
    await call('GET', '/services/web/logs?stdout=1&tail=5&since=1700000000.5');
    t.strictSame(backend.asked[0], [
      'logs',
      {
        serviceIds: [service.id],
        stdout: true,
        stderr: false,
        follow: false,
        tail: 5,
        sinceMs: 1_700_000_000_500,
      },
    ]);
    backend.logs = async function* () {
      yield* [];
      throw new Error('node n2 does not answer');
    };
    const { bytes, headers } = await call('GET', '/services/web/logs?stdout=1');
    t.equal(headers['content-type'], 'application/vnd.docker.multiplexed-stream');
    t.equal(bytes.readUInt8(0), 3);
    t.equal(bytes.subarray(8).toString(), 'Error grabbing logs: node n2 does not answer\n');
    const old = await call('GET', '/v1.41/services/web/logs?stdout=1');
    t.equal(old.headers['content-type'], 'application/vnd.docker.raw-stream');
  },
);

t.test('merges the logs of a bounded list of services', async (t) => {
  const { call, backend } = await withWeb(t);
  const ask = (ids: string) => call('GET', `/shoal/v1/service-logs?stdout=1&services=${ids}`);
  const list = (length: number) => Array.from({ length }, (_, n) => `${n}`.padEnd(25, 'x')).join();
  for (const ids of ['', ',', list(257)]) t.match(await ask(ids), { status: 400 });
  t.match(await ask(list(256)), { status: 200 });
  await ask('a,b,a');
  t.match(backend.asked.at(-1), ['logs', { serviceIds: { length: 2, 0: 'a', 1: 'b' } }]);
});

t.test('stops reading logs when a follower disconnects', async (t) => {
  const { backend, socketPath } = await withWeb(t);
  const gone = new Promise<void>((resolve) => {
    backend.logs = async function* (_query, signal) {
      yield* [];
      await new Promise<void>((hungUp) => {
        signal.addEventListener('abort', () => hungUp(), { once: true });
      });
      resolve();
    };
  });
  const { request: open } = await import('node:http');
  const outgoing = open(
    { socketPath, path: '/services/web/logs?stdout=1&follow=1' },
    (response) => {
      t.equal(response.statusCode, 200, 'the head precedes the first line');
      response.destroy();
    },
  );
  outgoing.on('error', () => undefined);
  outgoing.end();
  await gone;
});

t.test('lists ten thousand tasks cheaply, and converts a task only once', async (t) => {
  const { call, backend, service } = await withWeb(t);
  backend.taskObjects = Array.from({ length: 10_000 }, (_, at) =>
    taskObject(service, at + 1, { id: String(at).padStart(25, 't') as TaskId }),
  );
  let reads = 0;
  Object.defineProperty(backend.taskObjects[0], 'version', { get: () => ++reads });
  const timed = async () => {
    reads = 0;
    const cpuMs = startStopwatch();
    const { bytes } = await call('GET', '/tasks');
    return { ms: cpuMs(), bytes: bytes.length, reads };
  };
  const first = await timed();
  const second = await timed();
  t.comment(`${first.bytes} bytes in ${Math.round(first.ms)} ms, then ${Math.round(second.ms)} ms`);
  t.ok(first.reads > 0);
  t.has(second, { bytes: first.bytes, reads: 0 }, 'the second list comes from the cache');
  t.ok(first.bytes > 3_000_000);
  t.ok(second.ms < 2_000 && first.ms < 4_000, 'the CPU time rules out quadratic work');
});

t.test('a verbose network has its services, addresses and tasks', async (t) => {
  const { call, backend } = await serve(t);
  const spec = {
    name: 'front',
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
  const network = networkObject('front', spec, 4097);
  backend.networkObjects = [network];
  await call('POST', '/services/create', {
    ...BODY,
    TaskTemplate: { ...BODY.TaskTemplate, Networks: [{ Target: 'front' }] },
  });
  const service = backend.serviceObjects[0] as ServiceObject;
  const nodeId = backend.nodeObjects[1]?.id as NodeId;
  const local = await backend.attach({ network: 'front', target: { kind: 'host' }, aliases: [] });
  const at = (attachmentId: string, address: string) => ({
    networks: [{ networkId: network.id, attachmentId, addresses: [address], mac: '', aliases: [] }],
  });
  backend.taskObjects = [
    taskObject(service, 1, {
      nodeId,
      ...at(local.id, '10.0.1.3/24'),
      status: { state: 'running', atMs: 1, message: '', container: { id: 'cc', pid: 7 } },
    }),
    taskObject(service, 2, {
      nodeId,
      ...at('gone', '10.0.1.4/24'),
      status: { state: 'failed', atMs: 1, message: '' },
    }),
  ];
  const name = `web.1.${backend.taskObjects[0]?.id}`;
  const shown = (await call('GET', '/networks/front?verbose=true')).body as {
    Services: object;
    Containers: object;
  };
  // Recorded from `docker network inspect -v`. `LocalLBIndex` has no meaning here.
  t.strictSame(shown.Services, {
    web: {
      VIP: '10.0.1.2',
      Ports: [],
      LocalLBIndex: 0,
      Tasks: [
        {
          Name: name,
          EndpointID: local.id,
          EndpointIP: '10.0.1.3',
          Info: { 'Host IP': '192.168.78.12' },
        },
      ],
    },
  });
  t.match(shown.Containers, { cc: { Name: name, IPv4Address: '10.0.1.5/24' } });
});

t.test('refuses invalid templates on create and update', async (t) => {
  const { call, service } = await withWeb(t);
  const wrong = {
    ...BODY,
    TaskTemplate: { ContainerSpec: { Image: 'host', Hostname: '{{.Node.Colour}}' } },
  };
  const refusal = {
    status: 400,
    body: { message: /desc = expanding hostname failed: unknown field \.Node\.Colour$/ },
  };
  t.match(await call('POST', '/services/create', { ...wrong, Name: 'other' }), refusal);
  const at = `/services/${service.id}/update?version=${service.version}`;
  t.match(await call('POST', at, wrong), refusal);
});

t.test('returns named and discrete generic resources of a node', async (t) => {
  const { call, backend } = await serve(t);
  const node = nodeObject('gpus', 'gpus');
  backend.nodeObjects = [
    {
      ...node,
      description: {
        ...node.description,
        genericResources: [
          { kind: 'named', name: 'gpu', value: 'UUID1' },
          { kind: 'discrete', name: 'ssd', value: 3 },
        ],
      },
    },
  ];
  const { body } = await call('GET', `/nodes/${node.id}`);
  const { Description } = body as { Description: { Resources: { GenericResources: unknown } } };
  t.strictSame(Description.Resources.GenericResources, [
    { NamedResourceSpec: { Kind: 'gpu', Value: 'UUID1' } },
    { DiscreteResourceSpec: { Kind: 'ssd', Value: 3 } },
  ]);
});

t.test('shows one address per network, and that of IPv6 in a member of its own', async (t) => {
  const { call, backend, service } = await withWeb(t);
  const [a, b, c] = ['a', 'b', 'c'].map((name) => name.repeat(25) as NetworkId);
  if (a === undefined || b === undefined || c === undefined) throw new Error('no networks');
  const virtualIps = [
    { networkId: a, address: '10.0.1.2/24' },
    { networkId: a, address: 'fd00:1::2/64' },
    { networkId: b, address: 'fd00:2::2/64' },
    { networkId: c, address: '10.0.3.2/24' },
  ];
  backend.serviceObjects = [{ ...service, endpoint: { ...service.endpoint, virtualIps } }];
  const { body } = await call('GET', '/services/web');
  t.same((body as { Endpoint: { VirtualIPs: unknown } }).Endpoint.VirtualIPs, [
    { NetworkID: a, Addr: '10.0.1.2/24', IPv6Addr: 'fd00:1::2/64' },
    { NetworkID: b, Addr: 'fd00:2::2/64' },
    { NetworkID: c, Addr: '10.0.3.2/24' },
  ]);
  const addresses = ['10.0.1.3/24', 'fd00:1::3/64'];
  const attachment = { networkId: a, attachmentId: 'x' as AttachmentId, addresses, aliases: [] };
  const task = taskObject(service, 1, { networks: [{ ...attachment, mac: '02:42:0a:00:01:03' }] });
  backend.taskObjects = [task];
  const answer = await call('GET', `/tasks/${task.id}`);
  t.same((answer.body as { NetworksAttachments: unknown }).NetworksAttachments, [
    { Network: { ID: a }, Addresses: ['10.0.1.3/24'], IPv6Addresses: ['fd00:1::3/64'] },
  ]);
});

t.test("warns of an update that loses the import's constraint by accident", async (t) => {
  const pin = 'node.hostname==one';
  const label = 'shoal.import.constraint';
  const spec = (Labels: object, Constraints: readonly string[]) => ({
    ...BODY,
    Labels,
    TaskTemplate: { ...BODY.TaskTemplate, Placement: { Constraints } },
  });
  const cases = [
    [spec({}, []), true],
    [spec({}, ['node.role==worker']), true],
    [spec({}, [pin]), false],
    [spec({}, ['node.hostname==two']), false],
    [spec({ [label]: '' }, []), false],
    [spec({ [label]: pin }, []), false],
  ] as const;
  for (const [update, isWarned] of cases) {
    const { call, backend } = await serve(t);
    await call('POST', '/services/create', spec({ [label]: pin }, [pin]));
    const path = `/services/web/update?version=${backend.serviceObjects[0]?.version}`;
    const Warnings = isWarned ? [/^service web has lost the constraint node.hostname==one/] : null;
    t.match(
      await call('POST', path, update),
      { status: 200, body: { Warnings } },
      JSON.stringify(update),
    );
  }
});

t.test(
  'refuses to start a service before its cutover, and warns of an update that ends its wait',
  async (t) => {
    const waiting = { 'com.docker.shoal.import': '{}' };
    const replicated = (Labels: object, Replicas: number) => ({
      ...BODY,
      Labels,
      Mode: { Replicated: { Replicas } },
    });
    const global = (Constraints: readonly string[]) => ({
      ...BODY,
      Labels: waiting,
      Mode: { Global: {} },
      TaskTemplate: { ...BODY.TaskTemplate, Placement: { Constraints } },
    });
    const stopped = global(['node.id==stopped-by-shoal-import']);
    const starts = 'refused';
    const cases = [
      [replicated(waiting, 0), replicated(waiting, 1), starts],
      [stopped, global([]), starts],
      [replicated(waiting, 0), replicated({}, 1), starts],
      [replicated(waiting, 1), replicated({}, 1), /update makes the cutover skip it/],
      [replicated(waiting, 1), replicated(waiting, 2), undefined],
      [replicated(waiting, 0), replicated(waiting, 0), undefined],
      [stopped, stopped, undefined],
      [replicated({}, 0), replicated({}, 1), undefined],
    ] as const;
    for (const [at, [before, after, warning]] of cases.entries()) {
      const { call, backend } = await serve(t);
      await call('POST', '/services/create', before);
      const path = `/services/web/update?version=${backend.serviceObjects[0]?.version}`;
      const expected =
        warning === starts
          ? { status: 409, body: { message: 'waits for its cutover' } }
          : { status: 200, body: { Warnings: warning ? [warning] : null } };
      t.match(await call('POST', path, after), expected, `case ${at}`);
    }
  },
);

t.test('a suspended task is shown as shut down', async (t) => {
  const { backend, call, service } = await withWeb(t);
  const status = { atMs: 1, message: '', suspensions: 1 };
  backend.taskObjects.push(
    taskObject(service, 1, { status: { ...status, state: 'accepted' } }),
    taskObject(service, 2, { status: { ...status, state: 'running' } }),
  );
  const list = async (state: string) => {
    const filters = encodeURIComponent(JSON.stringify({ 'desired-state': [state] }));
    const tasks: { Slot: number; DesiredState: string; Status: { State: string } }[] = JSON.parse(
      (await call('GET', `/tasks?filters=${filters}`)).text,
    );
    return tasks.map(({ Slot, DesiredState, Status }) => [Slot, DesiredState, Status.State]);
  };
  t.strictSame(await list('shutdown'), [[1, 'shutdown', 'shutdown']]);
  t.strictSame(await list('running'), [[2, 'running', 'running']]);
});

t.test('a service has `Behind` only while replicas are outdated', async (t) => {
  const { backend, call } = await withWeb(t);
  const read = async (path: string) =>
    [JSON.parse((await call('GET', path)).text)].flat()[0].Behind;
  t.equal(await read('/services/web'), undefined);
  backend.behind = [{ node: 'shop', nodeId: 'n2', slot: 1, reason: 'preparing', detail: '1 MB' }];
  for (const path of ['/services/web?insertDefaults=true', '/services', '/services?status=true'])
    t.strictSame(await read(path), [
      { Node: 'shop', NodeID: 'n2', Slot: 1, Reason: 'preparing', Detail: '1 MB' },
    ]);
});

t.test('the docker CLI sees a replica that was rolled back alone', async (t) => {
  const { backend, call, service } = await withWeb(t);
  const updateStatus = statusOf('completed', { message: 'update completed' });
  backend.serviceObjects[0] = { ...service, updateStatus };
  backend.behind = [{ node: 'shop', nodeId: 'n2', slot: 1, reason: 'rolled-back', detail: 'bad' }];
  t.equal(
    JSON.parse((await call('GET', '/services/web')).text).UpdateStatus.Message,
    'update completed; outdated on shop (rolled back: bad)',
  );
  for (const [slot, specVersion] of [
    [1, service.specVersion],
    [2, service.specVersion - 1],
  ] as const)
    backend.taskObjects.push(
      taskObject(service, slot, { specVersion: 0, skips: { specVersion, evidence: 'bad' } }),
    );
  const filters = encodeURIComponent(JSON.stringify({ '_up-to-date': ['true'] }));
  const tasks: { Slot: number }[] = JSON.parse(
    (await call('GET', `/tasks?filters=${filters}`)).text,
  );
  t.strictSame(
    tasks.map(({ Slot }) => Slot),
    [1],
    'its progress display can end',
  );
});
