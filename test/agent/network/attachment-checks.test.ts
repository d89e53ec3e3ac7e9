import t from 'tap';
import {
  assertHostAddress,
  sharedNameWarnings,
} from '../../../src/agent/network/attachment-checks.ts';
import type { NetworkId } from '../../../src/model/swarm-model.ts';

t.test('the ends of a subnet are rejected with their cause', async (t) => {
  const network = { name: 'mesh', subnets: [{ subnet: '10.9.0.0/23' }, { subnet: 'fd09::/120' }] };
  t.throws(() => assertHostAddress('10.9.1.255', network), /broadcast address of subnet 10.9.0.0/);
  for (const address of ['10.9.0.0', 'FD09:0::0'])
    t.throws(() => assertHostAddress(address, network), /is the network address/, address);
  for (const address of ['10.9.0.255', '10.9.1.0', 'fd09::ff', '10.8.0.255', 'nonsense'])
    t.doesNotThrow(() => assertHostAddress(address, network), `the store decides on ${address}`);
});

t.test('only a name of a service on the same network produces a warning', async (t) => {
  const services = [
    { name: 'shop_red', networks: [{ target: 'mesh' as NetworkId, aliases: ['red'] }] },
    { name: 'blue', networks: [{ target: 'other' as NetworkId }] },
  ];
  const warn = (name: string, ...aliases: string[]) =>
    sharedNameWarnings({ networkId: 'mesh', name, aliases }, services).join();
  t.match(warn('RED'), /^red is also a name of service shop_red /);
  t.match(warn('vm', 'shop_red'), /^shop_red is also a name of service shop_red /);
  t.equal(warn('blue', 'green'), '');
});
