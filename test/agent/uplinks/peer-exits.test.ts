import t from 'tap';
import { PeerExits } from '../../../src/agent/uplinks/peer-exits.ts';
import { decodeUplinks } from '../../../src/model/uplinks.ts';

const [CLOUD, TILL, LAN] = ['203.0.113.1', '10.2.0.12', '10.1.0.7'];

/** The host's routing prefers `eth0`. */
function setUp(label: string) {
  const host = { label, isRouted: true };
  const isRemote = (address: string) => address !== LAN;
  const bindingTo = (device: string, address: string) =>
    isRemote(address) && (host.isRouted || device !== 'eth0')
      ? { device, localAddress: `of ${device}` }
      : undefined;
  const exits = new PeerExits(
    {
      isRemote,
      bindingTo,
      isHostChoice: (name) => name === 'eth0',
      overrideTo: (name, address) => (name === 'eth0' ? undefined : bindingTo(name, address)),
    },
    () => ({ uplinks: decodeUplinks(host.label), switches: 0 }),
  );
  const describe = (address: string) =>
    `tcp ${exits.sourceTo(address)?.device ?? 'host'}, udp ${exits.bindingsTo(address).map((one) => one?.device ?? 'host')}`;
  return { host, exits, describe };
}

t.test('a pinned peer keeps its uplink, and the others follow the active one', async (t) => {
  const { exits, describe } = setUp('eth0:no_reply,wwan0:working:active');
  const pinned = { pinned: { address: TILL, uplink: 'eth0' }, unknown: [] };
  t.same([exits.set('till', pinned), exits.set('till', { ...pinned })], [true, false]);
  exits.set('till of another site', { unknown: [TILL] });
  t.same([TILL, CLOUD, LAN].map(describe), [
    'tcp eth0, udp eth0',
    'tcp wwan0, udp wwan0',
    'tcp host, udp host',
  ]);
  t.same(
    [TILL, CLOUD].map((one) => exits.isSteered(one)),
    [false, true],
  );
  exits.set('till', undefined);
  t.equal(describe(TILL), 'tcp wwan0, udp eth0,wwan0');
});

t.test('a peer without a path is sought inside the site, but never on a standby', async (t) => {
  for (const [label, expected] of [
    ['eth0:working:active,wwan0:working', 'eth0'],
    ['eth0:no_reply,wwan0:working:active,sat0:working', 'eth0,wwan0'],
    ['wwan0:working:active,eth0:working', 'wwan0,eth0'],
  ] as const) {
    const { exits, describe } = setUp(label);
    exits.set('till', { unknown: [TILL] });
    t.match(describe(TILL), new RegExp(`udp ${expected}$`), label);
  }
});

t.test(
  'connections keep their source during a DHCP renewal, but not after a failure',
  async (t) => {
    const { host, describe } = setUp('eth0:working:active,wwan0:working');
    describe(CLOUD);
    host.isRouted = false;
    t.equal(describe(CLOUD), 'tcp eth0, udp host');
    host.label = 'eth0:no_route:active,wwan0:no_reply';
    t.equal(describe(CLOUD), 'tcp host, udp host');
  },
);
