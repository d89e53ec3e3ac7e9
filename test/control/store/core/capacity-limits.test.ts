/** The exact limits of the shared tables, and what counts against the limits of ports and addresses. */
import t from 'tap';
import {
  addressShortage,
  countAddresses,
  isTaskTableFull,
} from '../../../../src/control/store/core/capacity.ts';
import { TASKS_MAX } from '../../../../src/control/store/core/limits.ts';
import type { PortConfig, ServiceSpec } from '../../../../src/model/service-model.ts';
import type { NetworkId } from '../../../../src/model/swarm-model.ts';
import { networkId, networkSpec } from '../../support.ts';
import { serviceSpec } from './commands.ts';
import { refusalOf, TestStore } from './test-store.ts';

const replicas = (count: number) => ({ mode: { kind: 'replicated', replicas: count } as const });
const on = (...targets: string[]) => ({
  task: {
    container: { image: 'host' },
    networks: targets.map((target) => ({ target: target as NetworkId })),
  },
});
function ports(first: number, length: number, publishMode: PortConfig['publishMode']) {
  const port = { protocol: 'tcp', targetPort: 80, publishMode } as const;
  const all = Array.from({ length }, (_, n) => ({ ...port, publishedPort: first + n }));
  return { endpoint: { mode: 'vip', ports: all } as const };
}

t.test('a swarm has room for 8,192 services', async (t) => {
  const store = new TestStore();
  store.state.padTo('service', 8_191);
  t.strictSame(
    ['last', 'more'].map((name) => refusalOf(() => store.create(serviceSpec(name)))),
    [undefined, 'the swarm has 8192 services, and no room for more'],
  );
});

t.test('the replicas of a spec take at most 128 MiB', async (t) => {
  const spec = serviceSpec('web', { labels: { a: '' }, ...replicas(1_024) });
  const room = (128 << 10) - JSON.stringify([spec.task, spec.labels, spec.endpoint]).length;
  const create = (length: number) =>
    refusalOf(() => new TestStore().create({ ...spec, labels: { a: 'x'.repeat(length) } }));
  t.equal(create(room), undefined);
  t.match(create(room + 1), /^1024 replicas of this spec take more than 128 MiB/);
});

t.test('a full task table has room for two tasks of each slot and 16 more', async (t) => {
  // A global service has a slot on each of the three nodes.
  const cases: readonly (readonly [string, number, Partial<ServiceSpec>, number])[] = [
    ['one row free', TASKS_MAX - 1, replicas(5), 26],
    ['replicated', TASKS_MAX, replicas(5), 26],
    ['global', TASKS_MAX, { mode: { kind: 'global' } }, 22],
    ['a global job', TASKS_MAX, { mode: { kind: 'global-job' } }, 22],
    ['up to four times the limit', 4 * TASKS_MAX - 2, replicas(5), 2],
  ];
  for (const [label, size, more, room] of cases) {
    const store = new TestStore();
    store.create(serviceSpec('web', more));
    store.state.padTo('task', size);
    t.equal(isTaskTableFull(store.state), size >= TASKS_MAX, label);
    for (let n = 0; n < room; n++) store.addTask('web', 1);
    t.throws(() => store.addTask('web', 1), /^the swarm has 65536 tasks, and no room/, label);
  }
});

t.test("another service's host ports count only while it has a task on a node", async (t) => {
  type Step = (store: TestStore) => unknown;
  const run: Step = (store) => store.runTask('old', 1, 1, 'running');
  const cases: readonly (readonly [string, readonly Step[], boolean])[] = [
    ['running', [run], true],
    ['pending', [(store) => store.addTask('old', 1)], false],
    ['ended', [(store) => store.runTask('old', 1, 1, 'failed')], false],
    ['removed', [run, (store) => store.remove('old')], false],
  ];
  for (const [label, steps, isCounted] of cases) {
    const store = new TestStore();
    store.run({ kind: 'ingress_create', id: networkId('i') });
    store.create(serviceSpec('old', ports(1, 2_048, 'host')));
    for (const step of steps) step(store);
    // Ingress ports also count for a service on the host's network.
    const spec = serviceSpec('new', { ...on('host'), ...ports(10_000, 2_049, 'ingress') });
    t.match(refusalOf(() => store.create(spec)) ?? '', isCounted ? /make it 4097/ : /^$/, label);
  }
});

/** Returns a store with a dual-stack network of 13 IPv4 addresses, and a large one. */
function createNetworks() {
  const store = new TestStore();
  const small = networkSpec('small', { ipv6: true, ipam: [{ subnet: '10.9.0.0/28' }] });
  store.run({ kind: 'network_create', id: networkId(1), spec: small });
  store.run({ kind: 'network_create', id: networkId(2), spec: networkSpec('large') });
  const network = store.state.row('network', networkId(1))!;
  const subnets = network.subnets.filter(({ subnet }) => subnet.includes(':'));
  return { store, network, onlyIpv6: { ...network, subnets } };
}

t.test('only IPv4 addresses are counted', async (t) => {
  const { store, network, onlyIpv6 } = createNetworks();
  const service = store.create(serviceSpec('web', { ...on(network.id), ...replicas(99) }));
  store.addTask('web', 1, 1);
  t.strictSame(countAddresses(store.state, network), { used: 2, total: 13 });
  t.equal(countAddresses(store.state, onlyIpv6), undefined);
  t.equal(addressShortage(store.state, service, onlyIpv6), undefined);
});

t.test("a service's room on a network includes the addresses that its tasks hold", async (t) => {
  const { store, network } = createNetworks();
  const spec = serviceSpec('web', { ...on(network.id, networkId(2)), ...replicas(13) });
  const service = store.create(spec);
  store.runTask('web', 1, 1, 'running');
  store.runTask('web', 2, 1, 'failed');
  t.match(addressShortage(store.state, service, network), /for about 12 of the 13 replicas/);
});
