// The same scenarios for every executor of services: VIP and published port, TCP and UDP, IPv4 and IPv6. Where the
// executors differ, the table in docs/internals/data-path.md has a row.

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import t, { type Test } from 'tap';
import { skipWithoutBpf } from '../support/bpf.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { connectIn, datagramsIn, GREETER, GREETER_PORTS, nodesOf } from './support/flow-clients.ts';
import { hostOf, shared, TestLab } from './support/lab.ts';
import { EVENT_TIMEOUT_MS } from './support/process.ts';

const skip = skipUnless('lab', 'nft') || skipWithoutBpf();
const CLIENT = ['10.213.0.200', 'fd00:213::200'] as const;
/** The drivers of each node, and the executors that they give it. */
const NODES = [
  { node: 'node1', driver: 'kernel', ingress: 'auto', vip: 'kernel', port: 'kernel' },
  { node: 'node2', driver: 'native', ingress: 'native', vip: 'vtep', port: 'native proxy' },
  { node: 'node3', driver: 'portable', ingress: 'portable', vip: 'vtep', port: 'portable proxy' },
] as const;
const ALL = NODES.map(({ node }) => node);

interface FlowKind {
  name: string;
  executor: (typeof NODES)[number]['vip' | 'port'];
  isVip: boolean;
  netns: string;
  host: string;
  /** For the tasks' port 80; the next is for 81. */
  port: number;
  own: string;
}
interface Task {
  NodeID: string;
  Status: { State: string };
  NetworksAttachments: { Addresses: string[]; IPv6Addresses?: string[] }[];
}

const specOf = (Constraints: string[] = []) => ({
  Name: 'web',
  Labels: { 'shoal.outlier': 'off', 'shoal.drain': '100ms' },
  Mode: { Global: {} },
  TaskTemplate: {
    ContainerSpec: {
      Image: 'host',
      User: 'root',
      Args: [process.execPath, '-e', GREETER],
      Env: ['HOST={{.Node.Hostname}}'],
    },
    Networks: [{ Target: 'mesh' }],
    Placement: { Constraints },
  },
  EndpointSpec: { Ports: GREETER_PORTS },
});

const connect = (t: Test, { netns, host, port }: FlowKind, options = {}) =>
  connectIn(t, netns, host, port, options);
const ask = async (t: Test, { netns, host, port }: FlowKind, timeoutMs?: number) =>
  (await datagramsIn(t, netns, host)).ask(host, port, 'x', timeoutMs);

const world = shared(async () => {
  const lab = await TestLab.up(t, { nodes: NODES.length, ipv6: true }, (index) => [
    ...['--data-path-driver', NODES[index]?.driver ?? ''],
    ...['--ingress-driver', NODES[index]?.ingress ?? ''],
  ]);
  await lab.createNetwork('mesh', {
    EnableIPv6: true,
    IPAM: { Config: [{ Subnet: '10.60.0.0/24' }, { Subnet: 'fd00:60::/64' }] },
  });
  await lab.call('node1', 'POST', '/services/create', specOf(['node.labels.out!=yes']));
  const outside = await lab.addHost(t, `${CLIENT[0]}/16`, `${CLIENT[1]}/64`);
  const { Endpoint } = (await lab.call('node1', 'GET', '/services/web')) as {
    Endpoint: { VirtualIPs: { Addr: string; IPv6Addr: string }[] };
  };
  const vip = Endpoint.VirtualIPs.find(({ Addr }) => Addr.startsWith('10.60.'));
  const ways: FlowKind[] = [];
  for (const { node, ...executors } of NODES) {
    const { netns, attached } = await lab.addEndpoint(t, node, 'mesh', { name: `on-${node}` });
    const { address, address6 = '' } = lab.lab.node(node);
    for (const [i, family] of ['IPv4', 'IPv6'].entries())
      ways.push(
        {
          name: `${node}: VIP, ${executors.vip}, ${family}`,
          executor: executors.vip,
          isVip: true,
          netns: netns.path,
          host: hostOf([vip?.Addr, vip?.IPv6Addr][i]),
          port: 80,
          own: hostOf(attached.addresses[i]),
        },
        {
          name: `${node}: published port, ${executors.port}, ${family}`,
          executor: executors.port,
          isVip: false,
          netns: outside.path,
          host: [address, address6][i] ?? '',
          port: 8080,
          own: CLIENT[i] ?? '',
        },
      );
  }
  for (const way of ways)
    await until(`${way.name} uses all tasks`, 60_000, async () => {
      const nodes = await nodesOf(3, () => connect(t, way, { timeoutMs: 2000 })).catch(() => []);
      return new Set(nodes).size === 3;
    });
  const tasks = (await lab.call('node1', 'GET', '/tasks')) as Task[];
  const addresses = tasks.flatMap((task) =>
    task.NetworksAttachments.flatMap(({ Addresses, IPv6Addresses = [] }) =>
      [...Addresses, ...IPv6Addresses].map(hostOf),
    ),
  );
  const exclude = async (node: string) => {
    const { ID, Version, Spec } = (await lab.call('node1', 'GET', `/nodes/${node}`)) as {
      ID: string;
      Version: { Index: number };
      Spec: object;
    };
    const path = `/nodes/${ID}/update?version=${Version.Index}`;
    await lab.call('node1', 'POST', path, { ...Spec, Labels: { out: 'yes' } });
  };
  return { lab, ways, addresses, exclude };
});

