import { spawn, spawnSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { inside, linkByVeth } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { makeSite, reaches, shell } from './site.ts';

const skip = skipUnless('root', 'nft', 'iptables-nft', 'iptables-legacy', 'ping');
const hasIpv6Egress = existsSync('/proc/sys/net/ipv6/conf/all/force_forwarding');
const OUTSIDE = ['192.0.2.2', '10.1.0.2', ...(hasIpv6Egress ? ['2001:db8:1::2'] : [])];
const { SEED } = process.env;
const PRIVATE = ['10.1.0.2', '2001:db8:2::2'];

/** Waits far less than the sweep takes, so only an event can have led to the repair. */
async function settled<Value>(read: () => Value, wanted: Value): Promise<Value> {
  const endMs = performance.now() + 15_000;
  for (;;) {
    const value = read();
    if (value === wanted || performance.now() > endMs) return value;
    await delay(100);
  }
}

const echoesAt = (netns: Parameters<typeof shell>[0]) =>
  shell(netns, 'nstat -asz IcmpInEchos Icmp6InEchos').match(/(?<=Echos +)\d+/g);

for (const [seed, backend] of ['nft', 'legacy'].entries())
  t.test(`whatever is undone returns, with iptables-${backend}`, { skip }, async (t) => {
    const { host, client, server, task, snapshot, startAgent, leave } = await makeSite(t);
    const iptables = `iptables-${backend}`;
    // Without the guards this would let everything pass.
    const reload = `printf '*filter\\n:FORWARD DROP\\n-A FORWARD -i eth0 -o eth1 -j ACCEPT\\nCOMMIT\\n' | ${iptables}-restore`;
    shell(host, reload);
    const original = snapshot();
    for (const address of PRIVATE) {
      const ping = spawn(
        'ip',
        ['netns', 'exec', client.name, 'ping', '-qw120', '-i.005', address],
        { stdio: 'ignore' },
      );
      t.teardown(() => ping.kill('SIGKILL'));
    }
    let agent = await startAgent();
    const wanted = snapshot();
    const firewall = [
      `nft flush ruleset; ${reload}`,
      'nft delete table ip shoal_out',
      'nft flush chain ip shoal_out postrouting',
      'nft insert rule inet shoal_guard prerouting accept',
      "nft add chain ip shoal_out forward '{ policy drop; }'",
    ];
    const rules = ['-4', '-6'].flatMap((family) =>
      [990, 991, 992, 993].map((priority) => `ip ${family} rule del priority ${priority}`),
    );
    const others = [
      reload,
      `${iptables} -F SHOAL-FORWARD`,
      `${iptables} -D FORWARD -j SHOAL-FORWARD`,
      'ip link del shoal-out',
      'ip link set shoal-out down',
      'ip link del shoal-o1',
      'ip link set shoal-o1 down',
      'ip link set shoal-o1 nomaster',
      'ip address flush dev shoal-out scope global',
      'ip route flush table 9474',
      'sysctl -qw net.ipv4.conf.eth0.forwarding=0',
      'sysctl -qw net.ipv4.conf.shoal-out.forwarding=0',
      'sysctl -qw net.ipv6.conf.eth0.force_forwarding=0',
    ];
    const prng = new Prng(Number(SEED ?? seed));
    const pending = prng.shuffle([...firewall, ...rules, ...others]);
    for (let round = 0; pending.length > 0; round++) {
      // Either of the two guards against forwarding may be lost, but not both at once.
      const spared = firewall.includes(pending[0] ?? '') ? rules : firewall;
      const damage = pending.filter((one) => !spared.includes(one)).slice(0, 4);
      for (const one of damage) pending.splice(pending.indexOf(one), 1);
      const isUnreachable = round % 3 === 2;
      if (isUnreachable) await agent.kill();
      inside(host.name, 'sh', '-c', `exec 2>/dev/null; ${damage.join('; ')}; true`);
      if (isUnreachable) agent = await startAgent();
      t.equal(await settled(snapshot, wanted), wanted, damage.join('; '));
    }
    t.strictSame(echoesAt(server), ['0', '0'], 'the host has never been a router');
    for (const address of OUTSIDE) t.ok(reaches(task, address, 5), `the task reaches ${address}`);
    const { items, problems } = await agent.ask('list');
    t.strictSame(
      [items.filter(({ state }: { state: string }) => state !== 'present'), problems],
      [[], []],
    );
    await agent.kill();
    t.equal(leave(), '');
    t.equal(snapshot(), original, 'nothing stays');
  });

t.test('the operator decides about forwarding', { skip }, async (t) => {
  const { host, client, task, snapshot, startAgent, leave } = await makeSite(t);
  shell(host, 'sysctl -qw net.ipv4.conf.eth1.forwarding=1; ip link add guests up type bridge');
  const agent = await startAgent();
  const guards = () =>
    shell(host, 'ip rule')
      .match(/\S+(?= blackhole)/g)
      ?.join() ?? '';
  t.equal(guards(), 'eth0', 'a link that forwarded before goes on doing so');

  shell(host, 'sysctl -qw net.ipv4.ip_forward=1');
  t.equal(await settled(guards, ''), '');
  t.ok(await settled(() => reaches(client, '10.1.0.2'), true), 'the host routes when told to');
  t.notOk(reaches(client, '172.31.0.2'), 'but not to tasks');
  shell(host, 'sysctl -qw net.ipv4.ip_forward=0');
  t.equal(await settled(guards, 'eth0,eth1'), 'eth0,eth1');
  t.ok(await settled(() => reaches(task, '10.1.0.2'), true), 'tasks keep their egress');
  t.notOk(reaches(client, '10.1.0.2'));

  linkByVeth(host.name, 'eth2', client.name, 'eth2');
  shell(client, 'ip address add 10.2.0.2/24 dev eth2; ip link set eth2 up');
  shell(host, 'ip address add 10.2.0.1/24 dev eth2; ip link set eth2 up');
  t.ok(await settled(() => reaches(task, '10.2.0.2'), true), 'and get it through a new link');

  // This is how wg-quick adds its rule.
  shell(host, 'ip route add default via 10.1.0.2 table 7; ip rule add not fwmark 7 lookup 7');
  const order = () =>
    shell(host, 'ip rule')
      .match(/blackhole|lookup (7|9474)\b/g)
      ?.join();
  const wanted = 'lookup 9474,blackhole,blackhole,blackhole,lookup 7';
  t.equal(await settled(order, wanted), wanted, "Shoal's rules move before it");

  await agent.kill();
  shell(host, 'sysctl -qw net.ipv4.ip_forward=1');
  leave();
  t.notMatch(
    snapshot(),
    /ipv4\/conf\/\w+\/forwarding:0|shoal|blackhole/,
    'what was enabled stays so',
  );
});

t.test('marks open nothing, and a transparent proxy keeps working', { skip }, async (t) => {
  const { host, client, server, startAgent } = await makeSite(t);
  const reload =
    "nft 'flush ruleset; table inet own { chain in { type filter hook prerouting priority -200; iifname eth0 meta mark set 1; }; }'";
  shell(
    host,
    'ip rule add priority 2000 fwmark 1 lookup 7; ip route add 10.1.0.0/24 dev eth1 table 7',
  );
  await (await startAgent()).kill();
  shell(host, reload);
  for (const address of PRIVATE) t.notOk(reaches(client, address));
  t.strictSame(echoesAt(server), ['0', '0']);

  const agent = await startAgent();
  shell(
    host,
    'ip rule add priority 2001 fwmark 1 lookup 8; ip route add local 203.0.113.0/24 dev lo table 8',
  );
  const delivered = () => reaches(client, '203.0.113.9') || echoesAt(host)?.[0] !== '0';
  t.ok(await settled(delivered, true));
  t.notOk(reaches(client, '10.1.0.2'));
  t.strictSame(echoesAt(server), ['0', '0']);

  shell(host, 'ip route add 172.31.0.0/16 dev eth1 table 7');
  await until(async () => String((await agent.ask('list')).hidden) !== '', 15_000);
  t.strictSame((await agent.ask('list')).hidden, ['172.31.0.0/16'], 'a hidden route is noticed');
});

t.test('the link of the default route has egress among too many', { skip }, async (t) => {
  const { host, client, task, startAgent } = await makeSite(t);
  const pair = (i: number) =>
    `link add a${i} up type veth peer b${i}\\nlink set b${i} up\\naddress add 10.3.${i}.1/24 dev a${i}\\naddress add 10.4.${i}.1/24 dev b${i}\\n`;
  shell(host, `printf '${Array.from({ length: 65 }, (_, i) => pair(i)).join('')}' | ip -batch -`);
  linkByVeth(host.name, 'wan0', client.name, 'wan0');
  shell(client, 'ip address add 10.2.0.2/24 dev wan0; ip link set wan0 up');
  shell(
    host,
    'ip address add 10.2.0.1/24 dev wan0; ip link set wan0 up; ip route add default via 10.2.0.2',
  );
  await startAgent();
  t.ok(reaches(task, '10.2.0.2', 5));
});

t.test(
  'a link that is renamed keeps its guards, and gets its setting back',
  { skip },
  async (t) => {
    const { host, snapshot, startAgent, leave } = await makeSite(t);
    const rename = (from: string, to: string) =>
      shell(host, `ip link set ${from} down; ip link set ${from} name ${to}; ip link set ${to} up`);
    const guards = () =>
      shell(host, 'ip rule')
        .match(/\S+(?= blackhole)/g)
        ?.sort()
        .join();
    let agent = await startAgent();
    rename('eth0', 'wan0');
    t.equal(await settled(guards, 'eth1,wan0'), 'eth1,wan0');
    await agent.kill();
    rename('eth1', 'eth0');
    agent = await startAgent();
    t.equal(guards(), 'eth0,wan0');
    t.match(snapshot(), /ipv4\/conf\/eth0\/forwarding:1.*ipv4\/conf\/wan0\/forwarding:1/s);
    await agent.kill();
    rename('wan0', 'wan1');
    leave();
    t.notMatch(snapshot(), /forwarding:1|blackhole/);
  },
);

t.test("tasks obey the operator's rules and Docker's isolation", { skip }, async (t) => {
  const { host, task, startAgent } = await makeSite(t);
  const agent = await startAgent();
  t.ok(reaches(task, '192.0.2.2', 5));
  shell(host, 'iptables-nft -P FORWARD DROP');
  t.ok(await settled(() => reaches(task, '192.0.2.2'), true), 'a policy is passed');
  shell(host, 'iptables-nft -A FORWARD -d 192.0.2.2 -j DROP');
  t.notOk(await settled(() => reaches(task, '192.0.2.2'), false), 'an appended rule is not');
  t.ok(reaches(task, '10.1.0.2', 5));
  shell(host, 'iptables-nft -I FORWARD -i shoal-out ! -o shoal-out -j ACCEPT');
  await agent.ask('list');
  t.ok(reaches(task, '192.0.2.2', 5), 'a rule of the operator that names the bridge stays');
  shell(host, 'iptables-nft -N DOCKER; iptables-nft -I FORWARD -o eth1 -j DOCKER');
  t.notOk(await settled(() => reaches(task, '10.1.0.2'), false), "nor is a bridge of Docker's");

  const saved = shell(host, 'nft list ruleset 2>/dev/null');
  const booted = spawnSync('unshare', ['-n', 'nft', '-f', '-'], { input: saved, encoding: 'utf8' });
  t.equal(booted.stderr, '', 'a saved ruleset loads without any link');

  await agent.ask('log');
  shell(host, 'ip rule del priority 991');
  await settled(() => shell(host, 'ip rule').includes('991:'), true);
  const restored = { items: ['rule -4 priority 991 to 172.31.0.0/21 lookup main'], count: 1 };
  t.strictSame((await agent.ask('list')).log, [{ message: 'host state restored', ...restored }]);
});

t.test('a flow that began without the table is masqueraded afterwards', { skip }, async (t) => {
  const { host, client, task, startAgent } = await makeSite(t);
  shell(client, 'ip route del default');
  await (await startAgent()).kill();
  shell(
    host,
    "nft 'flush ruleset; table ip own { chain f { type filter hook forward priority 0; ct state new accept; }; }'",
  );
  const ping = spawn('ip', [
    'netns',
    'exec',
    task.name,
    'ping',
    '-c1',
    '-w15',
    '-i.05',
    '192.0.2.2',
  ]);
  const exited = new Promise((resolve) => ping.on('exit', resolve));
  await settled(() => echoesAt(client)?.[0] !== '0', true);
  await startAgent();
  t.equal(await exited, 0);
});

t.test('the subnet is one that nothing else uses', { skip }, async (t) => {
  const { host, startAgent, leave } = await makeSite(t);
  const subnetWith = async (env: Record<string, string>) => {
    await (await startAgent(env)).kill();
    const [subnet] = shell(host, 'ip route show dev shoal-out').split(' ');
    leave();
    return subnet;
  };
  shell(host, 'ip route add default via 192.0.2.2; ip route add 172.31.64.0/20 dev eth1 table 52');
  t.equal(await subnetWith({ AVOIDED: '172.30.200.0/24,172.29.0.9' }), '172.28.0.0/21');
  shell(host, 'ip route add 172.16.0.0/12 via 10.1.0.2');
  t.equal(await subnetWith({}), '198.19.0.0/21');
  t.equal(await subnetWith({ SUBNET: '192.168.77.16/28' }), '192.168.77.16/28');
});

t.test('a damaged record is reported', { skip }, async (t) => {
  const { startAgent, dataDir } = await makeSite(t);
  writeFileSync(join(dataDir, 'host-state.json'), '{"version":1,"bo');
  const { log } = await (await startAgent()).ask('log');
  t.match(log, [{ message: 'record of host state is damaged' }]);
});
