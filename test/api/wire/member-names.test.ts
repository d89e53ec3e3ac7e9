import t from 'tap';
import { connectRequest, requestedEndpoints } from '../../../src/api/wire/engine-json.ts';
import { engineRequest } from '../../../src/api/wire/member-names.ts';
import { readNetworkSpec } from '../../../src/api/wire/network-requests.ts';
import { readServiceSpec } from '../../../src/api/wire/service-requests.ts';
import { exactly } from '../../support/exactly.ts';
import { call, serve } from '../harness.ts';

/** The value with the first letter of each member name in lower case, as some Python clients send it. */
function lowered(value: unknown, keep: ReadonlySet<string>): unknown {
  if (Array.isArray(value)) return value.map((one) => lowered(one, keep));
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, member]) => [
      name.slice(0, 1).toLowerCase() + name.slice(1),
      keep.has(name) ? member : lowered(member, keep),
    ]),
  );
}

const MAPS = new Set(['Labels', 'Sysctls', 'Options', 'DriverOpts']);

t.test('reads a service spec with member names in any letter case', async (t) => {
  const body = {
    Name: 'web',
    Labels: { Owner: 'Ann', owner: 'bob' },
    TaskTemplate: {
      ContainerSpec: {
        Image: 'nginx',
        Labels: { Image: 'x' },
        Env: ['A=1'],
        TTY: true,
        Mounts: [
          { Type: 'volume', Source: 'v', Target: '/v', VolumeOptions: { Labels: { Name: 'N' } } },
        ],
        Secrets: [{ SecretID: 's', SecretName: 'n', File: { Name: 'f', UID: '0', GID: '0' } }],
        Privileges: { NoNewPrivileges: true, Seccomp: { Mode: 'unconfined' } },
      },
      Resources: { Limits: { NanoCPUs: 5e8, MemoryBytes: 1 << 20 } },
      RestartPolicy: { Condition: 'none', MaxAttempts: 3 },
      Placement: { Preferences: [{ Spread: { SpreadDescriptor: 'node.id' } }] },
      Networks: [{ Target: 'front', DriverOpts: { Name: 'N' } }],
      LogDriver: { Name: 'syslog', Options: { Tag: 'T' } },
    },
    Mode: { Replicated: { Replicas: 3 } },
    UpdateConfig: { Parallelism: 2, Order: 'start-first' },
    EndpointSpec: { Mode: 'dnsrr', Ports: [{ TargetPort: 80, PublishMode: 'host' }] },
  };
  const spec = readServiceSpec(body);
  t.same(spec.mode, { kind: 'replicated', replicas: 3 });
  t.same(readServiceSpec(lowered(body, MAPS)), spec);
  t.same(readServiceSpec(JSON.parse(JSON.stringify(body).replaceAll('"Replic', '"rEPLIC'))), spec);
});

t.test('prefers the exact name, and ignores unknown members', async (t) => {
  const network = readNetworkSpec({ name: 'other', Name: 'front', NAME: 'third', nope: 1 });
  t.equal(network.name, 'front');
});

t.test('keeps the keys of maps', async (t) => {
  const body = {
    name: 'n',
    labels: { NAME: 'a', Name: 'b' },
    ipam: { config: [{ subnet: '10.9.0.0/24' }] },
  };
  const { labels, ipam } = readNetworkSpec(body);
  t.same(labels, { NAME: 'a', Name: 'b' });
  t.same(ipam, [{ subnet: '10.9.0.0/24' }]);
});

t.test('finds the overlays of a container in any letter case', async (t) => {
  const create = engineRequest({
    hostConfig: { networkMode: 'front', binds: ['/a:/a'], shmSize: 1 },
    networkingConfig: { endpointsConfig: { Front: { aliases: ['db'] } } },
  });
  t.same(
    [...requestedEndpoints(create)],
    [
      ['front', { aliases: [], ip: undefined }],
      ['Front', { aliases: ['db'], ip: undefined }],
    ],
  );
  t.match(create, { HostConfig: { shmSize: 1, Binds: exactly(['/a:/a']) } });
  const connect = engineRequest({
    container: 'c1',
    endpointConfig: { ipamConfig: { ipv4address: '10.0.1.9' } },
  });
  t.same(connectRequest(connect), { container: 'c1', endpoint: { aliases: [], ip: '10.0.1.9' } });
});

t.test('creates what docker-py asks for', async (t) => {
  const { socketPath, backend } = await serve(t);
  const service = {
    name: 'web',
    taskTemplate: { ContainerSpec: { Image: 'host' } },
    mode: { replicated: { Replicas: 3 } },
  };
  t.equal((await call(socketPath, 'POST', '/services/create', service)).status, 201);
  t.same(backend.serviceObjects[0]?.spec.mode, { kind: 'replicated', replicas: 3 });
  const config = { Name: 'c', Data: 'YQ==', templating: { name: 'golang' } };
  t.equal((await call(socketPath, 'POST', '/configs/create', config)).status, 201);
  t.match(backend.configObjects[0]?.spec.templating, { name: 'golang' });
});
