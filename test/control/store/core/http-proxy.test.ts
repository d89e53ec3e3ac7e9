/** What the HTTP proxy needs of the store: checked labels, free ports, and attachments to the routes' networks. */
import t from 'tap';
import { checkHttp } from '../../../../src/control/store/core/decide-http.ts';
import type { ServiceSpec, TaskState } from '../../../../src/model/service-model.ts';
import type {
  AttachmentId,
  Labels,
  NetworkId,
  NodeId,
  SecretId,
  ServiceId,
} from '../../../../src/model/swarm-model.ts';
import type { TaskOptions } from '../../orchestrate/objects.ts';
import { serviceSpec } from './commands.ts';
import {
  createAttachment,
  createService,
  INGRESS,
  onNetworks,
  portOf,
  publishing,
  refusalOf,
  SeededStore,
} from './seeded-store.ts';

const PROXY = { 'shoal.http.proxy': 'true' };

const site = (host: string, network = 'net', labels: Labels = {}) => ({
  ...onNetworks(network),
  labels: { 'shoal.http.host': host, ...labels },
});

function open(): SeededStore {
  const store = new SeededStore();
  store.node('a');
  store.network('ingress', INGRESS);
  store.network('net');
  return store;
}

/** Adds a task of the service `proxy` to the node `a`. */
function addProxy(store: SeededStore, name: string, state: TaskState, more: TaskOptions = {}) {
  const { id } =
    store.state.row('service', 'proxy') ??
    store.service('proxy', { labels: PROXY, ...onNetworks('net') });
  const status = { state, atMs: 0, message: '' };
  store.task(name, { serviceId: id, serviceLabels: PROXY, nodeId: 'a' as NodeId, status, ...more });
}

/** Returns the keys of the attachments that the leader's pass adds or removes. */
const attach = (store: SeededStore) =>
  store
    .do({ kind: 'proxy_attach' })
    .changes.flatMap((one) => (one.table === 'attachment' ? (one.after ?? one.before)!.key : []));

t.test('a proxy needs an overlay network or a port in ingress mode', async (t) => {
  const { state } = open();
  const rows: [string, Partial<ServiceSpec>, boolean][] = [
    ['one port in ingress mode', publishing(portOf(80, 80, 'host'), portOf(443, 443)), true],
    ['ports in host mode', publishing(portOf(80, 80, 'host')), false],
    ['an endpoint without ports', { endpoint: { mode: 'vip' } }, false],
    ['the network host', { ...onNetworks('host'), ...publishing(portOf(80, 80)) }, false],
  ];
  for (const [title, more, isValid] of rows) {
    const spec = serviceSpec('proxy', { labels: PROXY, ...more });
    const refusal = refusalOf(() => checkHttp(state, spec, undefined));
    if (isValid) t.equal(refusal, undefined, title);
    else t.match(refusal, /needs a task on an overlay network/, title);
  }
});

t.test('an update is checked if it takes away what the labels need', async (t) => {
  const store = open();
  store.service('proxy', { labels: PROXY, ...publishing(portOf(80, 80)) });
  t.match(store.refusal(store.updateOf('proxy', { labels: PROXY })), /needs a task on an overlay/);
  store.service('web', { ...site('a.example'), endpoint: { mode: 'vip' } });
  const dnsrr = store.updateOf('web', { ...site('a.example'), endpoint: { mode: 'dnsrr' } });
  t.match(store.refusal(dnsrr), /needs a virtual IP/);
});

t.test('labels that were stored unchecked block no update that leaves them alone', async (t) => {
  const store = open();
  const [host, path] = [{ 'shoal.http.host': 'a.example' }, { 'shoal.http.path': '/a' }];
  const labels = { ...host, ...path };
  store.service('web');
  store.relabel('service', 'web', labels);
  const update = (more: Partial<ServiceSpec>) => store.refusal(store.updateOf('web', more));
  t.equal(update({ labels: { ...labels, team: 'a' } }), undefined, 'another label');
  t.equal(update({ labels: { ...path, ...host } }), undefined, 'another order');
  t.equal(update({ labels, ...publishing(portOf(80)) }), undefined, 'a published port');
  t.match(update({ labels: host }), /needs an overlay network/);
});

