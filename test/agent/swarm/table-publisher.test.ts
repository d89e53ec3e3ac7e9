import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from 'tap';
import type { Attachment } from '../../../src/agent/network/attachment.ts';
import type { OwnEndpoint } from '../../../src/agent/swarm/own-records.ts';
import { TablePublisher } from '../../../src/agent/swarm/table-publisher.ts';
import { setOrDelete } from '../../../src/base/collections.ts';
import { Prng } from '../../../src/base/prng.ts';
import { NameRows } from '../../../src/data-process/name-rows.ts';
import type { NamespaceNames } from '../../../src/data-process/name-servers.ts';
import { Rows } from '../../../src/data-process/rows.ts';
import { encodeEndpointRecord, type TablesChange } from '../../../src/dataplane/overlay/index.ts';
import { IngressTasks } from '../../../src/dataplane/services/index.ts';
import { PolicyRows } from '../../../src/features/policy/node/policy-rows.ts';
import { endpointOf, portOf } from '../../support/overlay.ts';

const NETWORKS = ['a', 'b', 'ingress'];
const vniOf = (networkId: string) => 4097 + NETWORKS.indexOf(networkId);
const taskOf = (name: string) => ({ id: 'web', name: 'web', taskId: name, slot: 1 });
const networkOf = (id: string) => ({
  id,
  vni: vniOf(id),
  subnets: [{ subnet: '10.0.1.0/24' }],
  spec: { name: id, ingress: id === 'ingress', internal: id === 'b', labels: {} },
});

/** What the node `me` knows. */
class Inputs {
  readonly cluster = { dataPathPort: 4789, policyLabels: { 'shoal.accept': 'web:80' } };
  networks = NETWORKS.map(networkOf);
  topics = NETWORKS;
  services: object[] = [];
  nodes: object[] = [];
  readonly tasks = [];
  readonly members = new Map([
    ['b', 'alive'],
    ['c', 'dead'],
  ]);
  readonly attachments = new Map<string, Attachment>();
  readonly inherited = new Map<string, OwnEndpoint>();
  readonly records = new Map<
    string,
    { topic: string; owner: string; key: string; value: Uint8Array; suspended: boolean }
  >();

  write(topic: string, owner: string, n: number, bytes?: Uint8Array): void {
    const key = `${topic}-${owner}-${n}`;
    const { record } = endpointOf(owner, n, {
      networkId: topic,
      vni: vniOf(topic),
      name: key,
      service: taskOf(key),
    });
    this.records.set(key, {
      topic,
      owner,
      key,
      value: bytes ?? encodeEndpointRecord(record),
      suspended: false,
    });
  }

  attach(networkId: string, netnsId: string, state = 'up'): void {
    const id = `${networkId}-local`;
    const saved = { ...portOf(9), id, name: id, aliases: [], networkId, netnsId };
    this.attachments.set(id, {
      saved,
      state,
      assigned: { purpose: 'task', service: taskOf(id) },
    } as never);
  }
}

function open(t: Test, inputs: Inputs) {
  const resolvers = new Map<string, NamespaceNames>();
  const rows = new Rows();
  const names = new NameRows({ set: (id, view) => setOrDelete(resolvers, id, view) }, 1);
  const changes: TablesChange[] = [];
  const tasks = new IngressTasks();
  const ignore = () => {};
  const entries = (topic: string) =>
    [...inputs.records.values()].filter((one) => one.topic === topic);
  const publisher = new TablePublisher({
    self: 'me',
    underlay: { address: '192.0.2.1', family: 'ipv4', mtuBytes: 1500 },
    staticVteps: [],
    paths: { adapt: (_, record) => record, noteRecord() {} },
    assignments: () => inputs as never,
    ownAddresses: () => [],
    gossip: {
      members: () => [...inputs.members].map(([id, state]) => ({ id, state }) as never),
      records: {
        topics: () => inputs.topics,
        entries,
        entriesOf: (topic, owner) =>
          entries(topic)
            .filter((one) => one.owner === owner)
            .map(({ key, value }) => [key, value]),
      },
    },
    attachments: { list: () => [...inputs.attachments.values()] },
    dataplane: { publish: (change) => changes.push(change) },
    inherited: () => inputs.inherited,
    nameServersOf: () => ({ requested: [] }),
    data: {
      set: (table, key, row) => {
        const change = rows.apply(JSON.parse(JSON.stringify({ table, key, row })));
        if (change?.table === 'backends') tasks.set(key, change.row);
        if (change) names.apply(change);
        names.prune(rows);
      },
    },
    ingress: { update: ignore, flush: ignore },
    checks: { update: ignore },
    acknowledgements: { tablesPublished: ignore },
  });
  publisher.addFollower((sources) => new PolicyRows(sources));
  t.teardown(() => publisher.close());
  publisher.publish();
  const known = ({ names }: NamespaceNames) =>
    [
      ...new Set([
        'web',
        ...inputs.records.keys(),
        ...inputs.attachments.keys(),
        ...inputs.inherited.keys(),
      ]),
    ].filter((name) => names.lookup(name));
  const outputs = () => ({
    tables: changes.at(-1)?.tables,
    stats: publisher.stats,
    identities: rows.of('identities'),
    policies: rows.of('policies'),
    backends: tasks.all().map(({ taskId, state }) => `${taskId} ${state}`),
    names: Object.fromEntries([...resolvers].map(([id, resolver]) => [id, known(resolver)])),
    internal: [...resolvers].flatMap(([id, { hasUpstreams }]) => (hasUpstreams ? [] : id)),
  });
  return { publisher, changes, outputs, rows };
}

