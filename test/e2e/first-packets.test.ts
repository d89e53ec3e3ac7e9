// The first packet of a published port on its way through the host's firewall, on hosts with rules, NAT and bridges.

import { closeSync } from 'node:fs';
import t, { type Test } from 'tap';
import type { PortItem } from '../../src/api/index.ts';
import { endProxies } from '../../src/data-process/processes.ts';
import { inNetnsOrHere, lockNamespace, openPlainTap } from '../../src/dataplane/io/index.ts';
import { skipWithoutBpf } from '../support/bpf.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { connectIn, datagramsIn, GREETER, GREETER_PORTS } from './support/flow-clients.ts';
import { shared, TestLab } from './support/lab.ts';
import { Netns } from './support/netns.ts';
import { EVENT_TIMEOUT_MS, must } from './support/process.ts';

const skip = skipUnless('lab', 'nft', 'tc', 'ss') || skipWithoutBpf();
const SECOND_ADDRESSES = ['10.213.0.100', 'fd00:213::100'];

interface Status {
  warnings?: string[];
  ingress: { proxiedLinks: { link: string }[] };
}

const specOf = (Name: string, Ports: object[], Labels = {}) => ({
  Name,
  Labels: { 'shoal.outlier': 'off', ...Labels },
  TaskTemplate: {
    ContainerSpec: { Image: 'host', User: 'root', Args: [process.execPath, '-e', GREETER] },
  },
  EndpointSpec: { Ports },
});

const world = shared(async () => {
  const lab = await TestLab.up(t, { nodes: 1, ipv6: true, driver: 'kernel' });
  await lab.call('node1', 'POST', '/services/create', specOf('web', GREETER_PORTS));
  const client = await lab.addHost(t, '10.213.0.200/16', 'fd00:213::200/64');
  const { address, address6 = '', netns } = lab.lab.node('node1');
  const on = (line: string) => must(lab.lab.commandIn('node1', ['sh', '-ec', line]));
  const hosts = [address, address6];
  const ports = () => lab.call('node1', 'GET', '/shoal/v1/ports') as Promise<PortItem[]>;
  const status = () => lab.call('node1', 'GET', '/shoal/v1/status') as Promise<Status>;
  await on(`ip address add ${SECOND_ADDRESSES[0]}/32 dev eth0
    ip address add ${SECOND_ADDRESSES[1]}/128 dev eth0 nodad preferred_lft 0`);
  return { lab, client, netns, on, hosts, ports, status };
});

async function countRepeatedSyns(client: Netns): Promise<number> {
  const [names = [], values = []] = (await client.must(['cat', '/proc/net/netstat']))
    .split('\n')
    .map((line) => line.split(' '));
  return Number(values[names.indexOf('TCPSynRetrans')]);
}

/** Who carries a new connection. The socket is closed, because it might repeat its SYN during a later check. */
async function pathOf(client: Netns, host: string, port = 8080, timeoutMs = EVENT_TIMEOUT_MS) {
  const { on } = await world();
  const ends: (() => unknown)[] = [];
  try {
    const scope = { teardown: (end: () => unknown) => void ends.push(end) };
    const flow = await connectIn(scope, client.path, host, port, { timeoutMs });
    // NAT changes the client's port if conntrack still has an earlier connection from it to the same address.
    const fromClient = `dport = :${flow.socket.localPort} or dport = :${flow.port}`;
    const proxied = await on(`ss -Htn state established '( ${fromClient} )'`);
    if (!(await flow.echoes())) return 'broken';
    return proxied === '' ? 'kernel' : 'proxy';
  } catch {
    return 'none';
  } finally {
    for (const end of ends) end();
  }
}

const untilKernel = (client: Netns, host: string) =>
  until(
    `${host} is on the kernel path`,
    60_000,
    async () => (await pathOf(client, host, 8080, 2000)) === 'kernel',
  );

