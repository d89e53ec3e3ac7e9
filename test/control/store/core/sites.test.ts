/** What services of different sites may share, and the constraint that keeps them apart. */

import t from 'tap';
import type { PortConfig, ServiceSpec } from '../../../../src/model/service-model.ts';
import { constraintOfSite, SITE_SYNTAX } from '../../../../src/model/sites.ts';
import type { ServiceId } from '../../../../src/model/swarm-model.ts';
import { statusOf } from '../../support.ts';
import { serviceSpec } from './commands.ts';
import {
  createService,
  INGRESS,
  onNetworks,
  portOf,
  publishing,
  SeededStore,
} from './seeded-store.ts';

const WEB = portOf(80, 8080);
const HOST_WEB = portOf(80, 8080, 'host');

function open(): SeededStore {
  const store = new SeededStore();
  store.network('ingress', INGRESS);
  return store;
}

const constrained = (...constraints: string[]) => ({
  task: { container: { image: 'host' }, placement: { constraints } },
});

/** @param label Empty for a service without a site. */
function at(label: string, ports: PortConfig[] = [WEB], labels = {}): Partial<ServiceSpec> {
  const site = SITE_SYNTAX.parse(label);
  return {
    labels: { ...labels, ...(site && { 'shoal.site': label }) },
    ...(site && constrained(constraintOfSite(site))),
    ...publishing(...ports),
  };
}

t.test('services share a port only if no node can have both', async (t) => {
  const rows = [
    ['site=berlin', 'site=paris', true],
    ['site=São Paulo', 'site=Sao Paulo', true],
    ['site=berlin', 'site=berlin', false],
    ['site=berlin', 'site=Berlin', false],
    ['site=berlin', 'zone=paris', false],
    ['site=berlin', '', false],
    ['', 'site=berlin', false],
  ] as const;
  const modes = [
    [WEB, WEB],
    [WEB, HOST_WEB],
    [HOST_WEB, WEB],
  ] as const;
  for (const [first, second, isShared] of rows)
    for (const [taken, wanted] of modes) {
      const store = open();
      store.service('first', at(first, [taken]));
      const refusal = store.refusal(createService('second', at(second, [wanted])));
      const title = `${first} ${taken.publishMode}, ${second} ${wanted.publishMode}`;
      if (isShared) t.equal(refusal, undefined, title);
      else t.match(refusal, /in use by service 'first'/, title);
    }
});

t.test('an update or a rollback cannot bring a port to a site that has it', async (t) => {
  const store = open();
  store.service('paris', at('site=paris'));
  store.service('web', at('site=lyon'));
  const taken = /in use by service 'paris'/;
  t.match(store.refusal(store.updateOf('web', at(''))), taken, 'without the label');
  t.match(store.refusal(store.updateOf('web', at('site=paris'))), taken, 'with another');
  store.do(store.updateOf('web', at('site=berlin')));
  store.service('lyon', at('site=lyon'));
  const { version, specVersion } = store.row('service', 'web');
  const id = 'web' as ServiceId;
  const rollback = { kind: 'service_update', id, version, authFrom: 'spec' } as const;
  t.match(store.refusal(rollback), /in use by service 'lyon'/);
  const updateStatus = statusOf('rollback_started');
  store.do({ kind: 'service_rollback', id, specVersion, updateStatus });
  t.match(store.row('service', 'web'), {
    spec: { labels: { 'shoal.site': 'site=berlin' } },
    updateStatus: { state: /^paused$/ },
  });
});

t.test('an automatic number is kept, unless the new site has it', async (t) => {
  for (const [site, number] of [
    ['site=berlin', 30_000],
    ['site=paris', 30_001],
    ['', 30_001],
  ] as const)
    for (const mode of ['ingress', 'host'] as const) {
      const store = open();
      store.service('web', at('site=berlin', [portOf(80)]));
      store.service('paris', at('site=paris', [portOf(80, 30_000, mode)]));
      store.do(store.updateOf('web', at(site, [portOf(80)])));
      t.equal(store.row('service', 'web').endpoint.ports[0]?.publishedPort, number, site);
    }
});

