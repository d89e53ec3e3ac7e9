import t from 'tap';
import type { HostAddress } from '../../src/agent/host/addresses.ts';
import { updateAddresses } from '../../src/agent/host/home-address.ts';
import type { SavedSwarm } from '../../src/agent/host/state-file.ts';
import { type HomelessSwarm, inferHome } from '../../src/migrate/node-home.ts';

const LAN = 'eth0=192.0.2.1';
const NEW_LAN = 'eth0=203.0.113.9';
const MODEM = 'wwan0=100.64.0.1';
const VPN = 'wg0=10.8.0.1';
const UPLINKS = ['eth0', 'wwan0'];
const LINKS = ['lo', 'eth0', 'wwan0', 'wg0', 'docker0', 'veth1a2b3c4', 'shoal-out'];

/** Each entry is `INTERFACE=ADDRESS`, in a /24. */
const hostOf = (entries: readonly string[]): HostAddress[] =>
  entries.map((entry) => {
    const [interfaceName = '', address = ''] = entry.split('=');
    return { interfaceName, address, cidr: `${address}/24`, family: 'IPv4', loopback: false };
  });

function savedAt(entry: string, otherInterfaces?: string[]): HomelessSwarm {
  const [, address = ''] = entry.split('=');
  return {
    listen: { address: '0.0.0.0', port: 2377 },
    advertise: { address, port: 2377 },
    dataPathAddress: address,
    managers: [],
    manager: false,
    ...(otherInterfaces && { otherInterfaces }),
  };
}

const upgrade = (saved: HomelessSwarm, host: string[], uplinks: string[], exits: string[] = []) =>
  inferHome(saved, { addresses: hostOf(host), links: LINKS, uplinks, findExits: () => exits });

t.test('a node that has its address', async (t) => {
  const all = [LAN, MODEM, VPN];
  const cases: [string, HomelessSwarm, uplinks: string[], exits: string[], wanted: string][] = [
    ['left on its modem', savedAt(MODEM), UPLINKS, ['wwan0'], LAN],
    ['the same, with a VPN at the join', savedAt(MODEM, ['wg0']), UPLINKS, [], LAN],
    ['left on a VPN', savedAt(VPN), [], ['eth0'], LAN],
    ['told to use its modem', savedAt(MODEM, ['eth0']), UPLINKS, ['eth0'], MODEM],
    ['told to use a VPN', savedAt(VPN, ['eth0']), [], ['eth0'], VPN],
    ['with a peer in the VPN', savedAt(VPN), [], ['wg0', 'eth0'], VPN],
    ['upgraded during an outage', savedAt(LAN), UPLINKS, ['wwan0'], LAN],
    ['alone', savedAt(LAN), [], [], LAN],
  ];
  for (const [name, saved, uplinks, exits, wanted] of cases) {
    const now = updateAddresses(upgrade(saved, all, uplinks, exits), hostOf(all), uplinks);
    t.equal(`${now.home?.interfaceName}=${now.advertise.address}`, wanted, name);
    t.equal(now.dataPathAddress, now.advertise.address);
    t.notOk('otherInterfaces' in now);
  }
});

t.test('a node whose address is missing at the upgrade', async (t) => {
  /** Upgrades at the first boot, and returns the advertised address after each. */
  const boot = (saved: HomelessSwarm, uplinks: string[], ...hosts: string[][]) => {
    let now: SavedSwarm = upgrade(saved, hosts[0] ?? [], uplinks);
    return hosts.map((host) => {
      now = updateAddresses(now, hostOf(host), uplinks);
      return now.advertise.address;
    });
  };
  t.strictSame(
    boot(savedAt(LAN), [], [], [LAN, VPN]),
    ['192.0.2.1', '192.0.2.1'],
    'a slow network',
  );
  t.strictSame(boot(savedAt(LAN), [], [MODEM], [MODEM, LAN]), ['100.64.0.1', '192.0.2.1']);
  t.strictSame(boot(savedAt(LAN), [], [NEW_LAN]), ['203.0.113.9']);
  t.strictSame(boot(savedAt(LAN, ['wg0']), [], [VPN, NEW_LAN]), ['203.0.113.9']);
  t.strictSame(boot(savedAt(LAN, ['wg0', 'wwan0']), [], [VPN], [VPN, NEW_LAN]), [
    '192.0.2.1',
    '203.0.113.9',
  ]);
  t.strictSame(boot(savedAt('wwan0=100.64.9.9'), UPLINKS, [LAN, MODEM]), ['192.0.2.1']);
});

t.test('a home, or an address behind NAT, stays', async (t) => {
  const home = { interfaceName: 'wg0', address: '10.8.0.1', isExplicit: false };
  for (const saved of [
    { ...savedAt(VPN), home },
    { ...savedAt(LAN), advertiseGiven: true },
  ])
    t.strictSame(upgrade(saved, [LAN, VPN], UPLINKS, ['eth0']), saved);
});
