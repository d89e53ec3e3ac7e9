/** What API 1.52 to 1.57 change in the requests that the agent serves itself. */
import t from 'tap';
import { checkEngineOptions } from '../../src/api/core/newer-options.ts';
import { networkStatusJson } from '../../src/api/wire/network-status.ts';
import type { NetworkObject } from '../../src/model/swarm-model.ts';
import { FakeBackend } from './fake-backend.ts';
import { call, serve } from './harness.ts';

t.test('fields come and go with the version', async (t) => {
  const { socketPath } = await serve(t, FakeBackend.manager());
  await call(socketPath, 'POST', '/networks/create', { Name: 'net', Driver: 'overlay' });
  for (const [path, field, expected] of [
    ['/info', 'KernelMemoryTCP', [true, false, false]],
    ['/networks/net', 'Status', [false, true, true]],
    ['/system/df', 'Images', [true, true, false]],
    ['/system/df', 'ImageUsage', [false, true, true]],
  ] as const) {
    const has = async (version: string) =>
      field in ((await call(socketPath, 'GET', `/v${version}${path}`)).body as object);
    t.strictSame(await Promise.all(['1.51', '1.52', '1.57'].map(has)), expected, field);
  }
});

t.test('a service keeps its swap settings', async (t) => {
  const { socketPath } = await serve(t, FakeBackend.manager());
  const Resources = { Limits: { MemoryBytes: 1 << 26 }, SwapBytes: -1, MemorySwappiness: 0 };
  const TaskTemplate = { ContainerSpec: { Image: 'app' }, Resources };
  await call(socketPath, 'POST', '/v1.52/services/create', { Name: 'web', TaskTemplate });
  t.has((await call(socketPath, 'GET', '/v1.52/services/web')).body, {
    Spec: { TaskTemplate: { Resources } },
  });
});

t.test("a network's status counts assigned and reserved addresses", async (t) => {
  const subnets = [
    {
      subnet: '10.1.0.0/24',
      ipRange: '10.1.0.0/28',
      gateway: '10.1.0.1',
      auxAddresses: { a: '10.1.0.99' },
    },
    { subnet: 'fd00::/64', gateway: 'fd00::1' },
  ];
  const virtualIps = [
    { networkId: 'net', address: '10.1.0.3/24' },
    { networkId: 'other', address: '10.1.0.4/24' },
  ];
  const usage = {
    attachments: [{ addresses: ['10.1.0.2/24', 'fd00::2/64'] }],
    services: [{ endpoint: { virtualIps } }],
  };
  const network = { id: 'net', subnets } as unknown as NetworkObject;
  t.strictSame(networkStatusJson(network, usage as never).IPAM.Subnets, {
    '10.1.0.0/24': { IPsInUse: 6, DynamicIPsAvailable: 12 },
    'fd00::/64': { IPsInUse: 3, DynamicIPsAvailable: Number.MAX_SAFE_INTEGER },
  });
});

t.test('an option that an older engine would drop is refused', async (t) => {
  for (const [api, request, body] of [
    ['1.52', 'GET /images/app/get?platform=a&platform=b'],
    ['1.52', 'GET /system/df'],
    ['1.54', 'POST /networks/net/connect', { EndpointConfig: { MacAddress: '02:00:00:00:00:01' } }],
    ['1.56', 'POST /containers/create', { HostConfig: { Umask: 0 } }],
  ] as const) {
    const [method = '', path] = request.split(' ');
    const check = (engine: string, client: string) => () =>
      checkEngineOptions(engine, method, `/v${client}${path}`, body);
    t.throws(check('1.51', '1.57'), { message: `needs API ${api}` }, request);
    t.doesNotThrow(check(api, '1.57'));
    t.doesNotThrow(check('1.51', '1.51'));
  }
});
