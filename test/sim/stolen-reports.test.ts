/** What the stolen member of stolen-member.test.ts can tell the managers, and ask of them. */
import t from 'tap';
import { EvidenceExchange } from '../../src/agent/readiness/evidence-exchange.ts';
import { namedEndpointOf } from '../../src/agent/swarm/table-inputs.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { dispatchBackend } from '../../src/control/manager/manager-dispatch.ts';
import { recordStart } from '../../src/control/store/core/pin-claims.ts';
import { type CommandBody, clusterOf } from '../../src/control/store/index.ts';
import { NameDirectory, NameView } from '../../src/dataplane/names/core/name-directory.ts';
import type { Backup } from '../../src/features/backup/core/catalog.ts';
import { chooseLatest } from '../../src/features/backup/restore/core/latest-backup.ts';
import { findSoleAccuser } from '../../src/features/https/core/second-opinion.ts';
import { ImageAuthority } from '../../src/features/images/node/authority.ts';
import { chooseVolumeNode, resolveReplica } from '../../src/features/volumes/cli/inventory.ts';
import { nodeReport } from '../../src/health/problems/index.ts';
import { screenReport } from '../../src/health/problems/node/swarm-facts.ts';
import type { Pin } from '../../src/model/pins.ts';
import type { TaskObject } from '../../src/model/service-model.ts';
import type { NodeId, TaskId } from '../../src/model/swarm-model.ts';
import { UNTRUSTED_MARK } from '../../src/model/untrusted.ts';
import type { SwarmVolumes } from '../../src/model/volumes.ts';
import { createAttachment, onNetworks } from '../control/store/core/seeded-store.ts';
import { NET, World } from './stolen-world.ts';

const SHOP = 'shop' as NodeId;

/** Adds as much of a manager to the world as the checks need. */
function open() {
  const w = new World();
  const { store } = w;
  const reports: string[] = [];
  const group = {
    log: silentLogger,
    replica: store,
    ca: { rootKeyPem: 'first root' },
    propose: async (command: CommandBody | { kind: 'transaction'; commands: CommandBody[] }) =>
      (command.kind === 'transaction' ? command.commands : [command])
        .map((one) => store.do(one))
        .at(-1),
    rejectedClaims: { emit: (...claim: string[]) => reports.push(claim.join(' ')) },
  } as never;
  const distrust = () =>
    store.patch('node', SHOP, {
      spec: { ...store.row('node', SHOP).spec, labels: UNTRUSTED_MARK },
    });
  return { w, store, group, reports, distrust, backend: dispatchBackend(group, () => undefined) };
}

t.test("host routes cannot put a new network on another node's LAN", async (t) => {
  for (const routes of [['0.0.0.0/1'], ['10.0.0.0/9', '10.128.0.0/9']]) {
    const { store } = open();
    store.node('office', { routes: ['10.0.0.0/16'] });
    store.node('shop', { routes: ['10.1.0.0/24'] });
    t.equal(store.network('honest').subnets[0]?.subnet, '10.1.1.0/24');
    store.node('shop', { routes });
    t.equal(store.network('crowded').subnets[0]?.subnet, '10.1.0.0/24');
  }
});

t.test("the state and volume identity of another node's task", async (t) => {
  const { store, backend, reports } = open();
  const data = { versions: [{ name: 'data', id: 'forged', generation: 9, starts: 9 }] };
  const report = async (id: string) => {
    await backend.report(SHOP, [
      { taskId: id as TaskId, status: { state: 'running', atMs: 0, message: '', data } },
    ]);
    return store.state.row('task', id)?.status.data;
  };
  t.same([await report('till'), await report('deleted'), reports], [data, undefined, []]);
  t.same([await report('db'), reports], [undefined, ['task_status shop']]);
});

