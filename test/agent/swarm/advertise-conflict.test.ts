import t from 'tap';
import { describeAdvertiseConflict } from '../../../src/agent/swarm/advertise-conflict.ts';

const OWN = {
  hostname: 'b',
  state: 'ready',
  gossipAddress: '192.0.2.1',
  gossipPort: 7946,
} as const;
const describe = (other: object, hasAddress = false) =>
  describeAdvertiseConflict(OWN, [OWN, { ...OWN, hostname: 'a', ...other }], hasAddress);

t.test("warns about another live node's address", async (t) => {
  t.match(describe({}), /^node a already advertises 192.0.2.1, .* join again/);
});

t.test('accepts addresses that are shared for a reason', async (t) => {
  t.equal(describe({ gossipAddress: '192.0.2.2' }), undefined, 'alone behind a NAT');
  t.equal(describe({ gossipPort: 7947 }), undefined, 'one NAT with a port for each node');
  t.equal(describe({}, true), undefined, 'one private address at two sites');
  t.equal(describe({ hostname: 'b' }), undefined, 'a rebuilt host whose old entry is still ready');
  t.equal(describe({ state: 'down' }), undefined, 'a rebuilt host with a new name');
});
