import t from 'tap';
import { areInternal, attachableNetwork, findNetwork } from '../../../src/agent/swarm/networks.ts';
import type { NetworkObject } from '../../../src/model/swarm-model.ts';

const network = (id: string, spec: Partial<NetworkObject['spec']> = {}, isSealed = false) =>
  ({
    id,
    vni: 4097,
    isSealed,
    subnets: [{ subnet: '10.0.1.0/24', gateway: '10.0.1.1' }],
    spec: { name: `name-${id}`, attachable: true, ingress: false, internal: false, ...spec },
  }) as unknown as NetworkObject;

t.test('finds networks by id, name and unique prefix', async (t) => {
  const networks = [network('aa1'), network('aa2'), network('b'), network('c', { name: 'aa1' })];
  const found = (reference: string) => findNetwork(networks, reference)?.id;
  t.equal(found('aa1'), 'aa1', 'an id wins over a name');
  t.equal(found('name-b'), 'b');
  t.equal(found('b'), 'b');
  t.equal(found('aa2'), 'aa2');
  t.equal(found(''), undefined);
  t.equal(found('x'), undefined);
  t.throws(() => found('aa'), { code: 'SWARM_AMBIGUOUS', detail: { count: 2 } });
});

t.test('refuses networks that this node cannot carry', async (t) => {
  const underlay = { address: '192.0.2.1', family: 'ipv4', mtuBytes: 1500 } as const;
  const plain = attachableNetwork(network('a'), underlay, false);
  t.match(plain, { id: 'a', name: 'name-a', mtuBytes: 1450, isIngress: false });
  t.ok(attachableNetwork(network('a', {}, true), underlay, true).mtuBytes < plain.mtuBytes);
  t.throws(() => attachableNetwork(network('a', {}, true), underlay, false), {
    code: 'SWARM_UNSUPPORTED',
  });
  t.throws(() => attachableNetwork(network('a'), { ...underlay, mtuBytes: 100 }, true), {
    code: 'SWARM_INVALID',
  });
});

t.test('on a small underlay only networks with IPv6 keep an MTU of 1280', async (t) => {
  const underlay = { address: '192.0.2.1', family: 'ipv4', mtuBytes: 1280 } as const;
  const with6 = { ...network('a'), subnets: [{ subnet: 'fd00::/64', gateway: 'fd00::1' }] };
  t.equal(attachableNetwork(network('a'), underlay, true).mtuBytes, 1230);
  t.equal(attachableNetwork(with6 as NetworkObject, underlay, true).mtuBytes, 1280);
});

t.test('is internal only if all networks are', async (t) => {
  const networks = [
    network('in', { internal: true }),
    network('out'),
    network('ingress', { ingress: true }),
  ];
  t.equal(areInternal({ networks }, ['ingress', 'in']), true);
  t.equal(areInternal({ networks }, ['ingress', 'in', 'out']), false);
  t.equal(areInternal({ networks }, ['ingress']), false);
  t.equal(areInternal({ networks }, ['in']), true);
  t.equal(areInternal({ networks }, ['in', 'out']), false);
  t.equal(areInternal({ networks }, []), false);
});
