import t from 'tap';
import { inNetnsOrHere, UplinkRouting } from '../../../src/dataplane/io/index.ts';
import { Netns } from '../../e2e/support/netns.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const PEER = '203.0.113.1';
const HOST = `ip link set lo up; n=0
  for link in eth0 wwan0 vpn; do n=$((n + 1))
    ip link add $link up type veth peer name p-$link; ip link set p-$link up
    ip address add 10.0.$n.2/24 dev $link; ip address add 2001:db8:$n::2/64 dev $link nodad
    until ip link show $link | grep -q 'state UP'; do sleep 0.05; done
  done
  for n in 1 2; do ip route add default via 10.0.$n.1 metric $n; ip route add default via 2001:db8:$n::1 metric $n; done`;

/** A change of the host, a destination, and for each uplink its source, its obstacle, or `host` for the host's routing. */
const CASES: Record<string, readonly [string, string, string]> = {
  'two default routes': ['', PEER, '10.0.1.2 10.0.2.2'],
  IPv6: ['', '2001:db8:9::1', '2001:db8:1::2 2001:db8:2::2'],
  'the LAN': ['', '10.0.1.7', 'host host'],
  'the same subnet on both': ['ip address add 10.0.1.9/24 dev wwan0', '10.0.1.7', 'host host'],
  'an own address': ['', '10.0.2.2', 'host host'],
  "a VPN's prefix": [
    `ip route add ${PEER} dev vpn table 52; ip rule add lookup 52`,
    PEER,
    'host host',
  ],
  'a full tunnel': [
    'ip route add default dev vpn table 9; ip rule add lookup 9',
    PEER,
    '10.0.1.2 10.0.2.2',
  ],
  'a forbidden prefix': [`ip route add blackhole ${PEER}`, PEER, 'host host'],
  'a route on one uplink': [`ip route add ${PEER} via 10.0.1.1`, PEER, 'host host'],
  'routes on both': [
    `for n in 1 2; do ip route add ${PEER} via 10.0.$n.1 metric $n; done`,
    PEER,
    '10.0.1.2 10.0.2.2',
  ],
  'a multipath route': [
    'ip route flush exact 0/0; ip route add default nexthop via 10.0.1.1 nexthop via 10.0.2.1',
    PEER,
    '10.0.1.2 10.0.2.2',
  ],
  'a table by source': [
    'ip route del default metric 2; ip route add default via 10.0.2.1 table 7; ip rule add from 10.0.2.2 lookup 7',
    PEER,
    '10.0.1.2 10.0.2.2',
  ],
  'no route': ['ip route del default metric 2', PEER, '10.0.1.2 no_route'],
  'no IPv6 route': ['ip -6 route del default metric 2', '2001:db8:9::1', '2001:db8:1::2 no_route'],
  'no address': ['ip -4 address flush eth0', PEER, 'no_address 10.0.2.2'],
  'no link': ['ip link del wwan0; ip link set eth0 down', PEER, 'no_carrier missing'],
};

for (const [name, [change, address, expected]] of Object.entries(CASES))
  t.test(name, { skip: skipUnless('lab') }, async (t) => {
    const netns = await Netns.make(t);
    await netns.must(['sh', '-ec', `${HOST}\n${change}`]);
    const routing = inNetnsOrHere(netns.path, () => new UplinkRouting(['eth0', 'wwan0']));
    t.teardown(() => routing.close());
    const describe = (uplink: string) =>
      routing.bindingTo(uplink, address)?.localAddress ??
      (routing.isRemote(address) ? routing.obstacleOf(uplink, address) : 'host');
    t.equal(['eth0', 'wwan0'].map(describe).join(' '), expected);
  });
