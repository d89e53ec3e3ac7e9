import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import t from 'tap';
import { silentLogger } from '../../src/base/logger.ts';
import { hasUnnamedEgressPort, removeOutdatedNetworking } from '../../src/migrate/host.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { enterNewNetns } from '../support/netns-fixture.ts';
import { skipUnless } from '../support/prerequisites.ts';

const skip = skipUnless('root', 'nft', 'iptables-nft');
const sh = (script: string) => execFileSync('sh', ['-ec', script], { encoding: 'utf8' });

const OPERATOR = `ip link add eth0 up type veth peer name far0; sysctl -qw net.ipv4.ip_forward=0
  iptables -A FORWARD -i eth0 -j ACCEPT; iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE
  iptables -t mangle -A PREROUTING -i eth0 -j RETURN`;
const SNAPSHOT = `ip rule; ip -4 route show table all; ip -br link | cut -d' ' -f1; nft list tables
  for table in filter nat mangle; do iptables -t $table -S; done; sysctl net.ipv4.ip_forward`;
const BRIDGE = `ip link add shoal-out address 02:53:ac:1f:00:01 up type bridge
  ip address add 172.31.0.1/16 dev shoal-out; ip link add shoal-o1 master shoal-out type veth peer name out0`;
/** What release 0.2 has put on a host, without a record. */
const LEFT = `${BRIDGE}
  ip tuntap add shoal-ingress mode tap; ip rule add priority 9474 iif shoal-ingress lookup 9474
  ip route add local default dev lo table 9474; sysctl -qw net.ipv4.ip_forward=1
  nft 'table ip shoal_out { chain forward { type filter hook forward priority 0; policy drop; }; }'
  iptables -I FORWARD -o shoal-out -j DROP
  iptables -I FORWARD -o shoal-out -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
  iptables -I FORWARD -i shoal-out ! -o shoal-out -j ACCEPT
  iptables -t nat -I POSTROUTING -s 172.31.0.0/16 ! -o shoal-out -j MASQUERADE
  iptables -t mangle -N SHOAL-OUT; iptables -t mangle -I PREROUTING -j SHOAL-OUT`;

t.test("the links and rules of 0.2 are removed, and the operator's stay", { skip }, async (t) => {
  const dataDir = makeTempDir('shoal-migrate-');
  t.teardown(() => rmSync(dataDir, { recursive: true }));
  const remove = () => removeOutdatedNetworking(dataDir, [], silentLogger);
  enterNewNetns();
  sh(OPERATOR);
  const original = sh(SNAPSHOT);
  sh(LEFT);
  t.ok(await hasUnnamedEgressPort());
  for (const attempt of ['first', 'repeated']) {
    await remove();
    t.equal(sh(SNAPSHOT), original, attempt);
  }

  sh('iptables -I FORWARD -o shoal-out -j DROP; sysctl -qw net.ipv4.ip_forward=1');
  const customized = sh(SNAPSHOT);
  sh(`${BRIDGE}; ip link set shoal-o1 alias 1234`);
  t.notOk(await hasUnnamedEgressPort(), 'the port of a later release');
  await remove();
  t.equal(sh(SNAPSHOT), customized, "a lone rule and forwarding are the operator's");
});
