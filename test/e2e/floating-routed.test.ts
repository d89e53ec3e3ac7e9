import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import {
  askEcho,
  describeAddress,
  echoService,
  findHolders,
  inNode,
  readOverview,
  untilAnswer,
} from './support/floating.ts';
import { scratch, TestLab } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { start, type Teardown } from './support/process.ts';

const FRR = '/usr/lib/frr';
const skip = skipUnless('lab', 'docker', 'bird') || (!existsSync(`${FRR}/bgpd`) && 'needs frr');
const ADDRESSES = ['198.51.100.10', '2001:db8:100::10'];
const [ROUTER, ROUTER6] = ['10.213.0.1', 'fd00:213::1'];
const BGP_MS_MAX = 60_000;

const ROUTER_CONFIG = `frr defaults datacenter
router bgp 65000
 bgp router-id ${ROUTER}
 no bgp default ipv4-unicast
 neighbor nodes4 peer-group
 neighbor nodes6 peer-group
 neighbor nodes4 remote-as 65001
 neighbor nodes6 remote-as 65001
 neighbor nodes4 bfd
 neighbor nodes6 bfd
 bgp listen range 10.213.0.0/24 peer-group nodes4
 bgp listen range fd00:213::/64 peer-group nodes6
 address-family ipv4 unicast
  neighbor nodes4 activate
 exit-address-family
 address-family ipv6 unicast
  neighbor nodes6 activate
 exit-address-family
`;

/** Changes only what the file's first lines ask the operator to change. */
const readShipped = (name: string, routerId = '') =>
  readFileSync(join(packageRoot(), 'packaging/routing', name), 'utf8')
    .replace('192.0.2.11', routerId)
    .replaceAll('192.0.2.1', ROUTER)
    .replaceAll('2001:db8::1', ROUTER6);

type Enter = (command: readonly string[]) => readonly string[];

async function startFrr(t: Teardown, dir: string, enter: Enter, config: string): Promise<void> {
  mkdirSync(dir);
  // The daemons change to the user frr.
  chmodSync(dir, 0o777);
  writeFileSync(join(dir, 'frr.conf'), config);
  for (const daemon of ['zebra', 'bfdd', 'bgpd']) {
    const files = ['-f', join(dir, 'frr.conf'), '-i', join(dir, `${daemon}.pid`)];
    const sockets = ['--vty_socket', dir, '-P', '0', '-z', join(dir, 'zserv')];
    const own = daemon === 'bfdd' ? ['--bfdctl', join(dir, 'bfd')] : [];
    start(t, enter([`${FRR}/${daemon}`, ...files, ...sockets, ...own]));
    await until(`${daemon} runs`, BGP_MS_MAX, () => existsSync(join(dir, `${daemon}.vty`)));
  }
}

t.test('BIRD and FRR announce a routed address to a router with ECMP', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 3, ipv6: true });
  const dir = scratch(t);
  chmodSync(dir, 0o755);
  const router = await lab.addHost(t, `${ROUTER}/24`, `${ROUTER6}/64`);
  const client = await Netns.make(t);
  const configure = (host: Netns, ...lines: string[]) =>
    host.must(['ip', '-batch', '-'], { input: lines.join('\n') });
  await configure(
    router,
    `link add eth1 type veth peer name eth0 netns ${client.name}`,
    ...['link set eth1 up', 'addr add 203.0.113.1/24 dev eth1'],
    'addr add 2001:db8:200::1/64 dev eth1 nodad',
  );
  await configure(
    client,
    ...['link set eth0 up', 'addr add 203.0.113.2/24 dev eth0'],
    'addr add 2001:db8:200::2/64 dev eth0 nodad',
    ...['route add default via 203.0.113.1', 'route add default via 2001:db8:200::1'],
  );
  await router.must([
    ...['sysctl', '-q', 'net.ipv4.ip_forward=1', 'net.ipv6.conf.all.forwarding=1'],
    ...['net.ipv4.fib_multipath_hash_policy=1', 'net.ipv6.fib_multipath_hash_policy=1'],
  ]);
  await startFrr(t, join(dir, 'router'), (argv) => router.argv(argv), ROUTER_CONFIG);
  writeFileSync(join(dir, 'bird.conf'), readShipped('bird.conf'));
  for (const { name, address } of lab.lab.nodes) {
    const enter: Enter = (argv) => lab.lab.commandIn(name, argv);
    for (const via of [ROUTER, ROUTER6])
      await inNode(lab, name, 'ip', 'route', 'add', 'default', 'via', via);
    if (name === 'node3')
      await startFrr(t, join(dir, name), enter, readShipped('frr.conf', address));
    else start(t, enter(['bird', '-f', '-c', join(dir, 'bird.conf'), '-s', join(dir, name)]));
  }
  const docker = (...args: readonly string[]) => lab.dockerMust('node1', ...args);
  const routed = ['--label', 'shoal.address.mode=routed', '--constraint', 'node.role==manager'];
  await docker(...echoService('web', ADDRESSES.join(), ...routed));

  const untilNextHops = async (count: number) => {
    for (const address of ADDRESSES) {
      const argv = ['ip', address.includes(':') ? '-6' : '-4', 'route', 'show', address];
      await until(`the router has ${count} next hops to ${address}`, BGP_MS_MAX, async () => {
        return ((await router.must(argv)).match(/ via /g)?.length ?? 0) === count;
      });
    }
  };
  const expectAnswers = async (text: string) => {
    for (const address of ADDRESSES) {
      await untilAnswer(client, address, 'web');
      const answers = new Set<string>();
      for (let i = 0; i < 30; i++) answers.add(await askEcho(client, address, 'tcp', 10));
      t.strictSame([...answers], ['web'], `${address}: ${text}`);
    }
  };

  await untilNextHops(3);
  await expectAnswers('three nodes serve');
  const { nodes } = await readOverview(lab);
  t.ok(
    nodes.every(({ ports }) => ports.some(({ flows }) => flows > 0)),
    'each node gets flows',
  );
  t.match(await describeAddress(lab, '198.51.100.10'), { holders: ['node1', 'node2', 'node3'] });

  for (const name of ['node2', 'node3'])
    await docker('node', 'update', '--availability', 'drain', name);
  await untilNextHops(1);
  await expectAnswers('drained nodes are withdrawn');
  for (const name of ['node2', 'node3'])
    await docker('node', 'update', '--availability', 'active', name);
  await untilNextHops(3);

  const wire = lab.lab.node('node2').netns.replace(/node2$/, 'wire');
  const startMs = performance.now();
  for (const name of ['node2', 'node3'])
    await router.must(['ip', '-n', wire, 'link', 'set', `p-${name}`, 'nomaster']);
  await untilNextHops(1);
  t.comment(`lost nodes left the routes after ${Math.round(performance.now() - startMs)} ms`);
  await expectAnswers('lost nodes are withdrawn');

  await docker('service', 'scale', '--detach', 'web=0');
  await untilNextHops(0);
  t.notOk((await findHolders(lab, '198.51.100.10', 'lo')).includes('node1'), 'no task, no route');
});
