import t from 'tap';
import { parseBindTo } from '../../../../../src/base/address-ranges.ts';
import { BIND_ADDRESSES_MAX } from '../../../../../src/dataplane/services/model.ts';
import { bindAddresses } from '../../../../../src/dataplane/services/proxy/core/bind.ts';
import { fc } from '../../../../support/properties.ts';

const OWN = [
  { address: '127.0.0.1', ifname: 'lo' },
  { address: '::1', ifname: 'lo' },
  { address: '192.0.2.1', ifname: 'eth0' },
  { address: '2001:db8::1', ifname: 'eth0' },
  { address: 'fe80::1%eth0', ifname: 'eth0' },
  { address: '10.1.2.3', ifname: 'eth1' },
  { address: '10.1.2.3', ifname: 'eth2' },
];

t.test('selects the node’s own addresses that match', async (t) => {
  for (const [text, want] of [
    ['127.0.0.1', ['127.0.0.1']],
    ['10.0.0.0/8', ['10.1.2.3']],
    ['eth0', ['192.0.2.1', '2001:db8::1', 'fe80::1%eth0']],
    ['eth2,::1', ['10.1.2.3', '::1']],
    ['fe80::/10', ['fe80::1%eth0']],
    ['0.0.0.0', ['10.1.2.3', '127.0.0.1', '192.0.2.1']],
    ['::', ['2001:db8::1', '::1', 'fe80::1%eth0']],
    ['198.51.100.0/24,eth9', []],
  ] as const)
    t.strictSame(bindAddresses(parseBindTo(text), OWN), { addresses: want, omitted: 0 }, text);
  t.strictSame(bindAddresses(undefined, OWN), { addresses: ['::'], omitted: 0 });
});

t.test('limits the number of addresses, independent of their order', async () => {
  const all = Array.from({ length: 200 }, (_, i) => ({ address: `10.0.0.${i}`, ifname: 'eth0' }));
  const inOrder = bindAddresses(parseBindTo('eth0'), all);
  await fc.assert(
    fc.property(fc.shuffledSubarray(all, { minLength: 200 }), (own) => {
      const { addresses, omitted } = bindAddresses(parseBindTo('10.0.0.0/24'), own);
      return (
        addresses.length === BIND_ADDRESSES_MAX &&
        omitted === 200 - BIND_ADDRESSES_MAX &&
        addresses.join() === inOrder.addresses.join()
      );
    }),
  );
});
