/** Changes of a network's routes, and the attachments of their gateways. */
import t from 'tap';
import { listMembers } from '../../../../src/control/store/core/gateways.ts';
import type { NetworkId } from '../../../../src/model/swarm-model.ts';
import { clusterCreate } from '../../support.ts';
import { createNetwork, INGRESS, onNetworks, SeededStore, summarize } from './seeded-store.ts';

const LAN = '192.168.1.0/24';
const routed = (text: string) => ({ labels: { 'shoal.routes': text } });
const update = (add: string[], remove: string[] = [], id = 'net') =>
  ({ kind: 'network_routes', id: id as NetworkId, add, remove }) as const;

function open(): SeededStore {
  const store = new SeededStore();
  store.node('a');
  return store;
}

t.test('a route is removed by its prefix, which must be valid and present', async (t) => {
  const store = open();
  store.network('net', routed(`${LAN} via a`));
  for (const [command, message] of [
    [update(['nonsense']), /^SWARM_INVALID: 'nonsense' is not a route/],
    [update([], ['nonsense']), /^SWARM_INVALID: 'nonsense' is not a prefix/],
    [update([], ['192.168.2.0/24']), /^SWARM_INVALID: network net has no route to 192.168.2.0\/24/],
  ] as const)
    t.match(store.refusal(command), message);
  t.strictSame(store.do(update([`${LAN} via a`])), { id: 'net', changes: [] }, 'the same route');
  store.do(update([], [` ${LAN} `]));
  t.notOk('routes' in store.row('network', 'net'));
});

t.test('an inactive label can be cleared, even on a network that cannot have routes', async (t) => {
  const store = open();
  store.network('net', { internal: true });
  store.relabel('network', 'net', routed('anything').labels);
  store.do(update([]));
  t.strictSame(store.row('network', 'net').spec.labels, {});
});

t.test('only new and changed routes are checked', async (t) => {
  const store = open();
  store.network('net', routed(`${LAN} via a from 192.168.1.9`));
  store.node('b', {}, { address: '192.168.1.9' });
  t.equal(store.refusal(update(['192.168.2.0/24 via a'])), undefined);
  t.match(store.refusal(update([`${LAN} via b from 192.168.1.9`])), /belongs to node b/);
});

t.test('a conflicting route names the lowest of the services that still exist', async (t) => {
  const store = open();
  store.network('office', routed(`${LAN} via a`));
  store.network('net');
  for (const name of ['c', 'a', 'b', 'd']) store.service(name, onNetworks('office', 'net'));
  store.removeService('a');
  t.match(
    store.refusal(update([`${LAN} via b`])),
    /^SWARM_INVALID: service b would have conflicting/,
  );
});

t.test('a new ingress network must not hide a routed prefix', async (t) => {
  const store = open();
  for (const name of ['second', 'first']) store.network(name, routed(`${LAN} via a`));
  const create = (subnet: string, more = {}) =>
    store.refusal(createNetwork('new', { ipam: [{ subnet }], ...more }));
  t.equal(
    create(LAN, INGRESS),
    `SWARM_INVALID: network first routes ${LAN}, which is inside the subnet ${LAN} of network new: choose another --subnet`,
  );
  t.equal(create('192.168.2.0/24', INGRESS), undefined);
  t.equal(create(LAN), undefined, 'an ordinary network may');
});

t.test('an automatic subnet avoids a routed prefix that covers one of two pools', async (t) => {
  const store = new SeededStore(clusterCreate(['10.0.0.0/24', '10.1.0.0/24']));
  t.equal(store.network('net', routed('10.0.0.0/16 via a')).subnets[0]?.subnet, '10.1.0.0/24');
});

t.test(
  'candidates for gateways are sorted by host name and id, without nodes that have left',
  async (t) => {
    const store = new SeededStore();
    for (const [id, hostname] of Object.entries({ a: 'y', c: 'x', b: 'x' }))
      store.node(id, { hostname });
    store.node('left', {}, { state: 'down', hasLeft: true });
    store.node('away', { hostname: 'z' }, { state: 'down', hasLeft: false });
    t.strictSame(
      listMembers(store.state).map(({ id }) => id),
      ['b', 'c', 'a', 'away'],
    );
  },
);

t.test(
  'a gateway that joins is attached in the order of network ids, under a bounded name',
  async (t) => {
    const store = new SeededStore();
    for (const name of ['n2', 'n1', 'n3']) store.network(name, routed(`${LAN} via a`));
    store.node('a', { hostname: 'h'.repeat(256) });
    store.do({ kind: 'gateway_attach' });
    t.strictSame(
      Array.from(store.state.rows('attachment'), (one) => [one.networkId, one.name, one.aliases]),
      ['n1', 'n2', 'n3'].map((id) => [id, 'h'.repeat(255), []]),
    );
  },
);

t.test('a gateway stays unattached while its node has 4,096 attachments', async (t) => {
  const store = open();
  store.fillAttachments('a', 4_095);
  store.network('last', routed(`${LAN} via a`));
  t.equal(store.state.size('attachment'), 4_096);
  t.strictSame(summarize(store.do(createNetwork('net', routed(`${LAN} via a`)))), ['+network net']);
  t.strictSame(summarize(store.do(update([], [LAN]))), ['~network net'], 'nothing to detach');
});

t.test('a gateway that gets an address of only one family moves no cursor', async (t) => {
  const store = open();
  const ipam = [{ subnet: 'fd09::/64', ipRange: 'fd09::1/128' }];
  store.network('net', { ipv6: true, ipam, ...routed(`${LAN} via a`) });
  t.strictSame(store.decide({ kind: 'gateway_attach' }).changes, []);
});
