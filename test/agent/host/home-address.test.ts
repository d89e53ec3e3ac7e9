import t from 'tap';
import { type HostAddress, resolveAddresses } from '../../../src/agent/host/addresses.ts';
import { isAtHome, updateAddresses } from '../../../src/agent/host/home-address.ts';
import type { SavedSwarm } from '../../../src/agent/host/state-file.ts';
import { fc } from '../../support/properties.ts';

/** Each entry is `INTERFACE=ADDRESS`, in a /24. */
const hostOf = (...entries: string[]): HostAddress[] =>
  entries.map((entry) => {
    const [interfaceName = '', address = ''] = entry.split('=');
    return { interfaceName, address, cidr: `${address}/24`, family: 'IPv4', loopback: false };
  });

const LAN = 'eth0=192.0.2.1';
const MODEM = 'wwan0=100.64.0.1';
const VPN = 'wg0=10.8.0.1';
const UPLINKS = ['eth0', 'wwan0'];
const NO_OPTIONS = { listenAddress: '', advertiseAddress: '', dataPathAddress: '' };

const join = (host: string[], options = {}, uplinks: string[] = []): SavedSwarm => ({
  ...resolveAddresses({ ...NO_OPTIONS, ...options }, hostOf(...host), uplinks),
  managers: [],
  manager: false,
});

/** Returns the advertised address after each boot. */
function boot(saved: SavedSwarm, uplinks: string[], ...hosts: string[][]): string[] {
  let now = saved;
  return hosts.map((host) => {
    now = updateAddresses(now, hostOf(...host), uplinks);
    return now.advertise.address;
  });
}

t.test('after any boots, a node returns to its interface', async (t) => {
  const early = fc.subarray([MODEM, VPN, 'wlan0=192.0.2.50', 'eth0=198.51.100.7']);
  const property = fc.property(
    fc.array(early),
    fc.constantFrom('', 'eth0', '192.0.2.1'),
    fc.constantFrom([], UPLINKS),
    fc.constantFrom('192.0.2.1', '192.0.2.9', '203.0.113.9'),
    (hosts, advertiseAddress, uplinks, lease) =>
      boot(join([LAN], { advertiseAddress }), uplinks, ...hosts, [MODEM, VPN, `eth0=${lease}`]).at(
        -1,
      ) === lease,
  );
  await t.resolves(fc.assert(property));
});

t.test('another interface stands in only where nobody chose', async (t) => {
  t.strictSame(boot(join([LAN]), [], [MODEM]), ['100.64.0.1']);
  t.notOk(isAtHome(updateAddresses(join([LAN]), hostOf(MODEM)), []));
  t.strictSame(boot(join([LAN]), UPLINKS, [MODEM]), ['192.0.2.1']);
  t.strictSame(boot(join([LAN, VPN], { advertiseAddress: 'wg0' }), [], [LAN]), ['10.8.0.1']);
  t.strictSame(boot(join([LAN], { listenAddress: 'eth0' }), [], [MODEM]), ['192.0.2.1']);
});

t.test('an interface is recognised under another name', async (t) => {
  const saved = join([LAN, 'eth1=10.0.0.1'], { advertiseAddress: 'eth0' });
  const swapped = ['eth0=10.0.0.1', 'eth1=192.0.2.1'];
  t.strictSame(boot(saved, [], swapped, ['eth0=10.0.0.1', 'eth1=203.0.113.9']), [
    '192.0.2.1',
    '203.0.113.9',
  ]);
  t.strictSame(boot(saved, [], ['enp3s0=192.0.2.9', 'enp4s0=10.0.0.1']), ['192.0.2.9']);
});

t.test('a node that joined through its backup moves to the first uplink', async (t) => {
  t.notOk(isAtHome(join([MODEM], {}, UPLINKS), UPLINKS));
  t.strictSame(boot(join([MODEM], {}, UPLINKS), UPLINKS, [LAN, MODEM], [MODEM]), [
    '192.0.2.1',
    '192.0.2.1',
  ]);
  const explicit = join([MODEM], { advertiseAddress: 'wwan0' }, UPLINKS);
  t.strictSame(boot(explicit, UPLINKS, [LAN, MODEM]), ['100.64.0.1'], 'unless told otherwise');
  t.strictSame(boot(join([VPN]), UPLINKS, [LAN, MODEM, VPN]), ['10.8.0.1'], 'or on no uplink');
});

t.test('the data path keeps its own interface', async (t) => {
  const saved = join([LAN, VPN], { advertiseAddress: 'eth0', dataPathAddress: 'wg0' });
  const after = (...host: string[]) => updateAddresses(saved, hostOf(...host)).dataPathAddress;
  t.equal(after('eth0=192.0.2.9'), '10.8.0.1');
  t.equal(after(LAN, 'wg0=10.8.0.2'), '10.8.0.2');
});