/** Checks that neither a connection nor a datagram loses its first packet. */
async function checkServed(t: Test, client: Netns, host: string, path: string, port = 8080) {
  const before = await countRepeatedSyns(client);
  t.equal(await pathOf(client, host, port), path, `${host} ${port}`);
  t.equal(await countRepeatedSyns(client), before, 'no SYN is repeated');
  const datagrams = await datagramsIn(t, client.path, host);
  for (const data of ['a', 'b']) {
    const { from, rest } = await datagrams.ask(host, port, data);
    t.same([from, String(rest)], [`${host} ${port}`, data]);
  }
}

/** Until the test ends, the node has this table. */
async function addTable(t: Test, body: string): Promise<void> {
  const { on } = await world();
  await on(`nft 'table inet wall { ${body} }'`);
  t.teardown(() => on('nft delete table inet wall'));
}

const ALLOW_ND = 'meta l4proto ipv6-icmp accept';
const outputChain = (rules: string) =>
  `chain out { type filter hook output priority 0; policy drop; ${ALLOW_ND}; ${rules}; };`;
const natChain = (rules: string) =>
  `chain nat { type nat hook prerouting priority -100; ${rules}; };`;

t.test(
  'a saved ruleset loads on a host without Shoal, and changes nothing',
  { skip },
  async (t) => {
    const { client, hosts, on } = await world();
    for (const host of hosts) await untilKernel(client, host);
    // The elements of sets are saved too.
    const saved = await on(`nft add element ip shoal_ports sent '{ tcp . 80 }'; nft list ruleset`);
    t.match(saved, /table ip6 shoal_ports/);
    const booted = await Netns.make(t);
    await booted.must(['sh', '-ec', `ip link set lo up; nft -f - <<'END'\n${saved}\nEND`]);
    booted.start(t, [process.execPath, '-e', GREETER]);
    await until("the host's own server answers", EVENT_TIMEOUT_MS, () =>
      connectIn(t, booted.path, '127.0.0.1', 80).catch(() => false),
    );

    // Without `flush ruleset`, loading it doubles each rule.
    await on(`nft -f - <<'END'\n${saved}\nEND`);
    for (const host of hosts) await checkServed(t, client, host, 'kernel');
  },
);