t.test('another identity for its own volume', async (t) => {
  const till = open().store.row('task', 'till');
  const version = { id: 'real', generation: 0, starts: 1 };
  const pin = {
    claims: [{ name: 'data', runtime: 'host', generation: 0, version }],
  } as unknown as Pin;
  const start = (id: string) => {
    const task: TaskObject = {
      ...till,
      spec: {
        container: { image: 'host', mounts: [{ type: 'volume', source: 'data', target: '/mnt' }] },
      },
      status: { ...till.status, data: { versions: [{ ...version, name: 'data', id, starts: 2 }] } },
    };
    return recordStart(pin, task).claims?.[0]?.version;
  };
  t.same([start('real'), start('forged')], [{ ...version, starts: 2 }, version]);
});

t.test('a volume list attracts no import to an untrusted node', async (t) => {
  const all = {
    nodes: [
      { id: 'office', hostname: 'office', volumes: [{ name: 'data' }] },
      {
        id: SHOP,
        hostname: SHOP,
        isUntrusted: true,
        volumes: ['data', 'db.1', 'next', 'sales'].map((name) => ({ name })),
      },
    ],
    pins: [
      { service: 'db', slot: 1, nodeId: 'office', data: ['data'] },
      { service: 'till', slot: 1, nodeId: SHOP, data: ['sales'] },
    ],
  } as unknown as SwarmVolumes;
  const choose = (reference: string, choice = {}) =>
    chooseVolumeNode(all, ...resolveReplica(all, reference, choice))?.id;
  t.same(resolveReplica(all, 'db.1', {}), ['data', { node: 'office' }]);
  t.equal(choose('data'), 'office');
  t.throws(() => choose('next'), /only the untrusted node shop/);
  t.same([choose('sales'), choose('next', { node: SHOP })], [SHOP, SHOP]);
});

t.test("a backup's time does not make it the latest", async (t) => {
  const backups = [
    { id: 'misdated', run: 1, atMs: 8e15 },
    { id: 'latest', run: 2, atMs: 2 },
  ].map((one) => ({ ...one, swarm: 's', era: 1, item: 'db.1', method: 'files' }) as Backup);
  t.equal(chooseLatest(backups, 'db.1', 1, undefined)?.id, 'latest');
});

t.test("the health of another node's task", async (t) => {
  const { group, reports } = open();
  const about = (...names: string[]) => {
    const deaf = names.map((service) => ({ service, listensOn: [], since: { ageMs: 0 } }));
    return nodeReport.parse({
      ...{ version: '', notices: [], faults: [], failingPorts: [], paths: [], ports: [] },
      ...{ deafTasks: deaf, deafRoutes: deaf, unboundUdpTasks: deaf },
      failingTasks: names,
      oomKills: names.map((task) => ({ task, count: 1, withinMs: 1 })),
    });
  };
  t.same([screenReport(group, SHOP, about('till', 'deleted')), reports], [about('till'), []]);
  t.same(
    [screenReport(group, SHOP, about('till', 'db')), reports],
    [about('till'), ['task_health shop']],
  );
});

// features/https/update-watch.test.ts follows this claim through a leader, up to its report.
t.test('5xx counts of a service that it does not run need a second opinion', async (t) => {
  const series = (errors: number) => Array.from({ length: 8 }, () => ({ requests: 100, errors }));
  const counts = ['office', SHOP].map((nodeId) => ({
    nodeId,
    update: '',
    before: series(0),
    after: series(nodeId === SHOP ? 100 : 0),
  }));
  t.same(
    ['office', SHOP].map((runner) => findSoleAccuser(counts, (id) => id === runner)),
    [SHOP, undefined],
  );
});

t.test('requests for images', async (t) => {
  const { w, store, reports, distrust } = open();
  const { state } = store;
  const manager = {
    cluster: () => clusterOf(state),
    nodes: () => [...state.rows('node')],
    services: () => [...state.rows('service')],
    tasks: () => [...state.rows('task')],
    fresh: async () => undefined,
  };
  const swarm = { state: () => manager, onForeignRequest: (id: string) => reports.push(id) };
  const authority = new ImageAuthority(swarm as never, new AbortController().signal);
  const ask = async (image: string) => [
    await authority.requireGrant(SHOP, image).then(
      () => true,
      () => false,
    ),
    ...reports.splice(0),
  ];
  for (const [image, constraints] of Object.entries({
    own: [],
    free: [],
    payroll: ['node.id==office'],
  }))
    store.service(image, { task: { container: { image }, placement: { constraints } } });
  w.addTask('own', 'own', SHOP);
  t.same(await ask('own'), [true]);
  t.same(await ask('payroll'), [false, SHOP]);
  t.same([await ask('free'), await ask('removed')], [[false], [false]], 'these may just be late');
  distrust();
  t.same(await ask('free'), [false, SHOP]);
});

