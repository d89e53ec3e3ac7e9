import t from 'tap';
import { existing } from '../../../../src/control/store/core/decision.ts';
import { attachGateways } from '../../../../src/control/store/core/gateways.ts';
import { State } from '../../../../src/control/store/core/state.ts';
import {
  gatewayKeyOf,
  gatewaysOf,
  isGatewayAttachment,
  readRoutes,
} from '../../../../src/model/network-routes.ts';
import type { Labels, NodeDescription } from '../../../../src/model/swarm-model.ts';
import {
  attachmentId,
  Bench,
  clusterCreate,
  networkId,
  node,
  nodeId,
  relabel,
} from '../../support.ts';
import { serviceId, serviceSpec } from './commands.ts';

const LAN = '192.168.1.0/24';
const routed = (text: string) => ({ labels: { 'shoal.routes': text } });
const update = (n: number | string, add: string, ...remove: string[]) =>
  ({ kind: 'network_routes', id: networkId(n), add: [add], remove }) as const;

class Swarm extends Bench {
  constructor(pool = '10.0.0.0/8') {
    super(clusterCreate([pool]));
    this.do({ kind: 'ingress_create', id: networkId('i') });
    for (const n of [1, 2]) this.join(n);
  }

  join(n: number, labels: Labels = {}, more: Partial<NodeDescription> = {}): void {
    const row = { ...node(nodeId(n)), address: `192.0.2.${n}` };
    const description = { ...row.description, hostname: `e${n}`, ...more };
    this.do({ kind: 'node_create', node: { ...row, spec: { ...row.spec, labels }, description } });
  }

  row(n: number) {
    return existing(this.state, 'network', networkId(n));
  }

  /** Returns the gateways of each route of network 1, and the attached nodes, after the leader's pass. */
  settle(): string {
    this.do({ kind: 'gateway_attach' });
    const nodes = [...this.state.rows('node')];
    const routes = readRoutes(this.row(1)).map((route) =>
      gatewaysOf(route, nodes).map(({ id }) => Number(id)),
    );
    const attached = [...this.state.rows('attachment')].filter(isGatewayAttachment);
    return `${routes.join(' ')}; ${attached.map((one) => Number(one.nodeId)).sort()}`;
  }
}

function specOn(networks: readonly number[], labels: Labels = {}) {
  const targets = networks.map((n) => ({ target: networkId(n) }));
  return serviceSpec('web', { labels, task: { container: { image: 'host' }, networks: targets } });
}

t.test('gateways follow routes and nodes, with one attachment each', async (t) => {
  const swarm = new Swarm();
  swarm.network(1, { attachable: false, ...routed(`${LAN} via E2 site=a, 0.0.0.0/0 via e2 e1`) });
  t.equal(swarm.settle(), '2 2,1; 1,2');
  swarm.join(4, { site: 'a' });
  swarm.join(3, { site: 'a' });
  swarm.join(5, {}, { engineLabels: { site: 'a' }, hostname: nodeId(1) });
  swarm.do({ kind: 'node_observe', nodeId: nodeId(2), observation: { state: 'down' } });
  t.equal(swarm.settle(), '2,3,4 2,1; 1,2,3,4', 'liveness and engine labels do not count');
  t.strictSame(readRoutes(swarm.row(1))[0]?.preferences, [0, 1, 1]);
  const { version, spec } = existing(swarm.state, 'node', nodeId(3));
  swarm.do({ kind: 'node_update', nodeId: nodeId(3), version, spec: { ...spec, labels: {} } });
  swarm.do({ kind: 'node_leave', nodeId: nodeId(4) });
  swarm.do({ kind: 'node_remove', nodeId: nodeId(2), force: false });
  t.equal(swarm.settle(), ' 1; 1');
  swarm.do(update(1, `${LAN} via ${nodeId(1)} e3`, '0.0.0.0/0'));
  t.equal(swarm.settle(), '1,3; 1,3', 'a host name cannot imitate an ID');
  t.strictSame(swarm.row(1).spec.labels, routed(`${LAN} via ${nodeId(1)} e3`).labels);
  const restored = State.restore(JSON.parse(JSON.stringify(swarm.state.snapshot())));
  t.strictSame(attachGateways(restored, { atMs: 0 }).changes, [], 'a snapshot is settled');
  for (let n = 10; n < 20; n++) swarm.join(n, { site: 'b' });
  swarm.do(update(1, `${LAN} via e19 site=b`));
  t.match(swarm.settle(), /^19,10,11,12,13,14,15,16;/);
  swarm.do({ ...update(1, ''), replace: true });
  t.equal(swarm.settle(), '; ');
  t.strictSame(swarm.row(1).spec.labels, {});
});