t.test(
  "a removed service and a service's own former spec do not hold the proxy's ports",
  async (t) => {
    const store = open();
    store.service('web', publishing(portOf(80, 80)));
    const other = createService('other', site('b.example'));
    t.match(store.refusal(other), /service web publishes port 80/);
    t.equal(store.refusal(store.updateOf('web', site('a.example'))), undefined);
    store.removeService('web');
    t.equal(store.refusal(other), undefined);
  },
);

t.test('of several taken names, the refusal has the first in alphabetical order', async (t) => {
  const store = open();
  for (const name of ['b', 'a', 'c']) store.service(name, site(`${name}.example`));
  t.match(
    store.refusal(createService('web', site('c.example,b.example,a.example'))),
    /^SWARM_INVALID: a.example\/ is already routed to service a:/,
  );
});

t.test('routes lead to at most 400 networks', async (t) => {
  const store = open();
  const first = store.service('first', site('first.example'));
  store.fill('service', 399, (name) => {
    const virtualIps = [{ networkId: name as NetworkId, address: '10.9.0.2/24' }];
    const spec = serviceSpec(name, site(`${name}.example`, name));
    return { ...first, id: name as ServiceId, spec, endpoint: { ...first.endpoint, virtualIps } };
  });
  for (const name of ['last', 'more']) store.network(name);
  store.service('last', site('last.example', 'last'));
  t.equal(store.refusal(createService('web', site('a.example'))), undefined, 'a shared network');
  t.match(
    store.refusal(createService('web', site('a.example', 'more'))),
    /^SWARM_EXHAUSTED: .* 400 /,
  );
});

t.test('each secret in the labels must exist, and cannot be removed', async (t) => {
  const store = open();
  const labels = { 'shoal.http.certificate': 'pem', 'shoal.http.auth': 'users' };
  const create = (label: keyof typeof labels) =>
    store.refusal(createService('web', site('a.example', 'net', { [label]: labels[label] })));
  t.match(create('shoal.http.auth'), /secret users, which does not exist: create it first$/);
  t.match(create('shoal.http.certificate'), /: create it first, or write auto or none$/);
  const ids = ['pem', 'users'] as SecretId[];
  for (const id of ids)
    store.do({ kind: 'secret_create', id, spec: { name: id, labels: {} }, data: 'eA==' });
  store.service('web', site('a.example', 'net', labels));
  for (const id of ids)
    t.match(store.refusal({ kind: 'secret_remove', id }), /^SWARM_IN_USE: /, id);
});

t.test(
  'proxies are attached and detached in the order of ids, and other attachments stay',
  async (t) => {
    const store = open();
    store.do(createAttachment('vm', 'net'));
    for (const name of ['n2', 'n1']) {
      store.network(name);
      store.service(name, site(`${name}.example`, name));
    }
    for (const name of ['t2', 't1']) addProxy(store, name, 'running');
    t.strictSame(attach(store), [
      ...['task:t1:n1:route', 'task:t1:n2:route'],
      ...['task:t2:n1:route', 'task:t2:n2:route'],
    ]);
    const added = [...store.state.rows('attachment')].slice(1);
    t.strictSame(
      added.flatMap(({ aliases }) => aliases),
      [],
    );
    for (const name of ['n1', 'n2']) store.removeService(name);
    const sorted = added.toSorted((a, b) => (a.id < b.id ? -1 : 1));
    t.strictSame(
      attach(store),
      sorted.map(({ key }) => key),
    );
  },
);

t.test('only an assigned proxy task is attached, and only to networks that it lacks', async (t) => {
  const store = open();
  store.service('web', site('a.example'));
  const on = (...names: string[]) => ({
    networks: names.map((name) => ({
      ...{ networkId: name as NetworkId, attachmentId: name as AttachmentId },
      ...{ addresses: [], mac: '', aliases: [] },
    })),
  });
  addProxy(store, 'assigned', 'assigned', on('ingress'));
  addProxy(store, 'pending', 'pending');
  addProxy(store, 'member', 'running', on('ingress', 'net'));
  addProxy(store, 'unlabelled', 'running', { serviceLabels: {} });
  addProxy(store, 'lost', 'running', { nodeId: 'removed' as NodeId });
  t.strictSame(attach(store), ['task:assigned:net:route']);
});

t.test("proxies stay within their node's limit of attachments", async (t) => {
  const store = open();
  store.service('web', site('a.example'));
  store.fillAttachments('a', 4_094);
  for (const name of ['t1', 't2', 't3']) addProxy(store, name, 'running');
  t.strictSame(attach(store), ['task:t1:net:route', 'task:t2:net:route']);
});
