import t from 'tap';
import { sizeText } from '../../../../src/base/docker-units.ts';
import {
  EXPRESSIONS_MAX,
  localBody,
  parseCreate,
} from '../../../../src/features/classic/core/create-request.ts';
import { clusterInfo, systemStatus } from '../../../../src/features/classic/core/info.ts';
import { isImage } from '../../../../src/features/classic/wire/image-name.ts';
import {
  classicLocalNetworks,
  clusterContainer,
  clusterEvent,
  clusterInspect,
  clusterVolumes,
  mergeImages,
  withNamesFor,
} from '../../../../src/features/classic/wire/lists.ts';
import { discoveryLabel, parseDiscovery } from '../../../../src/model/classic.ts';
import { exactly } from '../../../support/exactly.ts';
import { fc } from '../../../support/properties.ts';
import { containerOf, nodeOf } from '../core/nodes.ts';

const TOKEN = '0123456789abcdef0123456789abcdef';
const ORIGIN = {
  id: 'i1',
  name: 'node1',
  ip: '10.0.0.1',
  address: '10.0.0.1:2376',
  cpus: 2,
  memoryBytes: 100,
  labels: { storage: 'ssd' },
};

t.test('moves scheduling expressions from the environment to labels', async (t) => {
  const parsed = parseCreate({
    Image: 'busybox',
    Env: ['A=constraint:x==y', 'constraint:storage==ssd', 'affinity:container!=~web', 'B=1'],
    Labels: { 'com.docker.swarm.constraints': '["node==node1"]', mine: 'yes' },
  });
  if (typeof parsed === 'string') throw new Error(parsed);
  t.match(parsed.body, {
    Env: exactly(['A=constraint:x==y', 'B=1']),
    Labels: {
      mine: 'yes',
      'com.docker.swarm.constraints': '["node==node1","storage==ssd"]',
      'com.docker.swarm.affinities': '["container!=~web"]',
    },
  });
  t.match(parsed.requirements.constraints, exactly([{ key: /^node$/ }, { key: 'storage' }]));
  t.match(
    parsed.requirements.affinities,
    exactly([{ key: 'container', isEqual: false, isSoft: true }]),
  );
});

t.test('rejects malformed expressions with the classic Swarm’s messages', async (t) => {
  const refusal = (...Env: string[]) => parseCreate({ Env });
  t.equal(refusal('constraint:storage=ssd'), 'One of operator ==, != is expected');
  t.equal(refusal('constraint:s==ssd'), "Key 's' is invalid");
  t.equal(refusal('affinity:container==a{b'), "Value 'a{b' is invalid");
  t.equal(refusal('reschedule:sometimes'), 'invalid reschedule policy: sometimes');
  t.equal(refusal('reschedule:off', 'reschedule:off'), 'too many reschedule policies');
  t.type(refusal('reschedule:off'), 'object');
  const many = Array.from({ length: EXPRESSIONS_MAX + 1 }, () => 'constraint:node==a1');
  t.match(refusal(...many), /more than 64/);
});

t.test('reads any create request without throwing', async () => {
  await fc.assert(
    fc.property(fc.anything(), (body) => {
      parseCreate(body);
      parseCreate({ HostConfig: body, Env: body, Labels: body });
    }),
  );
});

