import { fileURLToPath } from 'node:url';
import t from 'tap';
import { shell } from '../../dataplane/host/site.ts';
import { inside, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root', 'sysctl');
const PROGRAM = fileURLToPath(new URL('./source-host.ts', import.meta.url));

t.test("a route's source address leaves as the host's own packets do", { skip }, async (t) => {
  const host = makeNetns(t);
  const dataDir = t.testdir();
  shell(
    host,
    `sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0
    add() { ip link add $1 up type veth peer name p$4; ip link set p$4 up; ip address add $2 dev $1; ip address add $3 dev $1; }
    add eth0 203.0.113.10/24 2001:db8:1::10/64 0; add eth1 192.0.2.5/24 2001:db8:2::5/64 1; add shoal-out 172.31.0.1/21 fd00::1/64 2
    ip route add default via 203.0.113.1; ip route add default via 2001:db8:1::1
    ip route add default via 192.0.2.1 table 100; ip route add default via 2001:db8:2::1 table 100
    ip route add default via 192.0.2.9 table 101
    ip rule add from 192.0.2.0/24 lookup 100 priority 1000; ip -6 rule add from 2001:db8:2::5 lookup 100 priority 1000
    ip rule add from 192.0.2.5 to 10.7.0.0/16 lookup main priority 900
    ip rule add from 192.0.2.5 fwmark 1 lookup 101 priority 800; ip rule add from 192.0.2.5 ipproto udp lookup 101 priority 800`,
  );
  const before = shell(host, 'ip rule; ip -6 rule');
  const apply = (...routes: string[]) =>
    inside(host.name, process.execPath, PROGRAM, dataDir, ...routes);
  const exitOf = (address: string, from = address.includes(':') ? 'fd00::2' : '172.31.0.2') =>
    /(via \S+ )?dev \w+/.exec(
      shell(host, `ip route get ${address} from ${from} iif shoal-out`),
    )?.[0];
  const routes = [
    '0.0.0.0/0 192.0.2.5',
    '::/0 2001:db8:2::5',
    '198.51.100.0/24',
    '198.51.100.128/25 192.0.2.5',
  ];
  t.equal(apply(...routes, '10.9.0.0/16 203.0.113.10'), '');
  const [first, second] = ['via 203.0.113.1 dev eth0', 'via 192.0.2.1 dev eth1'];
  t.equal(exitOf('10.1.0.1'), second);
  t.equal(exitOf('2001:db8:99::1'), 'via 2001:db8:2::1 dev eth1');
  t.equal(exitOf('198.51.100.1'), first, 'a narrower route without a source address');
  t.equal(exitOf('198.51.100.129'), second, 'a narrower one inside that');
  t.equal(exitOf('10.9.0.1'), first, 'a narrower route with another address');
  t.equal(exitOf('10.7.0.1'), first, "the operator's exception");
  t.equal(exitOf('10.1.0.1', '172.31.0.3'), first, 'an ordinary task');
  t.equal(apply('0.0.0.0/0 192.0.2.5'), '');
  t.equal(exitOf('198.51.100.1'), second, 'the narrower routes are gone');
  apply('192.0.2.0/24 192.0.2.5');
  t.equal(exitOf('192.0.2.77'), 'dev eth1', 'the LAN of the address is not sent to its router');
  apply(...routes);
  apply();
  t.equal(shell(host, 'ip rule; ip -6 rule'), before);
});
