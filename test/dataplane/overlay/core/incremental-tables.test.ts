import assert from 'node:assert/strict';
import t from 'tap';
import { compareText, setOrDelete } from '../../../../src/base/collections.js';
import { Prng } from '../../../../src/base/prng.js';
import {
  deriveTables,
  type LocalPort,
  type OverlayInputs,
  type OverlayNetwork,
  type OverlayService,
  type OwnerState,
} from '../../../../src/dataplane/overlay/core/derive.js';
import {
  NOTHING_PUBLISHED,
  type TablesUpdate,
} from '../../../../src/dataplane/overlay/core/diff.js';
import { IncrementalTables } from '../../../../src/dataplane/overlay/core/incremental-tables.js';
import { NO_TABLES, PORTS_MAX } from '../../../../src/dataplane/overlay/core/tables.js';
import { BACKENDS_MAX } from '../../../../src/dataplane/services/balance/backend-set.js';
import { balanceOfLabels } from '../../../../src/dataplane/services/balance/labels.js';
import { diffTables } from '../../../support/diff-tables.js';
import {
  endpointOf,
  identityOfEndpoint,
  inputsOf,
  macOfEndpoint,
  portOf,
} from '../../../support/overlay.js';

const balance = balanceOfLabels({});
const subnets = [{ subnet: '10.0.0.0/16' }, { subnet: 'fd00:1::/64' }];

/** The entries of a receiver that has applied all updates. */
class Receiver {
  readonly entries = new Map<string, unknown>();

  apply(update: TablesUpdate): this {
    const remove = (key: string) => assert.ok(this.entries.delete(key), `${key} exists`);
    const keyOf = (row: number | object) => {
      if (typeof row === 'number') return row;
      const { index, vni, address, mac, serviceId } = row as Record<string, unknown>;
      return index ?? [vni, address ?? mac ?? serviceId ?? []].flat().join(' ');
    };
    for (const table of [
      'fdb',
      'neighbors',
      'senders',
      'ports',
      'vips',
      'segments',
      'vteps',
    ] as const) {
      for (const row of update[`${table}Removed`]) remove(`${table} ${keyOf(row)}`);
      for (const row of update[`${table}Set`]) {
        const backends = 'backends' in row && new Map(row.backends.map((one) => [one.key, one]));
        this.entries.set(`${table} ${keyOf(row)}`, { ...row, backends });
      }
    }
    for (const change of update.backendsChanged) {
      const { backends } = this.entries.get(`vips ${keyOf(change)}`) as {
        backends: Map<string, unknown>;
      };
      for (const key of change.removed) assert.ok(backends.delete(key));
      for (const backend of change.set) backends.set(backend.key, backend);
    }
    if (update.ownAddresses !== undefined) this.entries.set('own', update.ownAddresses);
    return this;
  }
}

/** Passes the same inputs to `IncrementalTables` and to `deriveTables`. */
function twins(settings: OverlayInputs) {
  const tables = new IncrementalTables(settings);
  const receiver = new Receiver();
  const input = <Value>(pass: (key: string, value: Value | undefined) => void) => {
    const map = new Map<string, Value>();
    const sorted = () => [...map].sort(([a], [b]) => compareText(a, b));
    const set = (key: string, value: Value | undefined) => {
      setOrDelete(map, key, value);
      pass(key, value);
    };
    return { set, sorted, values: () => sorted().map(([, value]) => value) };
  };
  const members = input<OwnerState>((...change) => tables.setMember(...change));
  const endpoints = input<OverlayInputs['endpoints'][number]>((...change) =>
    tables.setEndpoint(...change),
  );
  const ports = input<LocalPort>((...change) => tables.setPort(...change));
  const services = input<OverlayService>((...change) => tables.setService(...change));
  const networks = input<OverlayNetwork>((): void => tables.setNetworks(networks.values()));
  const own = input<string>((): void => tables.setOwnAddresses(own.values()));
  const compare = () => {
    const { update, published } = tables.takeChange();
    const expected = deriveTables({
      ...settings,
      members: members.sorted().map(([id, state]) => ({ id, state })),
      endpoints: endpoints.values(),
      ports: ports.values(),
      services: services.values(),
      networks: networks.values(),
      ownAddresses: own.values(),
    });
    assert.deepEqual({ tables: published.tables, stats: tables.stats() }, expected);
    const whole = diffTables({ ...published, tables: NO_TABLES }, expected.tables).update;
    assert.deepEqual(receiver.apply(update).entries, new Receiver().apply(whole).entries);
    return { update, stats: expected.stats };
  };
  return { members, endpoints, ports, services, networks, own, compare };
}

