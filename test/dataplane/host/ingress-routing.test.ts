import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { inside, linkByVeth, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { ask, cannotMakeTask, configure, serve } from '../../support/task-namespace.ts';
import { until } from '../../support/until.ts';

const skip = cannotMakeTask || skipUnless('iptables');
const [HOST, NODE, TASK, CLIENT] = ['10.0.5.10', '10.0.0.2', '10.0.0.5', '203.0.113.9'];
const MAC = '02:42:0a:00:00:02';

/** Connects as the proxy does, from each source over TCP and UDP, and prints the address that the task saw. */
const PROXY = `
from socket import *
import sys
for source in sys.argv[1:]:
    for kind in SOCK_STREAM, SOCK_DGRAM:
        s = socket(AF_INET, kind)
        s.settimeout(10)
        s.setsockopt(SOL_SOCKET, SO_BINDTODEVICE, b'ingress0')
        s.setsockopt(SOL_IP, IP_TRANSPARENT, 1)
        s.bind((source, 0))
        s.connect(('${TASK}', 80))
        if kind == SOCK_DGRAM: s.send(b'x')
        print(s.recv(99).decode())
`;

t.test('the ingress subnet is also in use behind the gateway', { skip }, async (t) => {
  const [host, task, vpc] = [makeNetns(t), makeNetns(t), makeNetns(t)];
  const sh = (line: string) => inside(host.name, 'sh', '-ec', line);
  linkByVeth(host.name, 'ingress0', task.name, 'eth0');
  linkByVeth(host.name, 'eth0', vpc.name, 'eth0');
  for (const one of [host, task, vpc]) configure(one, 'link set lo up', 'link set eth0 up');
  configure(vpc, ...['10.0.5.1/24', NODE, TASK].map((cidr) => `address add ${cidr} dev eth0`));
  configure(
    host,
    `address add ${HOST}/24 dev eth0`,
    'route add default via 10.0.5.1',
    `link set ingress0 address ${MAC} up`,
    `address add ${NODE}/24 dev ingress0`,
  );
  // The VTEP would answer this ARP request.
  configure(task, `address add ${TASK}/24 dev eth0`, `route add default via ${NODE}`);
  const resolveNode = () => configure(task, `neighbour replace ${NODE} lladdr ${MAC} dev eth0`);
  resolveNode();
  await Promise.all([host, task, vpc].map((one) => serve(t, one)));

  const program = fileURLToPath(new URL('./ingress-host.ts', import.meta.url));
  const argv = [process.execPath, ...process.execArgv, program, t.testdir(), `${NODE}/24`];
  const child = spawn('ip', ['netns', 'exec', host.name, ...argv], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.teardown(() => child.kill('SIGKILL'));
  await once(child.stdout, 'data');

  const hasAddress = () => sh('ip -4 address').includes(`${NODE}/24`);
  const checkProxy = (what: string) => {
    const sources = [NODE, CLIENT, HOST];
    const seen = inside(host.name, 'python3', '-c', PROXY, ...sources)
      .trim()
      .split('\n');
    t.strictSame(
      seen,
      sources.flatMap((one) => [one, one]),
      what,
    );
  };
  t.ok(hasAddress(), 'the connections of an older proxy keep their address');
  checkProxy('beside an older proxy');
  child.stdin.write('alone\n');
  await until('the address is removed', 30_000, () => !hasAddress());
  t.notMatch(sh('ip -4 route; ip -4 route show table local'), '10.0.0.');

  for (const mode of [0, 2, 1]) {
    sh(`for link in all ingress0; do echo ${mode} >/proc/sys/net/ipv4/conf/$link/rp_filter; done`);
    checkProxy(`rp_filter=${mode}`);
    t.strictSame(ask(host, `tcp 0.0.0.0 ${TASK} 80`, `tcp 0.0.0.0 ${NODE} 80`), [HOST, HOST]);
    t.strictSame(ask(vpc, `tcp ${TASK} ${HOST} 80`, `udp ${NODE} ${HOST} 80`), [TASK, NODE]);
  }
  for (const change of [
    'ip route del default',
    'ip route add blackhole 10.0.0.0/8',
    `nft 'table ip vpn { chain in { type filter hook prerouting priority -150; meta mark set 0; }; }'`,
    `nft 'table inet wall { chain in { type filter hook prerouting priority -300; meta nfproto ipv6 fib saddr . iif oif missing drop; fib saddr type broadcast drop; }; }'`,
  ]) {
    sh(change);
    checkProxy(change);
  }

  sh('ip link set ingress0 down; nft delete table ip shoal_proxy; ip rule flush table 9475');
  child.stdin.write('again\n');
  await once(child.stdout, 'data');
  t.notOk(hasAddress(), 'a link that is down for a moment does not cause the fallback');
  sh('ip link set ingress0 up');
  resolveNode();
  await until('the routing is repaired', 30_000, () =>
    /(lookup 9475.*){2}10.0.0.0\/24.*shoal_proxy/s.test(
      sh('ip rule; ip route show table all; nft list tables'),
    ),
  );
  checkProxy('after the repair');
  t.notOk(hasAddress(), 'other uses of fib need no fallback');

  const rule = 'PREROUTING -m rpfilter --invert -j DROP';
  for (const [add, remove] of [
    [`iptables -t raw -A ${rule}`, `iptables -t raw -D ${rule}`],
    ['nft add rule inet wall in fib saddr . iif oif missing drop', 'nft delete table inet wall'],
  ] as const) {
    sh(add);
    await until('the fallback is in use', 30_000, hasAddress);
    checkProxy(add);
    sh(remove);
    await until('the fallback ends', 30_000, () => !hasAddress());
  }

  child.stdin.write('without-filter\n');
  await until(
    'the fallback is in use',
    30_000,
    () => hasAddress() && !sh('ip -4 address').includes('169.254'),
  );
  checkProxy('without the private route');
  child.stdin.write('clear\n');
  await until('nothing is left', 30_000, () => !hasAddress() && !sh('ip rule').includes('9475'));
});
