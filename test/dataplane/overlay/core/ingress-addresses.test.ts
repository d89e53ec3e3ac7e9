import ipaddr from 'ipaddr.js';
import t from 'tap';
import {
  ingressAddress6,
  ingressSubnet6,
  ingressSubnets,
} from '../../../../src/dataplane/overlay/core/ingress-addresses.ts';
import {
  decodeEndpointRecord,
  encodeEndpointRecord,
} from '../../../../src/dataplane/overlay/wire/endpoint-record.ts';
import { fc } from '../../../support/properties.ts';

const V4 = [{ subnet: '10.11.0.0/16' }];
const V6 = { subnet: 'fd00:1::/64' };

t.test(
  'derives an IPv6 subnet for an IPv4 network, and addresses from the IPv4 addresses',
  async (t) => {
    const subnet = ingressSubnet6('n1', V4) ?? '';
    t.match(subnet, /^fd[0-9a-f:]+::\/64$/);
    t.equal(ingressSubnet6('n1', V4), subnet, 'deterministic');
    t.not(ingressSubnet6('n2', V4), subnet, 'different for each network');
    t.strictSame(ingressSubnets('n1', V4), ['10.11.0.0/16', subnet]);
    t.equal(ingressAddress6('n1', V4, ['10.11.0.5/16']), subnet.replace('::/64', '::a0b:5/64'));
    t.equal(ingressAddress6('n1', V4, []), undefined, 'requires an IPv4 address');
  },
);

t.test('derives nothing for a network with an IPv6 subnet', async (t) => {
  t.equal(ingressSubnet6('n1', [...V4, V6]), undefined);
  t.strictSame(ingressSubnets('n1', [...V4, V6]), ['10.11.0.0/16', 'fd00:1::/64']);
  t.equal(ingressAddress6('n1', [...V4, V6], ['10.11.0.5/16', 'fd00:1::5/64']), undefined);
});

t.test('derived addresses are unique, within the subnet and valid in records', async (t) => {
  const id = fc.stringMatching(/^[a-z0-9]{1,25}$/);
  await fc.assert(
    fc.property(id, fc.ipV4(), fc.ipV4(), (networkId, a, b) => {
      const derive = (address: string) => ingressAddress6(networkId, V4, [`${address}/16`]) ?? '';
      const [[parsed], subnet] = [
        ipaddr.parseCIDR(derive(a)),
        ipaddr.parseCIDR(ingressSubnet6(networkId, V4) ?? ''),
      ];
      const record = {
        version: 1 as const,
        networkId,
        vni: 1,
        mac: '02:42:0a:00:00:05',
        addresses: [`${a}/16`, derive(a)],
        name: 'a',
        aliases: [],
        vtepAddress: '192.0.2.1',
        vtepPort: 4789,
        createdAtMs: 1,
        answersDatagrams: true,
        answersDatagrams6: true,
      };
      t.match(decodeEndpointRecord(encodeEndpointRecord(record)), record);
      return (
        parsed.range() === 'uniqueLocal' &&
        parsed.match(subnet as never) &&
        (derive(a) === derive(b)) === (a === b)
      );
    }),
  );
});
