/** Egress follows the host's uplink: its MTU, its address families, its gateways and its firewall. */
import { once } from 'node:events';
import t from 'tap';
import { inside, linkByVeth } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';
import { hold, makeSite, reaches, shell } from './site.ts';

const skip = skipUnless('root', 'nft', 'iptables-nft', 'ping', 'python3');
/** Far shorter than the interval of the sweep, so only an event can have caused the change. */
const eventually = (what: string, isDone: () => boolean) =>
  until(what, { timeoutMs: 30_000, pollMs: 200 }, isDone);

/** Connects to a server in another namespace, and prints the largest packet that each end would send. */
const PACKET_SIZES = `
import ctypes, os, socket, sys
netns, address = sys.argv[1:]
family, headers = (socket.AF_INET6, 72) if ':' in address else (socket.AF_INET, 52)
client = socket.socket(family)
client.settimeout(10)
assert ctypes.CDLL(None).setns(os.open(netns, os.O_RDONLY), 0) == 0
server = socket.create_server((address, 0), family=family)
client.connect(server.getsockname())
print(*(one.getsockopt(6, socket.TCP_MAXSEG) + headers for one in (client, server.accept()[0])), end='')`;

/** Sends a router advertisement with the given lifetime in seconds. */
const ADVERTISE = `
import socket, struct, sys
s = socket.socket(socket.AF_INET6, socket.SOCK_RAW, 58)
s.setsockopt(41, socket.IPV6_MULTICAST_HOPS, 255)
s.sendto(struct.pack('!BxxxxxH8x', 134, int(sys.argv[1])), ('ff02::1', 0, 0, socket.if_nametoindex('eth0')))`;

t.test('a small IPv6-only uplink before Linux 6.17', { skip }, async (t) => {
  const site = await makeSite(t, { hasForceForwarding: false });
  const { host, client, server, task } = site;
  const advertise = (seconds: number) =>
    inside(client.name, 'python3', '-Sc', ADVERTISE, `${seconds}`);
  const hasRouter = () => shell(host, 'ip -6 route show default').includes('proto ra');
  const settings = () =>
    shell(
      host,
      'cd /proc/sys/net/ipv6/conf; grep . default/forwarding eth?/forwarding eth?/accept_ra',
    );
  const forwarding = () => shell(host, 'sysctl -n net.ipv6.conf.all.forwarding').trim();
  const sizes = (peer: typeof client, address: string) =>
    inside(task.name, 'python3', '-Sc', PACKET_SIZES, peer.path, address);
  const mtuOf = (version: number) =>
    /mtu (\d+)/.exec(shell(task, `ip -${version} route show default`))?.[1];
  shell(
    host,
    `sysctl -qw net.ipv6.conf.eth1.forwarding=1; ip link set eth0 mtu 1450; ip link set eth1 mtu 1380
      ip route add 10.1.0.2 dev eth1 mtu 1300; iptables -A FORWARD -j REJECT --reject-with icmp-host-prohibited`,
  );
  // A neighbour advertisement without the router flag would withdraw the route.
  shell(client, 'sysctl -qw net.ipv6.conf.eth0.forwarding=1');
  // The host ignores advertisements until the sender's link-local address has passed duplicate address detection.
  await eventually('the host has a router', () => {
    advertise(900);
    return hasRouter();
  });
  const before = settings();
  const agent = await site.startAgent();
  t.ok(hasRouter(), 'the advertised route stays');
  t.equal(settings(), before, 'the links keep their roles');
  t.equal(mtuOf(6), '1450');
  t.equal(sizes(client, '2001:db8:1::2'), '1450 1450', 'the uplink');
  t.equal(sizes(server, '2001:db8:2::2'), '1380 1380', 'a smaller second link');
  t.equal(sizes(server, '10.1.0.2'), '1300 1300', "a route's MTU, past a final REJECT");
  advertise(0);
  await eventually('advertisements still apply', () => !hasRouter());
  advertise(900);

  shell(host, 'ip route add default via 192.0.2.2 mtu 1400');
  await eventually('a new route', () => mtuOf(4) === '1400');
  shell(host, 'ip route replace default nexthop via 192.0.2.2 nexthop via 10.1.0.2');
  await eventually('the smaller of two uplinks', () => mtuOf(4) === '1380');
  shell(task, 'ip route del default');
  shell(host, 'ip link set eth1 mtu 1500; ip link set eth0 mtu 1500');
  await eventually('a larger link', () => mtuOf(6) === undefined);
  t.equal(shell(task, 'ip route show default'), '', 'a route that the task has deleted stays so');
  const { problems, log } = await agent.ask('list');
  t.strictSame([problems, log], [[], []]);

  await agent.kill();
  const isRouted = () =>
    reaches(client, '2001:db8:2::2') || !/Echos +0 /.test(shell(server, 'nstat -asz Icmp6InEchos'));
  shell(host, 'ip -6 rule add priority 5 iif eth0 lookup main');
  t.notOk(isRouted(), 'the firewall alone keeps the host from routing');
  linkByVeth(host.name, 'late0', client.name, 'late0');
  shell(host, 'ip address add fe80::1/64 dev late0; ip link set late0 up');
  shell(client, 'ip link set late0 up; ip route add 2001:db8:2::2 via fe80::1 dev late0');
  t.ok(reaches(client, 'fe80::1%late0', 5));
  t.notOk(isRouted(), 'also from a link that Shoal has not seen');
  shell(host, 'ip link del late0; ip -6 rule del priority 5; nft flush ruleset');
  t.notOk(isRouted(), 'so do the routing rules');
  t.equal(site.leave(), '');
  t.strictSame([forwarding(), settings(), hasRouter()], ['0', before, true], 'all is restored');
});

