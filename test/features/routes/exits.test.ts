import { rmSync } from 'node:fs';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { rateExits } from '../../../src/data-process/routes/core/exits.ts';
import { findHiddenSubnets } from '../../../src/data-process/routes/core/hidden-subnets.ts';
import { RoutingReader } from '../../../src/data-process/routes/io/host-reachability.ts';
import { PinFile } from '../../../src/data-process/routes/io/pin-file.ts';
import { withNetlink } from '../../../src/dataplane/io/index.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { inside, makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root');
const FAMILIES = {
  4: {
    ROUTER: '172.31.0.2',
    BRIDGE: '172.31.0.1/21',
    WAN: '192.0.2.2/24',
    ISP: '192.0.2.1',
    OWN: '192.168.50.1/24',
    HOP: '192.168.50.9',
    LAN: '192.168.50.0/24',
    WIDE: '192.168.0.0/16',
    FAR: '192.168.7.0/24',
    ALL: '0.0.0.0/0',
  },
  6: {
    ROUTER: 'fd31::2',
    BRIDGE: 'fd31::1/64',
    WAN: '2001:db8::2/64',
    ISP: '2001:db8::1',
    OWN: 'fd00:a:50::1/64',
    HOP: 'fd00:a:50::9',
    LAN: 'fd00:a:50::/64',
    WIDE: 'fd00:a::/32',
    FAR: 'fd00:a:7::/64',
    ALL: '::/0',
  },
};
const [UNPLUG, PLUG] = ['address flush dev lan0', 'address add OWN dev lan0'];

/** The prefix, and then commands of `ip` with the state that follows them. */
const CASES: Record<string, [string, ...[string, string][]]> = {
  'a LAN': [
    'LAN',
    ['', 'ready'],
    [UNPLUG, 'lost'],
    ['', 'lost'],
    [PLUG, 'ready'],
    ['link del lan0', 'lost'],
  ],
  'a LAN inside a wide prefix': ['WIDE', ['', 'indirect'], [UNPLUG, 'lost'], [PLUG, 'indirect']],
  'a LAN that moves behind a router': [
    'LAN',
    ['', 'ready'],
    [`${UNPLUG};route add LAN via ISP`, 'indirect'],
  ],
  'a subnet behind the LAN': ['FAR', ['route add FAR via HOP', 'ready'], ['route del FAR', 'lost']],
  'a withdrawn part of a wide prefix': [
    'WIDE',
    ['route add FAR via HOP', 'indirect'],
    ['route del FAR', 'indirect'],
  ],
  'a subnet behind the default gateway': [
    'FAR',
    ['route add FAR via ISP', 'indirect'],
    ['route del FAR', 'indirect'],
    ['route replace default via HOP', 'indirect'],
  ],
  'a default route': ['ALL', ['', 'ready'], [UNPLUG, 'ready'], ['route del default', 'no_route']],
  "a VPN's policy table": [
    'FAR',
    ['route add FAR dev lan0 table 52;rule add lookup 52', 'ready'],
    ['route flush table 52', 'lost'],
  ],
  'a rule that diverts forwarded packets': [
    'LAN',
    ['', 'ready'],
    ['route add default via ISP table 9;rule add iif shoal-out lookup 9', 'lost'],
  ],
  'a rule that drops them': ['FAR', ['rule add from ROUTER prohibit', 'no_route']],
};

function makeHost(t: Test, family: string, names: Record<string, string>) {
  const host = makeNetns(t);
  const ip = (lines: string) => {
    const commands = lines
      .replace(/[A-Z]+/g, (name) => names[name]!)
      .split(';')
      .filter(Boolean);
    inside(host.name, 'sh', '-ec', commands.map((one) => `ip -${family} ${one}`).join(';'));
  };
  inside(
    host.name,
    'sh',
    '-ec',
    'cd /proc/sys/net; echo 1 >ipv4/ip_forward; echo 1 >ipv6/conf/all/forwarding; echo 0 >ipv6/conf/default/accept_dad',
  );
  ip(['shoal-out', 'wan0', 'lan0'].map((name) => `link add ${name} up type bridge`).join(';'));
  ip(`address add BRIDGE dev shoal-out;address add WAN dev wan0;${PLUG};route add default via ISP`);
  return { path: host.path, ip };
}

for (const [family, names] of Object.entries<Record<string, string>>(FAMILIES))
  for (const [name, [key, ...steps]] of Object.entries(CASES))
    t.test(`IPv${family}: ${name}`, { skip }, async (t) => {
      const [host, prefix, dir] = [
        makeHost(t, family, names),
        names[key]!,
        makeTempDir('shoal-exits-'),
      ];
      t.teardown(() => rmSync(dir, { recursive: true }));
      for (const [commands, wanted] of steps) {
        host.ip(commands);
        // Each step starts from the file, as after a reboot.
        const file = new PinFile(dir, silentLogger);
        const { state, pins, guards } = await withNetlink(host.path, async (netlink) => {
          const routing = await new RoutingReader().read(netlink, names['ROUTER']!, [prefix]);
          return rateExits(prefix, [], routing, file.routes[prefix] ?? {});
        });
        file.save([[prefix, pins]]);
        const isLost = guards.some((one) => one.isLost && one.forbiddenLinks.includes('wan0'));
        t.equal(isLost && state === 'no_route' ? 'lost' : state, wanted, commands);
      }
    });

t.test('a full-tunnel VPN that stops does not hand its private prefix to the uplink', async (t) => {
  const via = (link: string) => {
    const exit = {
      links: [link],
      gateway: undefined,
      isDefault: true,
      isTunnel: link === 'wg0',
      hasCarrier: true,
    };
    return {
      destinations: [],
      uplinks: [link],
      defaultExit: exit,
      isLocal: () => false,
      lookUp: () => exit,
    };
  };
  const { state, pins } = rateExits('10.7.0.0/16', [], via('wg0'), {});
  t.equal(state, 'ready');
  t.match(rateExits('10.7.0.0/16', [], via('ppp0'), pins), { state: 'no_route', error: /on wg0/ });
});

t.test('local subnets hide parts of a prefix', async (t) => {
  const bridge = '172.31.0.0/21';
  const others = ['0.0.0.0/0', '172.31.0.2/32', bridge, '10.0.1.0/24', 'fd00:1::/64'];
  const cases = {
    '172.31.0.0/16': [bridge],
    '172.16.0.0/12': [bridge],
    '172.31.0.0/24': ['172.31.0.2/32'],
    '172.31.2.0/24': [],
    '10.0.0.0/16': ['10.0.1.0/24'],
    '10.0.0.0/8': [],
    '0.0.0.0/0': [],
    'fd00:1::/48': ['fd00:1::/64'],
    '::/0': [],
  };
  for (const [prefix, wanted] of Object.entries(cases))
    t.strictSame(findHiddenSubnets(prefix, others, bridge), wanted, prefix);
});
