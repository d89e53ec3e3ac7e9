import { fileURLToPath } from 'node:url';
import t from 'tap';
import { inside, linkByVeth, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { cannotMakeTask, configure } from '../../support/task-namespace.ts';
import { until } from '../../support/until.ts';

const skip = cannotMakeTask || skipUnless('iptables', 'nft');
const [PEER, PEER6] = ['203.0.113.1', '2001:db8:9::1'];
const STRICT = 'fib saddr . iif oif missing drop';
const nft = (...rules: string[]) =>
  `nft 'table inet wall { chain in { type filter hook prerouting priority mangle; ${rules.join('; ')}; }; }'`;
const iptables = (...rules: string[]) =>
  ['iptables', 'ip6tables']
    .flatMap((program) => rules.map((rule) => `${program} -t mangle -A PREROUTING ${rule}`))
    .join('; ');

/** Each firewall, and the families in which it drops replies on the backup. */
const CASES: readonly (readonly [string, string])[] = [
  [nft(STRICT), '4 6'],
  [nft('ct state invalid drop', STRICT), '4 6'],
  [nft('ct state established,related accept', STRICT), ''],
  [nft(`ct state new ${STRICT}`), ''],
  [nft('fib saddr oif missing drop'), ''],
  [nft(`meta nfproto ipv4 ${STRICT}`), '4'],
  // This is firewalld's rule.
  [nft('meta nfproto ipv6 fib saddr . mark . iif oif missing drop'), '6'],
  [iptables('-m rpfilter --invert -j DROP'), '4'],
  [iptables('-m rpfilter --loose --invert -j DROP'), ''],
  [iptables('-m conntrack --ctstate ESTABLISHED -j ACCEPT', '-m rpfilter --invert -j DROP'), ''],
];

t.test(
  'the verdict on a firewall agrees with the kernel',
  { skip, timeout: 300_000 },
  async (t) => {
    const [host, router] = [makeNetns(t), makeNetns(t)];
    const sh = (line: string) => inside(host.name, 'sh', '-ec', line).trim();
    configure(router, 'link set lo up', ...[PEER, PEER6].map((one) => `address add ${one} dev lo`));
    for (const [n, link] of ['eth0', 'wwan0'].entries()) {
      linkByVeth(host.name, link, router.name, link);
      for (const [last, one] of [router, host].entries())
        configure(
          one,
          `link set ${link} up`,
          `address add 10.0.${n}.${last + 1}/24 dev ${link}`,
          `address add 2001:db8:${n}::${last + 1}/64 dev ${link} nodad`,
        );
      configure(
        host,
        `route add default via 10.0.${n}.1 metric ${n + 1}`,
        `route add default via 2001:db8:${n}::1 metric ${n + 1}`,
      );
    }
    sh('sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.wwan0.rp_filter=0');
    const replies = (peer: string) =>
      sh(`ping -qc1 -W1 -I wwan0 ${peer} >/dev/null && echo yes || :`) !== '';
    const program = fileURLToPath(new URL('./reverse-path-host.ts', import.meta.url));
    // Resolve the neighbours before any rule can interfere.
    for (const peer of [PEER, PEER6]) await until(`${peer} replies`, 30_000, () => replies(peer));
    for (const [firewall, families] of CASES) {
      sh(firewall);
      const drops = ['4', '6'].map((family) => families.includes(family));
      const verdicts = inside(host.name, process.execPath, ...process.execArgv, program);
      t.strictSame(JSON.parse(verdicts), drops, firewall);
      for (const [index, peer] of [PEER, PEER6].entries())
        if (drops[index]) t.notOk(replies(peer), `${firewall}: ${peer}`);
        else await until(`${peer} passes ${firewall}`, 30_000, () => replies(peer));
      sh('nft flush ruleset; iptables -t mangle -F; ip6tables -t mangle -F');
    }
  },
);
