import assert from 'node:assert/strict';
import t from 'tap';
import { compareText, setOrDelete } from '../../../../src/base/collections.ts';
import { Prng } from '../../../../src/base/prng.ts';
import type { TablesUpdate } from '../../../../src/dataplane/overlay/core/diff.ts';
import { IncrementalTables } from '../../../../src/dataplane/overlay/core/incremental-tables.ts';
import type {
  LocalPort,
  OverlayInputs,
  OverlayNetwork,
  OverlayService,
  OwnerState,
} from '../../../../src/dataplane/overlay/core/inputs.ts';
import { TableWriter } from '../../../../src/dataplane/overlay/core/table-writer.ts';
import {
  NO_TABLES,
  PORTS_MAX,
  TABLE_LIMITS,
  type Tables,
  tablesDigest,
  VIP_MAC,
} from '../../../../src/dataplane/overlay/core/tables.ts';
import { BACKENDS_MAX } from '../../../../src/dataplane/services/balance/backend-set.ts';
import { balanceOfLabels } from '../../../../src/dataplane/services/balance/labels.ts';
import { deriveTables } from '../../../support/derive-tables.ts';
import {
  diffTables,
  NOTHING_PUBLISHED,
  RowReceiver,
  writeTables,
} from '../../../support/diff-tables.ts';
import {
  endpointOf,
  identityOfEndpoint,
  inputsOf,
  macOfEndpoint,
  portOf,
  vtepAddressOf,
} from '../../../support/overlay.ts';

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
function twins(settings: OverlayInputs, limits = TABLE_LIMITS) {
  const tables = new IncrementalTables(settings, limits);
  const process = new RowReceiver();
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
    const change = tables.takeChange();
    const update = process.receive(change);
    const inputs = {
      ...settings,
      members: members.sorted().map(([id, state]) => ({ id, state })),
      endpoints: endpoints.values(),
      ports: ports.values(),
      services: services.values(),
      networks: networks.values(),
      ownAddresses: own.values(),
    };
    const expected = deriveTables(inputs, limits);
    assert.deepEqual({ tables: change.tables, stats: tables.stats() }, expected);
    const fresh = new RowReceiver();
    fresh.receive(writeTables(new TableWriter(), expected.tables));
    assert.deepEqual(process.rows.changesFrom(fresh.rows), []);
    assert.equal(new Set(change.rows.map((one) => one.table + one.key)).size, change.rows.length);
    // Rows that are read again keep their indexes.
    const all = process.rows.changesFrom().map((one) => ({ ...one, before: undefined }));
    const whole = process.reader.read(all as never, process.rows);
    assert.deepEqual(receiver.apply(update).entries, new Receiver().apply(whole).entries);
    return { inputs, update, rows: change.rows, ...expected };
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

const staticVteps = [4097, 4097, 4098].map((vni, i) => ({
  vni,
  address: `192.0.2.${4 + i}`,
  udpPort: 4789,
  macs: [macOfEndpoint(1), macOfEndpoint(2 + i)],
  flood: i !== 1,
}));

t.test('equals deriveTables after any changes, and so does the sum of its updates', async (t) => {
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

t.test('full tables keep their limits, and do not depend on the order of changes', async (t) => {
  const sizesOf = ({ segments, vteps, ports }: Tables) => {
    const all = [...segments.values()];
    const macs = all.flatMap(({ neighbors }) => [...neighbors.values()]);
    return {
      macs: all.reduce((sum, { fdb }) => sum + fdb.size, 0),
      neighbors: macs.length,
      vteps: vteps.size,
      ports: ports.size,
      vips: macs.filter((mac) => mac === VIP_MAC).length,
    };
  };
  const small = { macs: 3, neighbors: 4, vteps: 2, ports: 1, vips: 2 };
  const cases = Object.entries(small).map(([name, max]) => ({ ...TABLE_LIMITS, [name]: max }));
  for (const [i, limits] of [...cases, small].entries()) {
    let overflows = 0;
    for (let seed = 1; seed <= 4; seed++) {
      const prng = new Prng(10 * i + seed);
      const settings = inputsOf({ staticVteps: seed % 2 === 0 ? staticVteps : [] });
      const node = twins(settings, limits);
      for (let step = 0; step < 60; step++) {
        for (let left = step % 5; left >= 0; left--) changeAtRandom(node, prng);
        // The reference sees only the current inputs.
        const { inputs, tables, stats } = node.compare();
        for (const [name, size] of Object.entries(sizesOf(tables)))
          assert.ok(size <= limits[name as keyof typeof small], `${size} ${name}`);
        if (stats.refused > deriveTables(inputs).stats.refused) overflows++;
      }
    }
    t.ok(overflows > 10, `${overflows} overflows of ${JSON.stringify(limits)}`);
  }
});

t.test('VIPs get room first, and then the oldest endpoints, on every node', async (t) => {
  const digests = ['b', 'c', 'd'].map((id, i) => {
    const self = { id, vtep: { address: vtepAddressOf(id), udpPort: 4789 } };
    const node = twins({ ...inputsOf({}), self }, { ...TABLE_LIMITS, neighbors: 3 });
    node.networks.set('n0', { id: 'n0', vni: 4097, subnets });
    for (const [n, owner] of ['b', 'c', 'd'].entries()) {
      const fields = { networkId: 'n0', addresses: [`10.0.1.${n + 1}/16`], createdAtMs: 9 - n };
      node.members.set(owner, 'alive');
      if (n === i) node.ports.set('port', { ...portOf(n + 1, fields), id: 'port' });
      else node.endpoints.set(owner, endpointOf(owner, n + 1, fields));
      node.compare();
    }
    node.services.set('s', { id: 's', vips: [{ networkId: 'n0', address: '10.0.9.9' }], balance });
    const { tables, stats } = node.compare();
    const addresses = [...(tables.segments.get(4097)?.neighbors.keys() ?? [])];
    t.strictSame([addresses.sort(), stats.refused], [['10.0.1.2', '10.0.1.3', '10.0.9.9'], 1]);
    return tablesDigest(tables, 4097);
  });
  t.equal(new Set(digests).size, 1);
});

t.test('writes the rows of format 3', async (t) => {
  const node = twins(inputsOf({}));
  const service = { id: 's', name: 'web', taskId: 't', slot: 1 };
  const at = (n: number) => ({ networkId: 'n0', addresses: [`10.0.1.${n}/16`] });
  node.networks.set('n0', { id: 'n0', vni: 4097, subnets, isSealed: true });
  node.members.set('b', 'alive');
  node.ports.set('port-1', portOf(1, at(1)));
  node.endpoints.set('e', endpointOf('b', 2, { ...at(2), service }));
  node.services.set('s', { id: 's', vips: [{ networkId: 'n0', address: '10.0.9.9' }], balance });
  const lines = node
    .compare()
    .rows.map(({ table, key, row }) => `${table} [${key}] ${JSON.stringify(row)}`);
  t.strictSame(lines.sort(), [
    'encryptedPeers [192.0.2.98 4789] "b"',
    'fdb [4097 2482658869505] {"vni":4097,"mac":2482658869505,"port":"port-1","identityMac":2482658869505}',
    'fdb [4097 2482658869506] {"vni":4097,"mac":2482658869506,"vtep":"192.0.2.98 4789","identityMac":2482658869506}',
    'neighbors [4097 0,0,65535,167772417] {"vni":4097,"address":[0,0,65535,167772417],"mac":2482658869505}',
    'neighbors [4097 0,0,65535,167772418] {"vni":4097,"address":[0,0,65535,167772418],"mac":2482658869506}',
    'neighbors [4097 0,0,65535,167774473] {"vni":4097,"address":[0,0,65535,167774473],"mac":2556718694732}',
    'overlayPorts [port-1] {"vni":4097,"mac":2482658869505,"isTrusted":false}',
    'ownAddresses [] [[0,0,65535,3221225985]]',
    'segments [4097] {"vni":4097,"mtuBytes":1422,"isIngress":false,"isEncrypted":true,"floodList":["192.0.2.98 4789"]}',
    'senders [4097 0,0,65535,3221226082] {"vni":4097,"address":[0,0,65535,3221226082]}',
    'vipBackends [4097 s t] {"vni":4097,"serviceId":"s","backend":{"key":"t","state":"ready","weight":1,"isLocal":false,"mac":2482658869506,"words4":[0,0,65535,167772418]}}',
    'vips [4097 s] {"vni":4097,"serviceId":"s","addresses":[[0,0,65535,167774473]],"balance":{"method":"rr","weights":[],"affinityMs":0,"preferLocal":false,"overflowAt":0,"slowStartMs":0,"outlier":{"failures":5,"ejectionMs":10000,"ceiling":0.5,"slowFactor":5}}}',
    'vteps [192.0.2.98 4789] {"address":"192.0.2.98","udpPort":4789,"words":[0,0,65535,3221226082]}',
  ]);
});