/** From few values, so that most of them conflict. */
function changeAtRandom(node: ReturnType<typeof twins>, prng: Prng): void {
  const pick = <const Item>(...items: Item[]) => items[prng.nextBelow(items.length)] as Item;
  const mostly = <Item>(item: Item) => (prng.chance(0.8) ? item : undefined);
  const n = pick(0, 0, 1, 2);
  const [networkId, vni] = [`n${n}`, 4097 + (mostly(n) ?? pick(0, 1))];
  const address = () =>
    `${pick('10.0.1.', '10.0.1.', 'fd00:1::', '10.9.9.')}${pick(1, 2, 3, 4, 5)}`;
  const [id, serviceId, owner] = [`k${prng.nextBelow(4)}`, pick('s1', 's2'), pick('b', 'c', 'd')];
  const endpoint = {
    networkId,
    mac: macOfEndpoint(1 + prng.nextBelow(8)),
    addresses: [`${address()}/16`, `${address()}/16`],
    ...mostly({ identityMac: identityOfEndpoint(1, serviceId) }),
    createdAtMs: prng.nextBelow(3),
    state: pick('starting', 'ready', 'draining'),
    ...(prng.chance(0.2) && { isFailing: true as const }),
    ...mostly({
      service: { id: serviceId, name: 'web', taskId: `t${prng.nextBelow(6)}`, slot: pick(1, 2) },
    }),
  };
  const vtep = { vtepAddress: `192.0.2.${pick(1, 2, 3, 4)}`, vtepPort: mostly(4789) ?? 1 };
  const setEndpoint = () =>
    node.endpoints.set(
      `${owner} ${id}`,
      mostly(endpointOf(owner, 1, { ...endpoint, ...vtep, vni })),
    );
  const vips = [networkId, 'n0'].map((networkId) => ({
    networkId,
    address: mostly(address()) ?? 'x',
  }));
  const weights = new Map([[1, pick(1, 5)]]);
  pick(
    setEndpoint,
    setEndpoint,
    setEndpoint,
    () => node.ports.set(id, mostly({ ...endpoint, id, isTrusted: prng.chance(0.2) })),
    () =>
      node.members.set(
        owner,
        mostly(pick('alive', 'alive', 'suspect', 'restarting', 'dead', 'left')),
      ),
    () =>
      node.services.set(
        serviceId,
        mostly({ id: serviceId, vips, balance: { ...balance, weights } }),
      ),
    () =>
      node.networks.set(
        networkId,
        mostly({
          id: networkId,
          vni,
          subnets: mostly(subnets) ?? subnets.slice(1),
          isSealed: prng.chance(0.3),
          mtuBytes: mostly(1400),
          spec: { ingress: prng.chance(0.1) },
        }),
      ),
    () => node.own.set(id, mostly(address())),
  )();
}

t.test('equals deriveTables after any changes, and so does the sum of its updates', async (t) => {
  const staticVteps = [4097, 4097, 4098].map((vni, i) => ({
    vni,
    address: `192.0.2.${4 + i}`,
    udpPort: 4789,
    macs: [macOfEndpoint(1), macOfEndpoint(2 + i)],
    flood: i !== 1,
  }));
  const unseen = new Set(Object.keys(deriveTables(inputsOf({})).stats));
  for (let seed = 1; seed <= 12; seed++) {
    const prng = new Prng(seed);
    const node = twins(inputsOf({ staticVteps: seed % 2 === 0 ? staticVteps : [] }));
    for (let step = 0; step < 120; step++) {
      for (let left = prng.nextBelow(6); left >= 0; left--) changeAtRandom(node, prng);
      for (const [reason, count] of Object.entries(node.compare().stats))
        if (count > 0) unseen.delete(reason);
    }
  }
  t.strictSame([...unseen], [], 'every reason for omitting an entry occurred');
});

function numberedPort(n: number): LocalPort {
  const hex = n.toString(16).padStart(4, '0');
  return {
    ...portOf(1),
    id: hex,
    networkId: 'n0',
    mac: `02:42:0a:00:${hex.slice(0, 2)}:${hex.slice(2)}`,
    addresses: [],
    service: { id: 's', name: 'web', taskId: hex, slot: n },
  };
}

function nodeWithPorts(count: number) {
  const node = twins(inputsOf({}));
  node.networks.set('n0', { id: 'n0', vni: 4097, subnets });
  node.services.set('s', { id: 's', vips: [{ networkId: 'n0', address: '10.0.255.1' }], balance });
  for (let n = 1; n <= count; n++) node.ports.set(numberedPort(n).id, numberedPort(n));
  node.compare();
  return node;
}

t.test('exchanges single backends at their limit', async (t) => {
  const node = nodeWithPorts(BACKENDS_MAX + 2);
  const changed = () =>
    node
      .compare()
      .update.backendsChanged.map(({ removed, set }) => [removed, set.map(({ key }) => key)]);
  node.ports.set('0005', undefined);
  t.strictSame(changed(), [[['0005'], ['0401']]]);
  node.ports.set('0000', numberedPort(0));
  t.strictSame(changed(), [[['0401'], ['0000']]]);
  t.strictSame(node.compare().update, diffTables(NOTHING_PUBLISHED, NO_TABLES).update, 'no change');
});

t.test('equals deriveTables beyond a limit and after returning below it', async (t) => {
  const node = nodeWithPorts(PORTS_MAX + 2);
  const refused = ['0001', '0002', '0003'].map((id) => {
    node.ports.set(id, undefined);
    return node.compare().stats.refused;
  });
  t.strictSame(refused, [1, 0, 0]);
});