t.test('readiness evidence', async (t) => {
  const { w, store, group, reports, distrust } = open();
  store.network('private');
  store.service('payroll', onNetworks('private'));
  w.addTask('payroll', 'payroll', 'office');
  distrust();
  const asked: string[] = [];
  const swarm = { manager: { group }, assignments: w.facts, identity: { nodeId: 'manager' } };
  const exchange = new EvidenceExchange(swarm as never, undefined as never, (name) => {
    asked.push(name);
    return {
      name,
      prefix: '',
      headers: {},
      apiVersion: '1.45',
      connect: () => Promise.reject(new Error('simulated')),
    };
  });
  await t.resolves(exchange.gather('till', false, SHOP));
  await t.rejects(exchange.gather('db', false, SHOP), /unknown on this node/);
  t.same(reports, ['task_evidence shop']);
  await exchange.gather('payroll', true, 'office');
  t.same(asked.splice(0), ['client', 'office'], 'it has no say about ports that it cannot reach');
  await exchange.gather('db', true, 'office');
  t.same(asked, ['client', 'office', SHOP]);
});

t.test("an untrusted node's aliases take no name from others", async (t) => {
  const { w } = open();
  const taken = [
    'db',
    'DB.',
    'db.back',
    'sql',
    'tasks.db',
    'db.1',
    '1.db',
    'sql.1',
    'db.7',
    'at-office',
    'db.1.db',
  ];
  const [back, shared] = [new NameDirectory(NET, 0), new NameDirectory('shared', 0)];
  back.setService('db', {
    id: 'db',
    name: 'db',
    aliases: ['sql'],
    vips: ['10.9.0.1'],
    ports: [],
    ceiling: 0,
  });
  // The managers choose the names of tasks, so those count wherever they run.
  back.setEndpoint('db', namedEndpointOf(w.endpoint('db').record, true));
  const view = new NameView([shared, back]);
  const resolve = (name: string) => (view.lookup(name) ?? view.lookupHostname(name))?.v4;
  const honest = taken.map(resolve);
  t.ok(view.lookup('db.1.db'));
  const tool = {
    ...w.endpoint('till').record,
    service: undefined,
    name: 'tool',
    aliases: taken,
    addresses: ['10.9.0.66/24'],
  };
  for (const directory of [back, shared]) {
    directory.setEndpoint('tool', namedEndpointOf(tool, true));
    t.same(taken.map(resolve), honest);
    t.same(
      view.lookupHostname('tool'),
      { v4: ['10.9.0.66'], v6: [], isPeer: false },
      'upstream DNS comes first',
    );
    t.match(view.lookupPointer('66.0.9.10.in-addr.arpa'), /^tool\./);
    directory.setEndpoint('tool', undefined);
    t.equal(resolve('tool'), undefined);
  }
  back.setEndpoint('tool', namedEndpointOf(tool));
  t.same(
    resolve('db'),
    ['10.9.0.66', '10.9.0.1'],
    "an ordinary node's container still shares a name",
  );
});

t.test("an untrusted node's request for a service's name is reported", async (t) => {
  const { store, backend, reports, distrust } = open();
  const attach = (name: string, alias: string) =>
    backend.attach(SHOP, createAttachment(name, NET, { aliases: [alias] }).request);
  store.service('placed', {
    task: { ...onNetworks(NET).task, placement: { constraints: ['node.id==shop'] } },
  });
  await attach('ordinary', 'db');
  distrust();
  await attach('honest', 'printer');
  t.same(reports, []);
  await attach('stolen', 'DB');
  t.same(reports, ['service_name shop']);
});