t.test('removes node names from the request for an engine', async (t) => {
  const localName = (ref: string) => ref.replace(/^node1\//, '');
  const body = localBody(
    {
      HostConfig: {
        Links: ['node1/db:db'],
        VolumesFrom: ['node1/data:ro'],
        NetworkMode: 'container:node1/db',
      },
      NetworkingConfig: { EndpointsConfig: { 'node1/net': { Aliases: ['x'] } } },
    },
    localName,
  );
  t.strictSame(body, {
    HostConfig: { Links: ['db:db'], VolumesFrom: ['data:ro'], NetworkMode: 'container:db' },
    NetworkingConfig: { EndpointsConfig: { net: { Aliases: ['x'] } } },
  });
});

t.test('docker info lists the nodes', async (t) => {
  const nodes = [
    nodeOf('swarm-node', { address: '10.0.0.2:2376', problem: 'i/o timeout' }),
    nodeOf('swarm-master', {
      address: '10.0.0.1:2376',
      cpus: 1,
      memoryBytes: 1_097_358_704,
      labels: { storagedriver: 'aufs', executiondriver: 'native-0.2' },
      containers: [containerOf('a', { cpus: 0.5, memoryBytes: 1 << 20 }), containerOf('b')],
      images: [{ id: 'x', tags: [] }],
    }),
  ];
  const rows = systemStatus(nodes, 'spread');
  t.strictSame(rows.slice(0, 9), [
    ['Role', 'primary'],
    ['Strategy', 'spread'],
    ['Filters', 'affinity, health, constraint, port, dependency'],
    ['Nodes', '2'],
    [' swarm-master', '10.0.0.1:2376'],
    ['  └ Containers', '2'],
    ['  └ Reserved CPUs', '0.5 / 1'],
    ['  └ Reserved Memory', '1 MiB / 1.022 GiB'],
    ['  └ Labels', 'executiondriver=native-0.2, storagedriver=aufs'],
  ]);
  t.strictSame(rows.slice(9, 11), [
    [' swarm-node', '10.0.0.2:2376'],
    ['  └ Status', 'Unhealthy'],
  ]);
  t.strictSame(rows.at(-1), ['  └ Error', 'i/o timeout']);
  const facts = {
    id: 'i',
    name: 'm',
    version: 'swarm/1',
    kernelVersion: '',
    architecture: '',
    time: '',
  };
  const info = clusterInfo(nodes, rows, facts);
  t.match(info, {
    Containers: 2,
    ContainersRunning: 2,
    Images: 1,
    NCPU: 5,
    MemTotal: 1_097_366_704,
  });
});

t.test('formats sizes with four significant digits', async (t) => {
  const cases = [
    [0, '0 B'],
    [1_023, '1023 B'],
    [1_024, '1 KiB'],
    [536_870_912, '512 MiB'],
    [1_097_358_704, '1.022 GiB'],
  ] as const;
  for (const [bytes, want] of cases) t.equal(sizeText(bytes), want);
});

t.test('combines the lists of all engines', async (t) => {
  const one = clusterContainer(
    {
      Names: ['/web', '/front/db'],
      Ports: [
        { IP: '0.0.0.0', PublicPort: 80 },
        { IP: '::', PublicPort: 80 },
        { PrivatePort: 81 },
        { IP: '127.0.0.1' },
      ],
    },
    ORIGIN,
  );
  t.strictSame(one['Names'], ['/node1/web', '/node1/front/db']);
  t.strictSame(one['Ports'], [
    { IP: '10.0.0.1', PublicPort: 80 },
    { PrivatePort: 81 },
    { IP: '127.0.0.1' },
  ]);
  const inspected = clusterInspect(
    {
      Name: '/web',
      NetworkSettings: { Ports: { '80/tcp': [{ HostIp: '' }, { HostIp: '::' }], '81/tcp': null } },
    },
    ORIGIN,
  );
  t.match(inspected, {
    Name: '/web',
    Node: { ID: 'i1', IP: '10.0.0.1', Addr: '10.0.0.1:2376', Name: 'node1', Cpus: 2 },
    NetworkSettings: { Ports: { '80/tcp': exactly([{ HostIp: '10.0.0.1' }]), '81/tcp': null } },
  });
  t.match(
    mergeImages([
      [{ Id: 'a', RepoTags: ['x:1'], Created: 1 }],
      [
        { Id: 'a', RepoTags: ['x:1', 'y:1'], Created: 1 },
        { Id: 'b', Created: 2 },
      ],
    ]),
    exactly([{ Id: 'b' }, { Id: 'a', RepoTags: exactly(['x:1', 'y:1']) }]),
  );
  const value = {
    Volumes: [
      { Name: 'v', Driver: 'local' },
      { Name: 'nfs', Driver: 'other' },
    ],
  };
  const other = { ...ORIGIN, name: 'node2' };
  const volumes = clusterVolumes([
    { origin: ORIGIN, value },
    { origin: other, value },
  ]);
  t.strictSame(
    volumes.map(({ Name }) => Name),
    ['node1/v', 'nfs', 'node2/v'],
  );
  t.strictSame(
    classicLocalNetworks(
      [
        { Name: 'bridge', Scope: 'local' },
        { Name: 'mesh', Scope: 'swarm' },
      ],
      ORIGIN,
    ),
    [{ Name: 'node1/bridge', Scope: 'local' }],
  );
});

t.test('adds the node to events', async (t) => {
  const line = JSON.stringify({ from: 'busybox', Actor: { Attributes: { name: 'web' } } });
  t.match(JSON.parse(clusterEvent(line, ORIGIN) ?? ''), {
    from: 'busybox node:node1',
    node: { Name: 'node1', Ip: '10.0.0.1' },
    Actor: { Attributes: { name: 'web', 'node.name': 'node1' } },
  });
  t.equal(clusterEvent('{"scope":"swarm"}', ORIGIN), undefined);
  t.equal(clusterEvent('{', ORIGIN), undefined);
});

t.test('supports token discovery only', async (t) => {
  t.strictSame(parseDiscovery(`token://${TOKEN}`), { token: TOKEN });
  t.strictSame(parseDiscovery(`token://discovery.example/v1/${TOKEN}`), { token: TOKEN });
  t.strictSame(parseDiscovery(TOKEN), { token: TOKEN });
  t.match(parseDiscovery('token://abc'), /is not a discovery token/);
  t.match(parseDiscovery('consul://10.0.0.1:8500/x'), /^consul:\/\/ discovery is not supported/);
  t.equal(discoveryLabel(TOKEN), `com.docker.shoal.discovery.${TOKEN}`);
});

t.test('matches image names', async (t) => {
  const image = { id: 'sha256:abcdef', tags: ['busybox:latest', 'h:5000/a:1'] };
  for (const ref of ['busybox', 'busybox:latest', 'h:5000/a:1', 'abcd', 'sha256:abcdef'])
    t.ok(isImage(ref, image), ref);
  for (const ref of ['busy', 'busybox:1', 'h:5000/a', 'ab']) t.notOk(isImage(ref, image), ref);
});

t.test('adds a name without the node only for docker CLIs that would show none', async (t) => {
  const Names = ['/node1/app/db', '/node1/db'];
  for (const agent of ['Docker-Client/29.5.2 (linux)', 'Docker-Client/30.0.0-rc.1 (darwin)'])
    t.strictSame(withNamesFor(agent, [{ Names }]), [{ Names: [...Names, '/db'] }], agent);
  for (const agent of ['Docker-Client/28.5.2 (linux)', 'docker-sdk-python/29.0', ''])
    t.strictSame(withNamesFor(agent, [{ Names }]), [{ Names }], agent);
});
