import t from 'tap';
import { formatJoinToken, parseJoinToken } from '../../src/control/identity/wire/token.ts';
import { listIdleHolders, warnOfKeySpread } from '../../src/features/https/core/key-spread.ts';
import { listServedSites } from '../../src/features/https/core/served-sites.ts';
import { listNodeCertificates } from '../../src/features/https/manager/own-certificates.ts';
import { deriveSites, toRoutedServices } from '../../src/model/https/http-routes.ts';
import { deriveUntrustedToken } from '../../src/model/io/untrusted-token.ts';
import type { Labels, NodeId, NodeSpec, ServiceId } from '../../src/model/swarm-model.ts';
import { isTrustedWith, UNTRUSTED_MARK } from '../../src/model/untrusted.ts';
import { limitPromotions } from '../../src/setup/core/plan.ts';
import { nodeOf } from '../control/orchestrate/objects.ts';
import { VirtualSwarm } from '../control/orchestrate/virtual-swarm.ts';
import { serviceSpec } from '../control/store/core/commands.ts';
import { createAttachment, onNetworks, SeededStore } from '../control/store/core/seeded-store.ts';

const PROXY = { 'shoal.http.proxy': 'true', 'shoal.http.made-with': 'default' };
const IN_SHOP = 'node.hostname==shop';
const shop = nodeOf('shop', {
  labels: { ...UNTRUSTED_MARK, site: 'bonn' },
  engineLabels: { site: 'bonn' },
});
const taskWith = (...constraints: string[]) => ({
  container: { image: 'host' },
  placement: { constraints },
});
const site = (host: string, network: string, constraints: string[], labels: Labels = {}) => ({
  task: { ...onNetworks(network).task, placement: { constraints } },
  labels: { 'shoal.http.host': host, ...labels },
});

/** The untrusted node `shop` and the ordinary node `office` both run the proxy. */
function open() {
  const store = new SeededStore();
  store.node('shop', {}, { spec: shop.spec });
  store.node('office');
  for (const name of ['front', 'tills', 'payroll']) store.network(name);
  const { id: serviceId } = store.service('proxy', { labels: PROXY, ...onNetworks('front') });
  for (const nodeId of ['shop', 'office'] as NodeId[])
    store.task(nodeId, {
      serviceId,
      serviceLabels: PROXY,
      nodeId,
      status: { state: 'running', atMs: 0, message: '' },
    });
  const update = (name: string, change: Partial<NodeSpec>) => {
    const { id: nodeId, version, spec } = store.row('node', name);
    return { kind: 'node_update', nodeId, version, spec: { ...spec, ...change } } as const;
  };
  return { store, update };
}

t.test('only a hard constraint on what the managers control places a service', async (t) => {
  for (const text of [
    IN_SHOP,
    'node.id==*',
    'node==shop',
    'node.hostname==sh*',
    'Node.Labels.site == bonn',
    `${IN_SHOP},node.role==worker`,
  ])
    t.ok(isTrustedWith(shop, taskWith(...text.split(','))), text);
  for (const text of [
    'node.role==worker',
    'node.hostname!=a',
    'node.hostname==~shop',
    'engine.labels.site==bonn',
    'node.ip==10.1.0.1',
    'node.labels.rack==*',
    `${IN_SHOP},node.role==manager`,
    'malformed',
  ])
    t.notOk(isTrustedWith(shop, taskWith(...text.split(','))), text);
  t.notOk(isTrustedWith(shop, taskWith()));
  t.ok(isTrustedWith(shop, taskWith(), PROXY), "Shoal's own proxy");
  for (const labels of [{}, { 'shoal.untrusted': 'false' }])
    t.ok(isTrustedWith(nodeOf('a', { labels, engineLabels: UNTRUSTED_MARK }), taskWith()));
});

t.test('the scheduler uses an untrusted node only for placed services', async (t) => {
  const swarm = new VirtualSwarm();
  swarm.apply({ kind: 'node_create', node: shop });
  const services = { any: [], placed: ['node.id==*'], stuck: ['node.id!=a'] };
  for (const [id, constraints] of Object.entries(services))
    swarm.create(id as ServiceId, 2, taskWith(...constraints));
  swarm.run(5_000);
  const listPlaces = (id: string) =>
    [...swarm.store.tasksOfService(id as ServiceId)]
      .map(({ nodeId, status }) => nodeId ?? status.error)
      .sort();
  t.strictSame(listPlaces('any'), ['a', 'a']);
  t.strictSame(listPlaces('placed'), ['a', 'shop']);
  t.match(listPlaces('stuck')[0], /shoal.untrusted requires explicit placement on 1 node/);
});

t.test('the token has the usual form, and changes with the worker token', async (t) => {
  const caDigest = 'ab'.repeat(32);
  const workers = ['a', 'b'].map((one) => formatJoinToken({ caDigest, secret: one.repeat(25) }));
  const derived = workers.map(deriveUntrustedToken);
  t.match(derived.map(parseJoinToken), [{ caDigest }, { caDigest }]);
  t.equal(new Set([...workers, ...derived]).size, 4);
});