t.test("a gateway's attachment belongs to the managers, and waits for an address", async (t) => {
  const swarm = new Swarm();
  swarm.network(1, { ipam: [{ subnet: '10.9.0.0/30' }] });
  t.throws(() => swarm.attach(1, 'net1', { key: gatewayKeyOf(networkId(1)) }), /swarm's own/);
  swarm.attach(1, 'net1', { name: 'e1' });
  swarm.do(update(1, `${LAN} via e1`));
  t.equal(swarm.settle(), '1; ');
  t.strictSame(attachGateways(swarm.state, { atMs: 0 }).changes, [], 'the leader does not spin');
  swarm.do({ kind: 'attachment_remove', id: attachmentId(1) });
  t.equal(swarm.settle(), '1; 1');
  for (const { id } of swarm.state.rows('attachment'))
    t.match(swarm.refusal({ kind: 'attachment_remove', id })?.message, /swarm's own/);
  swarm.do({ kind: 'network_remove', ref: 'net1' });
  t.equal(swarm.state.size('attachment'), 0);
});

t.test('routes that cannot work are refused', async (t) => {
  const swarm = new Swarm();
  swarm.network(1);
  swarm.network(2, { internal: true });
  const cases = [
    [update(2, `${LAN} via e1`), /is internal/],
    [update('i', `${LAN} via e1`), /ingress network cannot have routes/],
    [update(1, '::/0 via e1'), /no IPv6 subnet/],
    [update(1, '10.0.1.0/24 via e1'), /inside the subnet 10.0.1.0\/24 of network net1 itself/],
    [update(1, '10.0.0.7 via e1'), /inside the ingress subnet.*move-ingress/],
    [update(1, `${LAN} via e1 from 192.0.2.2`), /belongs to node e2/],
    [update(1, '', LAN), /has no route to/],
  ] as const;
  for (const [command, wanted] of cases) t.match(swarm.refusal(command)?.message, wanted);
  t.throws(() => swarm.network(3, { internal: true, ...routed(`${LAN} via e1`) }), /is internal/);
  swarm.network(3, { ipv6: true, ...routed(`::/0 via e1, 10.0.0.0/8 via e1, ${LAN} via later`) });
  for (let n = 0; n < 61; n++) swarm.do(update(3, `172.16.0.${n} via e1`));
  t.match(swarm.refusal(update(3, '172.16.1.0 via e1'))?.message, /at most 64/);
  swarm.do({ kind: 'network_remove', ref: 'ingress' });
  const ingress = { ingress: true, attachable: false, ipam: [{ subnet: LAN }] };
  t.throws(() => swarm.network(4, ingress), /net3 routes 192.168.1.0\/24.*another --subnet/);
});

t.test('no change gives a service conflicting routes', async (t) => {
  const swarm = new Swarm();
  swarm.network(1, routed(`${LAN} via e1`));
  swarm.network(2, routed(`${LAN} via e2`));
  swarm.network(3, routed(`${LAN} via e1, 192.168.1.128/25 via e2, 0.0.0.0/0 via e2`));
  swarm.network(4, { ipam: [{ subnet: '192.168.0.0/16' }] });
  const id = serviceId(1);
  const create = (...networks: number[]) =>
    swarm.refusal({ kind: 'service_create', id, spec: specOn(networks) })?.message;
  const change = (spec?: ReturnType<typeof specOn>) => {
    const { version } = existing(swarm.state, 'service', id);
    const command = { kind: 'service_update', id, version, authFrom: 'spec' } as const;
    return swarm.refusal({ ...command, ...(spec && { spec }) })?.message;
  };
  t.match(create(1, 2), /service web .* net1 routes \S+ via e1, but network net2 .* via e2/);
  t.match(create(4, 1), /inside the subnet 192.168.0.0\/16 of network net4/);
  t.equal(create(1, 3), undefined, 'equal and nested routes are valid');
  t.match(change(specOn([1, 2])), /conflicting/);
  t.match(swarm.refusal(update(3, `${LAN} via e2`))?.message, /service web .* conflicting/);
  t.equal(change(specOn([1])), undefined);
  swarm.do(update(3, `${LAN} via e2`));
  t.match(change(), /conflicting/, 'a rollback is checked too');
  const proxy = { ...specOn([1, 2], { 'shoal.http.proxy': 'true' }), name: 'proxy' };
  t.equal(swarm.refusal({ kind: 'service_create', id: serviceId(2), spec: proxy }), undefined);
});

t.test('automatic subnets avoid routed prefixes while the pool has room', async (t) => {
  const swarm = new Swarm('10.0.0.0/22');
  swarm.network(1, routed('10.0.1.7 via e1, 0.0.0.0/0 via e1'));
  for (const n of [2, 3]) swarm.network(n);
  t.strictSame(
    [1, 2, 3].map((n) => swarm.row(n).subnets[0]?.subnet),
    ['10.0.2.0/24', '10.0.3.0/24', '10.0.1.0/24'],
  );
});

t.test('a label that was stored unchecked stays inactive', async (t) => {
  for (const text of [`${LAN} via e1`, 'anything']) {
    const swarm = new Swarm();
    swarm.network(1);
    relabel(swarm.state, 'network', networkId(1), routed(text).labels);
    t.equal(swarm.settle(), '; ');
    swarm.do(update(1, `${LAN} via e1`));
    t.equal(swarm.settle(), '1; 1');
  }
});

t.test('a VIP conflict names the gateway that has the address', async (t) => {
  const swarm = new Swarm();
  swarm.network(1, { ipam: [{ subnet: '10.20.0.0/24' }], ...routed(`${LAN} via e2`) });
  swarm.settle();
  const spec = specOn([1], { 'shoal.vip': '10.20.0.2' });
  t.match(
    swarm.refusal({ kind: 'service_create', id: serviceId(1), spec })?.message,
    'in use by the route gateway on node e2: choose another address',
  );
});
