import t from 'tap';
import { chooseOfferedAddresses } from '../../../src/agent/host/offered-addresses.ts';
import { decodeOtherAddresses, OTHER_ADDRESSES_LABEL } from '../../../src/model/other-addresses.ts';

const HOST =
  `lo 127.0.0.1, eth0 192.168.1.11, eth0 10.1.0.11, wwan0 100.64.0.11, tun0 10.8.0.2, docker0 172.17.0.1,
  eth1 169.254.3.3, eth0 fe80::1, eth0 2001:db8:1::beef, eth0 2001:db8:1::11, eth1 fd00::beef, eth1 fd00::11`
    .split(/,\s+/)
    .map((entry) => {
      const [interfaceName = '', address = ''] = entry.split(' ');
      const family = address.includes(':') ? ('IPv6' as const) : ('IPv4' as const);
      return { interfaceName, address, family, loopback: interfaceName === 'lo' };
    });

const offer = (address: string, dataPathAddress = address) =>
  chooseOfferedAddresses(
    { advertise: { address, port: 2377 }, dataPathAddress },
    HOST,
    new Set(['wwan0']),
  );

t.test('a node offers the addresses that peers may use', async (t) => {
  t.same(offer('10.8.0.2'), ['192.168.1.11', '10.1.0.11']);
  t.same(
    offer('203.0.113.1'),
    ['192.168.1.11', '10.1.0.11', '10.8.0.2'],
    'behind a forwarded port',
  );
  t.same(offer('2001:db8:1::11'), ['fd00::11'], 'no temporary address');
  t.same(offer('192.168.1.11', '10.1.0.11'), [], 'none with a separate data path');
});

t.test("a node's claim is bounded, and names only addresses of peers", async (t) => {
  const decode = (value: string) => decodeOtherAddresses({ [OTHER_ADDRESSES_LABEL]: value });
  t.same(decodeOtherAddresses({}), []);
  t.same(decode('10.0.0.1,example.org,,2001:DB8::0:1,10.0.0.5'), ['10.0.0.1', '2001:db8::1']);
  t.same(decode('127.0.0.1,0.0.0.0,169.254.0.1,224.0.0.1'), []);
  t.same(decode('::1,ff02::1,fe80::1,255.255.255.255'), []);
});