t.test('the node keeps its mark and its name, and is not promoted', async (t) => {
  const { store, update } = open();
  const description = {
    ...shop.description,
    hostname: 'db-9',
    engineLabels: { 'shoal.untrusted': 'false' },
  };
  store.do({ kind: 'node_observe', nodeId: shop.id, observation: { description } });
  store.do({ kind: 'node_create', node: nodeOf('shop') });
  t.match(store.row('node', 'shop'), {
    spec: { labels: UNTRUSTED_MARK },
    description: { hostname: 'shop' },
    refusedHostname: 'db-9',
  });
  store.do(update('shop', { labels: { ...UNTRUSTED_MARK, 'shoal.hostname': 'db-9' } }));
  t.equal(store.row('node', 'shop').description.hostname, 'db-9', 'until an admin approves');
  t.match(store.refusal(update('shop', { role: 'manager' })), /both a manager and untrusted/);
  store.do(update('shop', { role: 'manager', labels: {} }));
  t.match(store.refusal(update('shop', { labels: UNTRUSTED_MARK })), /demote it first/);
  t.strictSame(limitPromotions(['b', 'c', 'd', 'e'], ['c']), ['b', 'd']);
  t.strictSame(limitPromotions(['b', 'c'], ['x']), ['b', 'c']);
});

t.test('the mark does not strand a pinned replica', async (t) => {
  const { store, update } = open();
  store.service('db');
  store.put('pin', 'db', {
    service: 'db',
    pins: [{ slot: 1, nodeId: 'office' as NodeId, hostname: 'office', data: [], version: 1 }],
  });
  const mark = () => store.refusal(update('office', { labels: UNTRUSTED_MARK }));
  t.match(mark(), /db has pinned data on node office/);
  store.do(store.updateOf('db', { task: taskWith('node.hostname==office') }));
  t.equal(mark(), undefined);
});

t.test('its proxy gets the keys, passwords and networks of placed sites only', async (t) => {
  const { store } = open();
  for (const [name, constraints] of Object.entries({ tills: [IN_SHOP], payroll: [] })) {
    const host = `${name}.example`;
    const { spec } = store.service(name, site(host, name, constraints));
    store.patch('service', name, {
      spec: { ...spec, labels: { ...spec.labels, 'shoal.http.auth': name } },
    });
    store.put('certificate', host, {
      name: host,
      issued: { chainPem: name, keyPem: name },
    } as never);
  }
  const describe = (nodeId: string) => {
    store.do({ kind: 'proxy_attach' });
    const rows = listNodeCertificates(store.state, nodeId);
    const sites = listServedSites(
      toRoutedServices(store.state.rows('service')),
      new Map(rows.map((row) => [row.id, row])),
    );
    return [
      rows.flatMap(({ keyPem }) => keyPem || []),
      rows.flatMap(({ id, accounts }) => (accounts === undefined ? [] : id.split('/')[1])),
      sites.map(({ host }) => host.split('.')[0]),
      [...store.state.rows('attachment')].flatMap((one) =>
        one.nodeId === nodeId ? one.networkId : [],
      ),
    ].map((names) => names.sort().join());
  };
  t.strictSame(describe('shop'), Array(4).fill('tills'));
  t.strictSame(describe('office'), Array(4).fill('payroll,tills'));
  store.service(
    'part',
    site('payroll.example', 'tills', [IN_SHOP], { 'shoal.http.path': '/part' }),
  );
  t.strictSame(
    describe('shop'),
    Array(4).fill('tills'),
    'one path does not earn the key of its name',
  );
  store.do(store.updateOf('tills', site('tills.example', 'tills', [])));
  t.strictSame(describe('shop'), Array(4).fill(''));
});

t.test('a key that goes further than its site is mentioned until the admin decides', async (t) => {
  const { store, update } = open();
  const warn = (constraints: string[], nat: string[], stored: Labels = {}, labels: Labels = {}) =>
    warnOfKeySpread(
      store.state,
      serviceSpec('web', site('a.example', 'front', constraints, labels)),
      stored,
      () => nat,
    ).join();
  const nat = ['office', 'shop'];
  t.match(warn([], nat), /on office \(behind NAT\), even .*shoal.untrusted=true/);
  t.match(warn(['node.role==manager'], []), /on office, even/);
  t.equal(warn([], []), '');
  t.equal(warn(['node.hostname==office'], nat), '');
  t.equal(warn([], nat, { 'shoal.http.host': 'a.example' }), '', 'a later deployment');
  t.equal(warn([], nat, {}, { 'shoal.http.certificate': 'none' }), '');
  const web = store.service('web', site('a.example', 'front', []));
  const listIdle = (ids: string[]) =>
    listIdleHolders(store.state, deriveSites(toRoutedServices([web])), ids);
  t.strictSame([listIdle(nat), listIdle([])], [['office'], []]);
  store.do(update('office', { labels: { 'shoal.untrusted': 'false' } }));
  t.strictSame([warn([], nat), listIdle(nat)], ['', []]);
  store.do(update('office', { labels: {} }));
  store.task('web', { serviceId: web.id, nodeId: 'office' as NodeId });
  t.strictSame(listIdle(nat), []);
});

t.test('it attaches only to the networks of placed services', async (t) => {
  const { store } = open();
  store.service('tills', site('tills.example', 'tills', [IN_SHOP]));
  store.service('payroll', onNetworks('payroll'));
  store.network('bench', { labels: { 'shoal.bench': 'run' } });
  const attach = (node: string, network: string) =>
    store.refusal({ ...createAttachment('vm', network), nodeId: node as NodeId });
  t.match(attach('shop', 'payroll'), /shop is untrusted/);
  t.equal(
    attach('shop', 'tills') ?? attach('shop', 'bench') ?? attach('office', 'payroll'),
    undefined,
  );
});