t.test(
  'resolves endpoints of live nodes on their own network, and drains those of dead nodes',
  async (t) => {
    const inputs = new Inputs();
    for (const network of NETWORKS) {
      inputs.attach(network, network);
      for (const [n, owner] of ['b', 'c', 'me'].entries()) inputs.write(network, owner, n + 1);
    }
    inputs.write('a', 'b', 5, Buffer.from('nonsense'));
    inputs.write('a', 'b', 6, inputs.records.get('b-b-1')?.value);
    const { names, backends, stats, internal } = open(t, inputs).outputs();
    t.strictSame(names, { a: ['a-b-1', 'a-local'], b: ['b-b-1', 'b-local'], ingress: [] });
    t.strictSame(backends, ['ingress-b-1 ready', 'ingress-c-2 draining', 'ingress-local ready']);
    t.strictSame(internal, ['b']);
    t.equal(stats.malformed, 2, 'nonsense, and a record of another network');
  },
);

t.test(
  'endpoints of the previous agent keep names and flows while they are attached again',
  async (t) => {
    const inputs = new Inputs();
    for (const { subnets } of inputs.networks) subnets.push({ subnet: 'fd00::/64' });
    for (const networkId of NETWORKS) {
      const id = `${networkId}-local`;
      const { record } = endpointOf('me', 9, { networkId, name: id, service: taskOf(id) });
      inputs.inherited.set(id, {
        netnsId: 'task',
        record: { ...record, addresses: [...record.addresses, 'fd00::9/64'] },
      });
    }
    const { publisher, outputs } = open(t, inputs);
    const served = () => [
      outputs().names['task']?.sort(),
      outputs().backends,
      outputs().tables?.ports.size,
    ];
    const all = [['a-local', 'b-local'], ['ingress-local ready'], 3];
    t.strictSame(served(), all);
    for (const networkId of ['ingress', 'a'])
      for (const state of ['waiting', 'up']) {
        inputs.attach(networkId, 'task', state);
        if (state === 'up') inputs.inherited.delete(`${networkId}-local`);
        publisher.publish();
        t.strictSame(served(), all, `${networkId} ${state}`);
        if (state === 'waiting')
          t.equal(
            outputs().tables?.segments.get(vniOf(networkId))?.neighbors.size,
            2,
            'with the derived address',
          );
      }
    inputs.inherited.clear();
    inputs.attachments.clear();
    publisher.publish();
    t.strictSame(served(), [undefined, [], 0]);
  },
);

t.test('publishes the changes of one turn together', async (t) => {
  const inputs = new Inputs();
  inputs.write('a', 'b', 1);
  const { publisher, changes } = open(t, inputs);
  for (const n of [2, 3, 4]) {
    inputs.write('a', 'b', n);
    publisher.recordsChanged('a', ['b']);
  }
  t.equal(publisher.isCurrent, false);
  await setImmediate();
  t.equal(publisher.isCurrent, true);
  t.strictSame(
    changes.map(({ macs }) => macs.length),
    [1, 3],
  );
});