t.test('a dual-stack host before Linux 6.17 is left to its operator', { skip }, async (t) => {
  const { host, client, task, startAgent, leave } = await makeSite(t, {
    hasForceForwarding: false,
  });
  shell(host, 'ip route add default via 192.0.2.2; ip route add default via 2001:db8:1::2');
  const agent = await startAgent();
  t.match((await agent.ask('log')).problems, [
    { problem: { severity: 'note', text: /IPv6/, remedy: /accept_ra/ } },
  ]);
  t.equal(shell(host, 'sysctl -n net.ipv6.conf.all.forwarding'), '0\n');
  shell(host, 'ip route del default');
  await eventually('without IPv4 the task gets IPv6', () => reaches(task, '2001:db8:1::2'));
  t.strictSame((await agent.ask('log')).problems, []);
  shell(host, 'sysctl -qw net.ipv6.conf.all.forwarding=1');
  await eventually('the host routes when told to', () => reaches(client, '2001:db8:2::2'));
  await agent.kill();
  leave();
  t.equal(shell(host, 'sysctl -n net.ipv6.conf.all.forwarding'), '1\n');
});

t.test('the bridge covers no gateway', { skip }, async (t) => {
  const { host, task, holder, startAgent, leave } = await makeSite(t);
  const subnet = () => shell(host, 'ip route show dev shoal-out').split(' ')[0];
  shell(
    host,
    `ip route add default via 172.31.1.1 dev eth0 onlink
    ip route add default table 7 nexthop via 192.0.2.2 nexthop via 172.30.1.1 dev eth1 onlink`,
  );
  const agent = await startAgent();
  t.equal(subnet(), '172.29.0.0/21');
  shell(host, 'ip route replace default via 172.29.1.1 dev eth0 onlink');
  await eventually('a later gateway keeps its link', () =>
    shell(host, 'ip route get 172.29.1.1').includes('dev eth0'),
  );
  t.strictSame((await agent.ask('list')).hidden, ['172.29.1.1/32']);

  holder.kill('SIGKILL');
  await once(holder, 'exit');
  shell(task, 'ip link del out0');
  await agent.ask(`join ${(await hold(t, task)).pid}`);
  t.equal(subnet(), '172.31.0.0/21', 'the bridge moves once it has no tasks');
  t.ok(reaches(task, '192.0.2.2', 5));
  shell(host, 'ip route replace default via 172.31.1.1 dev eth0 onlink');
  await agent.ask('list');
  await agent.kill();
  leave();
  t.notMatch(shell(host, 'ip route'), /^172/m, 'no route to a gateway stays');
});
