import t from 'tap';
import { selectViews, withoutViewFilters } from '../../src/api/core/container-filters.ts';
import { withNetworkStats } from '../../src/api/io/container-stats.ts';
import { encodeLines } from '../../src/api/wire/log-frames.ts';
import { expandVolumesFrom, readVolumesFrom } from '../../src/api/wire/volumes-from.ts';
import { parseInterfaceCounters } from '../../src/base/io/interface-counters.ts';

function filtersOf(query: string) {
  const all = new URLSearchParams(query);
  return new Map([...all.keys()].map((key) => [key, all.getAll(key)]));
}

t.test('filters the views of containers', async (t) => {
  const task = {
    Labels: { 'com.docker.swarm.task.id': 't' },
    Ports: [{ PrivatePort: 80, PublicPort: 8080, Type: 'tcp' }],
    Mounts: [{ Name: 'data', Source: '/volumes/data', Destination: '/data' }],
    NetworkSettings: { Networks: { mesh: { NetworkID: 'abcd' } } },
  };
  const plain = {
    Labels: null,
    Ports: [{ PrivatePort: 53, Type: 'udp' }],
    Mounts: [{ Source: '/srv', Destination: '/data' }],
  };
  const select = (query: string) => selectViews([task, plain], filtersOf(query));
  for (const [wanted, queries] of [
    [
      [task],
      'is-task=true publish=8080 publish=8000-9000/tcp expose=80 volume=data network=mesh network=ab',
    ],
    [[plain], 'is-task=false is-task=0 expose=53/udp volume=/srv'],
    [[task, plain], 'volume=/data publish=8080&expose=53/udp expose=80&expose=53/udp'],
    [[], 'publish=80 publish=53/udp expose=53 network=me is-task=0&volume=data'],
  ] as const)
    for (const query of queries.split(' ')) {
      t.strictSame(select(query), wanted, query);
      t.strictSame(withoutViewFilters(filtersOf(`${query}&name=a`)), filtersOf('name=a'));
    }
  t.throws(() => select('is-task=maybe'), /invalid filter/);
  t.ok(withoutViewFilters(filtersOf('publish=x')).has('publish'), 'the engine rejects it');
});

t.test("expands --volumes-from with the engine's precedence", async (t) => {
  const volume = (Name: string, Destination: string, RW = true) => ({
    Type: 'volume',
    Name,
    Destination,
    RW,
    Driver: 'nfs',
  });
  const views: Record<string, unknown> = {
    a: {
      Mounts: [volume('a1', '/1'), volume('a2', '/2', false)],
      HostConfig: { Mounts: [{ Target: '/1/', VolumeOptions: { Subpath: 'part' } }] },
    },
    b: { Mounts: [{ Type: 'bind', Source: '/srv', Destination: '/1', RW: true }] },
  };
  const expand = (VolumesFrom: string[], own = {}) => {
    const body = { HostConfig: { VolumesFrom, ...own } };
    const sources = readVolumesFrom(body).map(({ ref, mode }) => ({ view: views[ref], mode }));
    return expandVolumesFrom(body, sources)['HostConfig'] as { Mounts: Record<string, unknown>[] };
  };
  const summary = (...request: Parameters<typeof expand>) =>
    expand(...request)
      .Mounts.map(({ Source, ReadOnly }) => `${Source}${ReadOnly ? ':ro' : ''}`)
      .join(' ');
  t.equal(summary(['a:rw']), 'a1 a2:ro');
  t.equal(summary(['a:ro,z']), 'a1:ro a2:ro');
  t.equal(summary(['a', 'b']), '/srv a2:ro');
  t.equal(summary(['b', 'a']), 'a1 a2:ro');
  t.equal(summary(['a'], { Binds: ['x:/1/:ro'], Tmpfs: { '/2': '' } }), '');
  t.equal(summary(['a'], { Mounts: [{ Source: 'x', Target: '/2' }] }), 'a1 x');
  t.strictSame(expand(['a']).Mounts[0]?.['VolumeOptions'], {
    NoCopy: true,
    Subpath: 'part',
    DriverConfig: { Name: 'nfs' },
  });
  t.notOk('VolumesFrom' in expand(['a']));
  t.throws(() => expand(['a:readonly']), /invalid mode: readonly/);
});

t.test('replaces the network counters of a sample, and keeps its 64-bit numbers', async (t) => {
  const counters = parseInterfaceCounters('header\n eth0: 1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0\n');
  const rx = { rx_bytes: 1, rx_packets: 2, rx_errors: 3, rx_dropped: 4 };
  const eth0 = { ...rx, tx_bytes: 5, tx_packets: 6, tx_errors: 7, tx_dropped: 8 };
  const limit = '"pids_stats":{"limit":18446744073709551615}';
  const olds = ['null', '{}', '{"a":{"rx_bytes":0},"b":{}}'].map((old) => `"networks":${old}`);
  for (const members of [limit, ...olds.flatMap((old) => [`${old},${limit}`, `${limit},${old}`])]) {
    const sample = withNetworkStats(`{${members}}`, counters);
    t.strictSame(JSON.parse(sample).networks, { eth0 }, members);
    t.ok(sample.includes(limit));
  }
  t.equal(withNetworkStats(`{${limit}}`, []), `{${limit}}`);
});

t.test("sorts a line's attributes among the ids, which they cannot replace", async (t) => {
  const line = {
    stream: 'stdout',
    atNs: 0n,
    data: Buffer.from('x\n'),
    nodeId: 'n',
    serviceId: 's',
    taskId: 't',
  } as const;
  const lines = [{ ...line, attributes: 'z=1 2,com.docker.swarm.task.id=other,a=b%2Cc' }, line];
  const ids = 'com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t';
  const bytes = encodeLines(lines, { timestamps: false, details: true, framed: false });
  t.equal(Buffer.from(bytes).toString(), `a=b%2Cc,${ids},z=1+2 x\n${ids} x\n`);
});