/** Runs the scenario for each way in turn. */
function scenario(
  name: string,
  run: (t: Test, way: FlowKind) => Promise<void>,
  isFor = (_: FlowKind) => true,
) {
  t.test(name, { skip }, async (t) => {
    for (const way of (await world()).ways.filter(isFor))
      await t.test(way.name, (t) => run(t, way));
  });
}

t.test('each node runs the executors under test', { skip }, async (t) => {
  const { lab } = await world();
  for (const { node, driver, port } of NODES) {
    t.equal((await lab.status(node)).dataPath.driver, driver);
    const ports = (await lab.call(node, 'GET', '/shoal/v1/ports')) as { path: string }[];
    t.same(
      ports.map(({ path }) => path),
      new Array(4).fill(port === 'kernel' ? 'kernel' : 'proxy'),
    );
  }
});

scenario('new flows use every task', async (t, way) => {
  // The threads of the native proxy take their turns apart.
  t.same([...new Set(await nodesOf(9, () => connect(t, way)))], ALL);
  t.same([...new Set(await nodesOf(9, () => ask(t, way)))], ALL);
});

scenario('the task sees the client, and the client sees the frontend', async (t, way) => {
  const [connection, datagram] = [await connect(t, way), await ask(t, way)];
  t.equal(connection.address, way.own);
  t.equal(datagram.address === way.own, way.executor !== 'portable proxy');
  t.equal(datagram.from, `${way.host} ${way.port}`);
});

scenario(
  'a connection carries a megabyte, also after the client has closed its side',
  async (t, way) => {
    const { socket } = await connect(t, way);
    const data = randomBytes(1e6);
    const parts: Buffer[] = [];
    socket.on('data', (part: Buffer) => parts.push(part)).end(data);
    await once(socket, 'end');
    t.ok(Buffer.concat(parts).equals(data));
  },
);

scenario('datagrams of any size are one peer for one task', async (t, way) => {
  const client = await datagramsIn(t, way.netns, way.host);
  const peers = new Set<string>();
  for (const data of [10, 0, 1440, 5000, 10, 30_000].map((size) => randomBytes(size))) {
    const { node, address, port, rest } = await client.ask(way.host, way.port, data);
    t.ok(rest.equals(data), `${data.length} bytes`);
    peers.add(`${node} ${address} ${port}`);
  }
  t.equal(peers.size, 1, `${[...peers]}`);
});

scenario(
  'one client port serves a VIP and its tasks at once',
  async (t, way) => {
    const tasks = (await world()).addresses.filter((own) => own.startsWith(way.host.slice(0, 6)));
    const firstPort = way.host.includes(':') ? 62_000 : 61_000;
    for (const [localPort, hosts] of [
      [firstPort, [way.host, ...tasks]],
      [firstPort + 1, [...tasks, way.host]],
      [firstPort - 40_000, [way.host, ...tasks]],
    ] as const) {
      const open: Awaited<ReturnType<typeof connect>>[] = [];
      for (const host of hosts) open.push(await connect(t, { ...way, host }, { localPort }));
      for (const { echoes } of open) t.ok(await echoes());
      const client = await datagramsIn(t, way.netns, way.host);
      for (const host of [...hosts, ...hosts])
        t.equal((await client.ask(host, 80)).from, `${host} 80`);
    }
  },
  ({ isVip }) => isVip,
);

t.test('a task that refuses a connection costs another attempt', { skip }, async (t) => {
  const { ways } = await world();
  const [first] = ways as [FlowKind];
  const client = await datagramsIn(t, first.netns, first.host);
  const { node: closed } = await client.ask(first.host, first.port, 'close');
  for (const way of ways) {
    const nodes = await nodesOf(6, () =>
      connect(t, { ...way, port: way.port + 1 }).catch(({ code }) => ({ node: code })),
    );
    // Behind a VIP, the client of a task that may listen on IPv4 only tries that itself.
    const isRefused = way.executor === 'vtep' || (way.isVip && way.host.includes(':'));
    t.same(
      [...new Set(nodes)],
      [...(isRefused ? ['ECONNREFUSED'] : []), ...ALL.filter((node) => node !== closed)],
      way.name,
    );
  }
});

t.test(
  'when a task is removed, UDP flows move and only its connections end',
  { skip },
  async (t) => {
    const { ways, exclude } = await world();
    const flows = [];
    for (const way of ways)
      for (let i = 0; i < 3; i++) {
        const client = await datagramsIn(t, way.netns, way.host);
        const { node } = await client.ask(way.host, way.port);
        flows.push({ way, client, node, connection: await connect(t, way) });
      }
    await exclude('node3');
    for (const { way, client, node, connection } of flows) {
      const answering = () =>
        client.ask(way.host, way.port, 'x', 500).then(
          (answer) => answer.node,
          () => 'node3',
        );
      if (node === 'node3')
        await until(way.name, EVENT_TIMEOUT_MS, async () => (await answering()) !== 'node3');
      else t.equal((await client.ask(way.host, way.port)).node, node, way.name);
      if (connection.node !== 'node3') t.ok(await connection.echoes(), way.name);
      else await until(way.name, EVENT_TIMEOUT_MS, () => !connection.socket.resume().readable);
    }
  },
);

t.test('without tasks a connection fails at once', { skip }, async (t) => {
  const { ways, exclude } = await world();
  for (const node of ['node1', 'node2']) await exclude(node);
  for (const way of ways)
    await until(`${way.name} refuses`, EVENT_TIMEOUT_MS, () =>
      connect(t, way, { timeoutMs: 900 }).then(
        () => false,
        ({ code }) => code === 'ECONNREFUSED' || code === 'ECONNRESET',
      ),
    );
  t.pass('all ways have refused');
});
