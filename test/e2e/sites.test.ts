import { readFileSync } from 'node:fs';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import type { Endpoint } from './support/lab.ts';
import { allReach } from './support/mesh.ts';
import { Topology } from './support/topology.ts';

const skip = skipUnless('lab', 'ping', 'docker', 'nft', 'sysctl');
const TIMEOUT_MS = 45_000;
const NODES = ['hub', 'open', 'nat1', 'nat2', 'tcp'];
const TASK = 'seq 2000; echo done; exec sleep 1000';

interface Task {
  readonly ID: string;
  readonly Status: {
    readonly State: string;
    readonly ContainerStatus?: { readonly ContainerID: string };
  };
}

const tasksOf = (net: Topology) => net.call('hub', 'GET', '/tasks') as Promise<Task[]>;

/** All nodes list each other as alive, and have the same records. */
function untilAgreed(net: Topology, nodes: readonly string[]) {
  const addresses = nodes.map((node) => net.lab.node(node).address).sort();
  let views: unknown;
  const agree = async () => {
    const all = (await Promise.all(nodes.map((node) => net.status(node)))).map(
      ({ members, managerReachable, networks }, i) => ({
        node: nodes[i],
        managerReachable,
        alive: `${members
          .filter(({ state }) => state === 'alive')
          .map(({ address }) => address)
          .sort()}`,
        digest: networks.find(({ name }) => name === 'mesh')?.recordsDigest,
      }),
    );
    views = all;
    return all.every(
      ({ managerReachable, alive, digest }) =>
        managerReachable && alive === `${addresses}` && digest === all[0]?.digest,
    );
  };
  return until(
    'members and records agree',
    { timeoutMs: TIMEOUT_MS, explain: () => JSON.stringify(views) },
    agree,
  );
}

t.jobs = 2;

t.test('sites behind NAT, small MTUs and firewalls', { skip }, async (t) => {
  const net = await Topology.build(t, {
    nodes: ['hub', 'open'],
    sites: {
      r1: { nodes: ['nat1'], nat: 'port-restricted', mtuBytes: 1280 },
      r2: { nodes: ['nat2'], nat: 'symmetric' },
      r3: { nodes: ['tcp'], mtuBytes: 1400 },
    },
  });
  await net.drop('r3', 'forward', 'udp dport 7946');
  await Promise.all([
    net.lab.startAgent('nat2', {
      extraFlags: ['--link-profile', 'wan', '--transfer-bytes-per-second', '100000'],
    }),
    net.startAgents(),
  ]);
  await net.init();
  await Promise.all(NODES.slice(1).map((node) => net.join(node)));
  await net.createNetwork('mesh');
  const service = [
    '--name',
    'talk',
    '--mode',
    'global',
    '--network',
    'mesh',
    '--user=root',
    'host',
    'sh',
    '-c',
    TASK,
  ];
  await net.dockerMust('hub', 'service', 'create', '--detach', ...service);
  const tasks = await until('a task runs on each node', TIMEOUT_MS, async () => {
    const running = (await tasksOf(net)).filter(({ Status }) => Status.State === 'running');
    return running.length === NODES.length && running;
  });
  await untilAgreed(net, NODES);

  await t.test('logs and exec reach all nodes', async (t) => {
    const logs = await net.dockerMust('hub', 'service', 'logs', '--raw', 'talk');
    t.equal(logs.split('\n').length, 2001 * NODES.length);
    const outputs = tasks.map(({ Status }) =>
      net.dockerMust('hub', 'exec', Status.ContainerStatus?.ContainerID ?? '', 'echo', 'in'),
    );
    t.strictSame(
      await Promise.all(outputs),
      NODES.map(() => 'in'),
    );
  });

  await t.test('a worker and the only manager change their addresses', async (t) => {
    const endpoints: Endpoint[] = [];
    for (const name of ['hub', 'open', 'nat1'])
      endpoints.push(await net.addEndpoint(t, name, 'mesh', { name }));
    for (const [node, address] of [
      ['open', '203.0.113.22'],
      ['nat1', '192.168.1.7'],
      ['hub', '203.0.113.11'],
    ] as const) {
      await net.changeAddress(node, address);
      await untilAgreed(net, NODES);
      await until(`the overlay follows ${node}`, TIMEOUT_MS, () => allReach(endpoints));
    }
    // A new network reaches all nodes only over working sessions.
    await net.createNetwork('after');
    const format = '{{.Status.Addr}} {{if .ManagerStatus}}{{.ManagerStatus.Addr}}{{end}}';
    t.equal(
      await net.dockerMust('hub', 'node', 'inspect', '-f', format, 'hub', 'open'),
      '203.0.113.11 203.0.113.11:2377\n203.0.113.22',
    );
    const running = (await tasksOf(net)).filter(({ Status }) => Status.State === 'running');
    t.strictSame(
      running.map(({ ID }) => ID),
      tasks.map(({ ID }) => ID),
      'no task is replaced',
    );
  });
});

t.test('a dual-stack site whose IPv4 is broken', { skip }, async (t) => {
  const net = await Topology.build(t, {
    nodes: ['hub'],
    sites: { r1: { nodes: ['six'] } },
    ipv6: true,
  });
  await net.drop('r1', 'forward', 'meta nfproto ipv4');
  await net.startAgents();
  await net.init();

  const waiting = net.join('six').catch(() => 'cancelled');
  const reason = await until('the join names its problem', TIMEOUT_MS, async () => {
    const { Swarm } = (await net.call('six', 'GET', '/info')) as { Swarm: { Error: string } };
    return Swarm.Error.startsWith('manager') && Swarm.Error;
  });
  t.match(reason, /^manager 203\.0\.113\.1:2377: no answer: .* firewall/);
  await net.call('six', 'POST', '/swarm/leave');
  await waiting;

  await net.join('six', { RemoteAddrs: ['[2001:db8::1]:2377'] });
  await net.createNetwork('mesh');
  const endpoints = await Promise.all(
    ['hub', 'six'].map((name) => net.addEndpoint(t, name, 'mesh', { name })),
  );
  await until('the overlay works over IPv6', TIMEOUT_MS, () => allReach(endpoints));
  const { members } = await net.status('hub');
  t.strictSame(
    members.map(({ address }) => address),
    ['203.0.113.1', '2001:db8:1::1'],
  );

  await net.drop('r1', 'forward', 'tcp dport 2377', 'tcp sport 2377');
  await endpoints[1]?.netns.remove();
  const { stderr } = await net.shoal('six', 'run', '--network', 'mesh', '--', 'true');
  t.match(stderr, /no manager can be reached from this node: manager \S+:2377: no answer/);
  await net.lab.stopAgent('six');
  const log = readFileSync(net.lab.node('six').logFile, 'utf8');
  t.match(log, /detaching.*agent stopped/s, 'an address that cannot be released blocks nothing');
});
