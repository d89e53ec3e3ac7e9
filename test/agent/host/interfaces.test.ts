import type { NetworkInterfaceInfo } from 'node:os';
import t from 'tap';
import { hostAddresses, underlayMtuBytes } from '../../../src/agent/host/interfaces.ts';
import { INGRESS_IFNAME } from '../../../src/dataplane/host/index.ts';
import { inNetns } from '../../../src/dataplane/io/netns.ts';
import { makeNetns } from '../../support/netns-fixture.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const at = (address: string): NetworkInterfaceInfo => ({
  address,
  family: 'IPv4',
  internal: address.startsWith('127.'),
  netmask: '255.255.255.0',
  mac: '02:42:0a:00:00:02',
  cidr: `${address}/24`,
});

t.test("omits the agent's own interfaces", async (t) => {
  const host = hostAddresses({
    lo: [at('127.0.0.1')],
    eth0: [at('192.0.2.1')],
    [INGRESS_IFNAME]: [at('10.0.0.2')],
    'shoal-out': [at('172.31.0.1')],
  });
  t.same(host, [
    {
      interfaceName: 'lo',
      address: '127.0.0.1',
      family: 'IPv4',
      loopback: true,
      cidr: '127.0.0.1/24',
    },
    {
      interfaceName: 'eth0',
      address: '192.0.2.1',
      family: 'IPv4',
      loopback: false,
      cidr: '192.0.2.1/24',
    },
  ]);
});

t.test("a NAT's address has the MTU of the real route", { skip: skipUnless('lab') }, async (t) => {
  const host = makeNetns(t);
  const ip = (line: string) => host.ip(...line.split(' '));
  const mtuOf = (address: string, ...peers: string[]) =>
    inNetns(host.path, () => underlayMtuBytes(address, [address, ...peers]));
  const nat = '198.51.100.1';
  t.equal(mtuOf(nat), 1500, 'without a route');
  for (const [i, link] of ['eth0', 'eth1', INGRESS_IFNAME].entries()) {
    ip(`link add ${link} mtu ${1460 - 40 * i} up type veth peer name far${i}`);
    ip(`link set far${i} up`);
    ip(`address add 10.${i}.0.2/24 dev ${link}`);
  }
  ip('route add default via 10.0.0.1');
  t.equal(mtuOf(nat), 1460, 'alone');
  t.equal(mtuOf(nat, '198.51.100.2', '', '2001:db8::2'), 1460);
  t.equal(mtuOf(nat, '198.51.100.2', '10.1.0.3'), 1420, 'a peer on a narrower link');
  t.equal(mtuOf(nat, '10.2.0.3'), 1460, "Shoal's own links do not count");
  ip('link set eth0 mtu 9001');
  t.equal(mtuOf(nat, '198.51.100.2'), 1500, 'no jumbo frames through NAT');
});