t.test('an output chain that accepts only loopback leaves the kernel path', { skip }, async (t) => {
  const { client, hosts, netns, status, on } = await world();
  await addTable(t, outputChain('oif lo accept; ct state established accept'));
  for (const host of hosts) await checkServed(t, client, host, 'kernel');
  const warning = async () => (await status()).warnings?.find((one) => /shoal-ingress/.test(one));
  t.equal(await warning(), undefined);

  // The proxy serves the node's own clients.
  const local = (timeoutMs: number) =>
    connectIn(t, `/run/netns/${netns}`, '127.0.0.1', 8080, { timeoutMs });
  await t.rejects(local(600));
  await until('the status warns', EVENT_TIMEOUT_MS, warning);
  t.match(await warning(), /drops the proxy's connections to tasks \(port 80\)/);
  await on('nft add rule inet wall out oifname shoal-ingress accept');
  await local(EVENT_TIMEOUT_MS);
  t.equal(await warning(), undefined);
});

t.test('if the output chain drops the copy, the proxy serves at once', { skip }, async (t) => {
  const { client, hosts, ports, on } = await world();
  await addTable(t, outputChain('ct state new,established accept'));
  await until('the last copy that passed is forgotten', EVENT_TIMEOUT_MS, async () =>
    on('nft list set ip shoal_ports passed; nft list set ip6 shoal_ports passed').then(
      (sets) => !sets.includes('elements'),
    ),
  );
  for (const host of hosts) await checkServed(t, client, host, 'proxy');
  const refused = async () =>
    (await ports())
      .filter(({ path, pathReason }) => path === 'proxy' && /output on lo/.test(pathReason ?? ''))
      .map(({ port }) => port)
      .sort()
      .join();
  await until('both ports say why', EVENT_TIMEOUT_MS, async () => {
    return (await refused()) === 'tcp/8080,udp/8080';
  });
  await on('nft add rule inet wall out oif lo accept');
  for (const host of hosts) await checkServed(t, client, host, 'kernel');
  await until('no port is refused', EVENT_TIMEOUT_MS, async () => (await refused()) === '');
});

t.test("behind the host's own NAT the proxy serves at once", { skip }, async (t) => {
  const { client, hosts } = await world();
  // Each destination has been used without NAT before.
  for (const host of SECOND_ADDRESSES) await untilKernel(client, host);
  for (const host of hosts) await checkServed(t, client, host, 'kernel', 8081);
  await addTable(
    t,
    natChain(`ip daddr ${SECOND_ADDRESSES[0]} dnat ip to ${hosts[0]}
      ip6 daddr ${SECOND_ADDRESSES[1]} dnat ip6 to ${hosts[1]}
      meta l4proto { tcp, udp } th dport 8081 dnat ip to ${hosts[0]}:8080
      meta l4proto { tcp, udp } th dport 8081 dnat ip6 to [${hosts[1]}]:8080
      meta nfproto ipv4 meta l4proto { tcp, udp } th dport 9000 redirect to :8080`),
  );
  for (const host of SECOND_ADDRESSES) await checkServed(t, client, host, 'proxy');
  for (const host of hosts) {
    await checkServed(t, client, host, 'proxy', 8081);
    await checkServed(t, client, host, 'kernel');
  }
  await checkServed(t, client, hosts[0] as string, 'proxy', 9000);

  // Both connections come from one port, and NAT gives them one destination.
  const range = (ports: string) => client.must(['sysctl', `net.ipv4.ip_local_port_range=${ports}`]);
  t.teardown(() => range('32768 60999'));
  await range('22200 22200');
  for (const port of [9000, 8081]) t.equal(await pathOf(client, hosts[0] as string, port), 'proxy');
});

t.test('a stray SYN leaves a connection with the proxy', { skip }, async (t) => {
  const { client, hosts, on } = await world();
  for (const [i, host] of hosts.entries()) {
    const [localPort, strayPort] = [22_000 + i, 22_100 + i];
    // A changed tag keeps this one connection off the kernel path.
    await on(`nft 'table inet wall { chain early { type filter hook prerouting priority -500;
      meta priority set none; }; }'`);
    const { echoes } = await connectIn(t, client.path, host, 8080, { localPort });
    await on('nft delete table inet wall');
    t.not(await on(`ss -Htn state established 'dport = :${localPort}'`), '');
    await client.must([
      'nft',
      `table inet stray { chain out { type filter hook output priority 0;
        tcp sport ${strayPort} tcp sport set ${localPort}; }; }`,
    ]);
    await t.rejects(
      connectIn(t, client.path, host, 8080, { localPort: strayPort, timeoutMs: 200 }),
    );
    t.ok(await echoes(), host);
  }
});

t.test('a bridge keeps the kernel path, also with br_netfilter', { skip }, async (t) => {
  const { on } = await world();
  const client = await Netns.make(t);
  const hosts = ['10.214.0.1', 'fd00:214::1'];
  await on(`ip link add br7 address 02:00:00:00:00:07 type bridge mcast_snooping 0
    ip link add eth7 master br7 up type veth peer name eth0 netns ${client.name}
    ip link set br7 up`);
  t.teardown(() => on('ip link delete br7'));
  await client.must([
    'sh',
    '-ec',
    `ip address add 10.214.0.2/24 dev eth0; ip address add fd00:214::2/64 dev eth0 nodad
    ip link set eth0 up`,
  ]);
  await on(`ip address add ${hosts[1]}/64 dev br7 nodad
    ip address add ${hosts[0]}/24 dev br7; ip address add 10.214.0.100/24 dev br7`);
  await addTable(
    t,
    `${natChain(`ip daddr 10.214.0.100 dnat ip to ${hosts[0]}`)}
    chain strict { type filter hook prerouting priority 0; tcp flags & syn == 0 ct state new,invalid drop; };
    chain in { type filter hook input priority 0; meta l4proto { tcp, udp } th dport 8081 drop; };`,
  );
  // The folder is missing without the module.
  const hasModule = (await on('ls /proc/sys/net')).includes('bridge');
  for (const value of hasModule ? [0, 1] : [0]) {
    if (hasModule) await on(`echo ${value} | tee /proc/sys/net/bridge/bridge-nf-call-ip*tables`);
    for (const host of hosts) {
      await untilKernel(client, host);
      await checkServed(t, client, host, 'kernel');
      t.equal(await pathOf(client, host, 8081, 200), 'none', 'the input chain applies');
    }
    await checkServed(t, client, '10.214.0.100', 'proxy');
  }
});

const DAMAGES = [
  'nft flush ruleset',
  'nft flush chain ip shoal_ports accepted; nft flush chain ip6 shoal_ports accepted',
  'tc qdisc delete dev lo clsact',
  'tc filter delete dev eth0 ingress',
];

async function untilKernelPath(what: string, timeoutMs: number): Promise<void> {
  const { client, hosts } = await world();
  await until(what, timeoutMs, async () => {
    const paths = await Promise.all(hosts.map((host) => pathOf(client, host)));
    return paths.every((path) => path === 'kernel');
  });
}

t.test('the table and the filters return without the agent', { skip }, async (t) => {
  const { lab, on } = await world();
  await lab.lab.signalAgent('node1', 'SIGSTOP');
  t.teardown(() => lab.lab.signalAgent('node1', 'SIGCONT'));
  for (const damage of DAMAGES) {
    await on(damage);
    // The timers that might find it without an event take longer.
    await t.resolves(untilKernelPath(`repaired after ${damage}`, 15_000), damage);
  }
});

t.test('the status names links that are not Ethernet', { skip }, async (t) => {
  const { lab, netns, on, ports, status } = await world();
  const fd = inNetnsOrHere(`/run/netns/${netns}`, () => openPlainTap('tun7', 'ip'));
  t.teardown(() => closeSync(fd));
  await on('ip address add 10.215.0.1/24 dev tun7; ip link set tun7 up');
  const Ports = [{ TargetPort: 80, PublishedPort: 8090 }];
  await lab.call('node1', 'POST', '/services/create', {
    ...specOf('vpn', Ports, { 'shoal.bind': '10.215.0.1' }),
    Mode: { Replicated: { Replicas: 0 } },
  });
  await until('the port says why', EVENT_TIMEOUT_MS, async () =>
    (await ports()).some(({ pathReason }) => /not Ethernet/.test(pathReason ?? '')),
  );
  t.same((await status()).ingress.proxiedLinks, [
    { link: 'tun7', reason: 'the link is not Ethernet' },
  ]);
  t.equal((await ports()).filter(({ path }) => path === 'kernel').length, 4);
});

t.test('the proxy serves without the table or a filter', { skip }, async (t) => {
  const { lab, netns, client, hosts, on } = await world();
  await lab.lab.stopAgent('node1');
  await endProxies(lab.lab.node('node1').dataDir);
  // While another process has this lock, the node repairs only when it is asked for its state.
  const [locking] = inNetnsOrHere(`/run/netns/${netns}`, () => [lockNamespace('shoal-host-state')]);
  const lock = await locking;
  t.teardown(() => lock?.close());
  await lab.lab.startAgent('node1', { driver: 'kernel' });
  await until('the ports are open', EVENT_TIMEOUT_MS, async () =>
    (await (await world()).ports().catch(() => [])).some(({ path }) => path === 'kernel'),
  );
  for (const damage of DAMAGES) {
    await lab.shoal('node1', 'host', 'show');
    await untilKernelPath(`before ${damage}`, EVENT_TIMEOUT_MS);
    await on(damage);
    for (const host of hosts) await checkServed(t, client, host, 'proxy');
  }
});