t.test("the label needs its site's constraint", async (t) => {
  const store = open();
  const labels = { 'shoal.site': 'site=berlin' };
  const refusalWith = (...constraints: string[]) =>
    store.refusal(createService('web', { labels, ...constrained(...constraints) }));
  const refusal = /needs the constraint 'node.labels.site==berlin': add it/;
  t.equal(refusalWith('node.role==worker', 'node.labels.site == Berlin'), undefined);
  t.match(refusalWith(), refusal);
  for (const wrong of ['site==paris', 'site!=berlin', 'site==~berlin', 'site==b*', 'Site==berlin'])
    t.match(refusalWith(`node.labels.${wrong}`), refusal, wrong);
  t.match(refusalWith('engine.labels.site==berlin'), refusal);
  store.service('web', at('site=berlin'));
  t.match(store.refusal(store.updateOf('web', { labels })), refusal, 'nor can it be removed');
  store.patch('service', 'web', { spec: serviceSpec('web', { labels }) });
  t.equal(store.refusal(store.updateOf('web', { labels })), undefined, 'stored by 0.8');
});

t.test("the limit of ports applies to a node, not to the sites' sum", async (t) => {
  const store = open();
  const range = (first: number) => Array.from({ length: 1500 }, (_, n) => portOf(80, first + n));
  for (const site of ['a', 'b', 'c']) store.service(site, at(`site=${site}`, range(2000)));
  store.service('all', at('', range(4000)));
  store.service('d', at('site=d', range(6000)));
  const tooMany = /a node opens at most 4096 published ports, and this service would make it 4500/;
  for (const site of ['site=A', 'zone=d', ''])
    t.match(store.refusal(store.updateOf('d', at(site, range(6000)))), tooMany, site);
});

t.test('sites have their own floating addresses', async (t) => {
  const store = open();
  const floating = (site: string, address: string, port = 443, mode = 'link') =>
    at(site, [portOf(80, port)], { 'shoal.address': address, 'shoal.address.mode': mode });
  const sixteen = (n: number) =>
    Array.from({ length: 16 }, (_, k) => `172.16.${n}.${k + 1}`).join();
  for (let n = 0; n < 20; n++) store.service(`s${n}`, floating(`site=s${n}`, sixteen(n)));
  const refusalOf = (spec: Partial<ServiceSpec>) => store.refusal(createService('web', spec));
  t.equal(refusalOf(floating('site=x', '172.16.0.1', 443, 'routed')), undefined);
  t.match(refusalOf(floating('site=s0', '172.16.0.1')), /in use by service 's0'/);
  t.match(refusalOf(floating('', '172.16.0.1', 444, 'routed')), /s0 has the address/);
  for (let n = 20; n < 35; n++) store.service(`s${n}`, floating('', sixteen(n)));
  t.equal(refusalOf(floating('site=x', '192.0.2.1')), undefined);
  t.match(refusalOf(floating('site=s0', '192.0.2.1')), /^SWARM_EXHAUSTED: .* 256 /);
});

t.test('a host name leads to one site', async (t) => {
  const store = open();
  store.network('mesh');
  const named = (site: string, host: string) => {
    const spec = serviceSpec(site, at(`site=${site}`, [], { 'shoal.http.host': host }));
    return { ...spec, task: { ...spec.task, ...onNetworks('mesh').task } };
  };
  store.service('berlin', named('berlin', 'shop.example'));
  t.match(
    store.refusal(createService('paris', named('paris', 'shop.example'))),
    /routed to service berlin: .* give each site its own/,
  );
  t.equal(store.refusal(createService('paris', named('paris', 'paris.shop.example'))), undefined);
});