t.test('equals a new publisher after any changes', async (t) => {
  const prng = new Prng(1);
  const pick = <Item>(...items: Item[]) => items[prng.nextBelow(items.length)] as Item;
  const most = () => NETWORKS.filter(() => prng.chance(0.75));
  const inputs = new Inputs();
  const { publisher, outputs } = open(t, inputs);
  const service = (ids: string[]) => ({
    id: 'web',
    name: 'web',
    labels: {},
    ports: [],
    endpointMode: 'vip',
    networks: ids.map((target) => ({ target })),
    virtualIps: ids.map((networkId) => ({ networkId, address: '10.0.1.99/24' })),
  });
  for (let step = 0; step < 1000; step++) {
    const [network, owner, n] = [pick(...NETWORKS), pick('b', 'c'), pick(1, 2, 3)];
    const change = pick<() => unknown>(
      () => inputs.attach(network, pick('x', 'y'), pick('up', 'up', 'waiting')),
      () => inputs.attachments.delete(`${network}-local`),
      () =>
        setOrDelete(
          inputs.members,
          owner,
          pick('alive', 'alive', 'restarting', 'dead', 'left', undefined),
        ),
      () =>
        Object.assign(
          inputs,
          pick<object>({ topics: most() }, { networks: most().map(networkOf) }),
        ),
      () => Object.assign(inputs, { services: prng.chance(0.8) ? [service(most())] : [] }),
    );
    if (prng.chance(0.6)) {
      change();
      publisher.schedule();
    } else {
      inputs.write(network, owner, n, pick(undefined, undefined, Buffer.from('x')));
      inputs.records.delete(`${network}-${owner}-${pick(1, 2, 3)}`);
      publisher.recordsChanged(network, [owner]);
    }
    if (prng.chance(0.7)) continue;
    await setImmediate();
    assert.deepEqual(outputs(), open(t, inputs).outputs());
  }
});

for (const owner of ['me', 'b'])
  t.test(`a task on node ${owner} is in reserve exactly while its successor serves`, async (t) => {
    const inputs = new Inputs();
    inputs.members.set('c', 'alive');
    inputs.services = [
      {
        ...{ id: 'web', name: 'web', labels: {}, ports: [], endpointMode: 'vip' },
        networks: [{ target: 'a' }],
        virtualIps: [{ networkId: 'a', address: '10.0.1.200/24' }],
      },
    ];
    const topics = ['a', 'ingress'];
    for (const topic of topics)
      if (owner === 'me') inputs.attach(topic, 'ns');
      else inputs.write(topic, owner, 1);
    const { publisher, outputs, rows } = open(t, inputs);
    /** Returns the old task's state for the VIP, the published port and DNS, after one pass. */
    const publish = (state: 'starting' | 'ready' | 'draining') => {
      for (const topic of topics) {
        const service = { ...taskOf('new'), version: 2 };
        const fields = { networkId: topic, vni: vniOf(topic), createdAtMs: 2e12, service, state };
        inputs.write(topic, 'c', 2, encodeEndpointRecord(endpointOf('c', 2, fields).record));
        publisher.recordsChanged(topic, ['c']);
      }
      publisher.publish();
      const old = owner === 'me' ? 'local' : 'b-1';
      return [
        outputs().tables?.segments.get(vniOf('a'))?.vips.get('web')?.backends.get(`a-${old}`),
        [...rows.of('backends').values()].find(({ taskId }) => taskId === `ingress-${old}`),
        [...rows.of('endpoints').values()].find((row) => row.endpoint.name === `a-${old}`)
          ?.endpoint,
      ]
        .map((one) => one?.state)
        .join();
    };
    t.equal(publish('starting'), 'ready,ready,ready');
    t.equal(publish('ready'), 'reserve,reserve,draining');
    t.equal(publish('draining'), 'ready,ready,ready');
    t.equal(publish('ready'), 'reserve,reserve,draining');
    inputs.members.set('c', 'dead');
    t.equal(publish('ready'), 'ready,ready,ready', "the successor's host is lost");
  });

t.test("only the HTTP proxy of an untrusted node gets no other node's clients", async (t) => {
  for (const isProxy of [true, false]) {
    const inputs = new Inputs();
    const labels = { 'shoal.http.proxy': String(isProxy) };
    inputs.services = [{ id: 'web', name: 'web', labels, networks: [], virtualIps: [], ports: [] }];
    inputs.write('ingress', 'b', 1);
    const { publisher, outputs } = open(t, inputs);
    for (const isUntrusted of [true, false]) {
      inputs.nodes = [{ id: 'b', isUntrusted }];
      publisher.publish();
      t.strictSame(outputs().backends, [
        `ingress-b-1 ${isProxy && isUntrusted ? 'starting' : 'ready'}`,
      ]);
    }
  }
});
