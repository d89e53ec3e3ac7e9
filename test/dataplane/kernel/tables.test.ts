import { deepStrictEqual as same } from 'node:assert';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { AdoptedIdentities } from '../../../src/dataplane/kernel/core/adopted-identities.ts';
import {
  KernelTables,
  type UnderlayRoute,
} from '../../../src/dataplane/kernel/core/kernel-tables.ts';
import { CONSTANTS, decode } from '../../../src/dataplane/kernel/wire/layout.ts';
import type { OverlayInputs } from '../../../src/dataplane/overlay/core/inputs.ts';
import { deriveTables } from '../../support/derive-tables.ts';
import { diffTables, NOTHING_PUBLISHED } from '../../support/diff-tables.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { endpointOf, identityOfEndpoint, inputsOf, portOf } from '../../support/overlay.ts';
import { pick } from '../../support/random-frames.ts';

class FakeMap {
  readonly values = new Map<string, Buffer>();
  writes = 0;
  entries() {
    return [...this.values].map(([key, value]) => [Buffer.from(key, 'hex'), value] as const);
  }
  set(key: Buffer, value: Buffer) {
    this.writes += 1;
    this.values.set(key.toString('hex'), value);
  }
  delete(key: Buffer) {
    this.writes += 1;
    this.values.delete(key.toString('hex'));
  }
}

const newMaps = () => ({
  ports: new FakeMap(),
  endpoints: new FakeMap(),
  neighbors: new FakeMap(),
  addresses: new FakeMap(),
});
type Maps = ReturnType<typeof newMaps>;
const contents = (maps: Maps) => Object.values(maps).map(({ values }) => values);
const writes = (maps: Maps) => Object.values(maps).reduce((sum, map) => sum + map.writes, 0);
const DIRECT = { mtuBytes: 1500, direct: { ifindex: 2, source: 1, nextHop: 2 } };

function startAgent(maps: Maps, route: () => UnderlayRoute | undefined = () => DIRECT) {
  const tables = new KernelTables(maps, 4789, route);
  let published = NOTHING_PUBLISHED;
  const publish = (inputs: Partial<OverlayInputs>) => {
    const change = diffTables(published, deriveTables(inputsOf(inputs)).tables);
    published = change.published;
    tables.apply(change.update);
    for (const { index, mac } of change.update.portsSet)
      tables.setLinks(index, { veth: mac % 256, tap: 500 + (mac % 256), isOnHost: false });
    return maps;
  };
  return { tables, publish };
}

t.test('after any changes and restarts the maps equal those of a fresh start', async (t) => {
  const prng = new Prng(5);
  const maps = newMaps();
  let route: UnderlayRoute | undefined = DIRECT;
  let agent = startAgent(maps, () => route);
  for (let step = 0; step < fuzzRuns(300); step++) {
    if (prng.chance(0.1)) agent = startAgent(maps, () => route);
    const owners = [1, 2, 3, 4, 5, 6].map((n) => [n, pick(prng, [...'aabc-'])] as const);
    const identity = (n: number) =>
      prng.chance(0.8) ? { identityMac: identityOfEndpoint(n, pick(prng, ['shop', 'admin'])) } : {};
    const inputs = {
      ports: owners.filter(([, owner]) => owner === 'a').map(([n]) => portOf(n, identity(n))),
      endpoints: owners
        .filter(([, owner]) => owner > 'a')
        .map(([n, owner]) => endpointOf(owner, n, identity(n))),
      underlayMtuBytes: pick(prng, [1500, 1500, 9000]),
      networks: inputsOf({}).networks.map((one) => ({ ...one, isSealed: prng.chance(0.3) })),
      ownAddresses: prng.chance(0.5) ? ['198.51.100.1'] : [],
    };
    agent.publish(inputs);
    if (prng.chance(0.2)) {
      route = pick(prng, [DIRECT, { mtuBytes: 1400 }, undefined]);
      agent.tables.reroute(agent.tables.vtepAddresses());
    }
    agent.tables.settle();
    same(contents(maps), contents(startAgent(newMaps(), () => route).publish(inputs)));
  }
  t.ok(writes(maps) > 1000);
});

t.test('a restart writes nothing, and a moved endpoint is one write', async (t) => {
  const ports = [portOf(1)];
  const full = { ports, endpoints: [endpointOf('b', 2), endpointOf('b', 3)] };
  const maps = startAgent(newMaps()).publish(full);
  const before = writes(maps);
  const next = startAgent(maps);
  for (const inputs of [{}, { ports }, full]) next.publish(inputs);
  next.tables.settle();
  t.equal(writes(maps), before);
  next.publish({ ports, endpoints: [endpointOf('b', 2), endpointOf('c', 3)] });
  t.equal(writes(maps), before + 1);
});

for (const isSealed of [false, true])
  t.test(
    `a new agent finds the addresses that have passed to another identity${isSealed ? ', with encryption' : ''}`,
    async (t) => {
      const networks = inputsOf({}).networks.map((network) => ({ ...network, isSealed }));
      const held = (n: number, name: string) => ({ identityMac: identityOfEndpoint(n, name) });
      const maps = startAgent(newMaps()).publish({
        networks,
        ports: [1, 2].map((n) => portOf(n, held(n, 'shop'))),
        endpoints: [
          ...[3, 4, 5].map((n) => endpointOf('b', n, held(n, 'shop'))),
          endpointOf('b', 6),
        ],
      });
      const inputs = inputsOf({
        networks,
        ports: [portOf(1, held(1, 'shop')), portOf(3, held(3, 'admin'))],
        endpoints: [
          endpointOf('b', 2, held(2, 'admin')),
          endpointOf('c', 4, held(4, 'shop')),
          endpointOf('b', 5, held(5, 'admin')),
          // Its agent was upgraded.
          endpointOf('b', 6, held(6, 'shop')),
        ],
      });
      const { update } = diffTables(NOTHING_PUBLISHED, deriveTables(inputs).tables);
      const adopted = new AdoptedIdentities(maps);
      const lastBytes = adopted.takeReassigned(update).map(([, , , word = 0]) => word & 0xff);
      t.strictSame(lastBytes.sort(), [2, 2, 3, 3, 5, 5], 'IPv4 and IPv6');
      t.strictSame(adopted.takeReassigned(update), []);
    },
  );

t.test('no entry from before its encryption lets a network cross the underlay', async (t) => {
  const { IS_LOCAL, IS_ENCRYPTED } = CONSTANTS;
  const flagsOf = ({ endpoints }: Maps) =>
    endpoints.entries().map(([, value]) => decode('endpoint', value).flags);
  const plain = { ports: [portOf(1)], endpoints: [endpointOf('b', 2), endpointOf('c', 3)] };
  const networks = inputsOf({}).networks.map((network) => ({ ...network, isSealed: true }));
  for (const isRestarted of [false, true]) {
    const maps = newMaps();
    const first = startAgent(maps);
    first.publish(plain);
    const next = isRestarted ? startAgent(maps) : first;
    // A new agent has not heard from node c yet.
    next.publish({ ...plain, endpoints: plain.endpoints.slice(0, 1), networks });
    t.strictSame(new Set(flagsOf(maps)), new Set([IS_LOCAL, IS_ENCRYPTED]));
  }
});

t.test('the route decides who encapsulates', async (t) => {
  const { COPY_DSCP, SEND_DIRECT, SEND_BY_DEVICE } = CONSTANTS;
  for (const [name, route, record, flags] of [
    ['Ethernet', DIRECT, {}, SEND_DIRECT | SEND_BY_DEVICE],
    ['a small MTU', { ...DIRECT, mtuBytes: 1499 }, {}, SEND_BY_DEVICE],
    ['another port', DIRECT, { vtepPort: 8472 }, SEND_DIRECT],
    ['IPv6', { mtuBytes: 1520 }, { vtepAddress: 'fd00::2' }, SEND_BY_DEVICE],
    ['IPv6 with a small MTU', { mtuBytes: 1519 }, { vtepAddress: 'fd00::2' }, 0],
    ['no route', undefined, {}, undefined],
  ] as const) {
    const maps = startAgent(newMaps(), () => route).publish({
      ports: [portOf(1)],
      endpoints: [endpointOf('b', 2, record)],
    });
    const expected = flags === undefined ? undefined : flags | COPY_DSCP;
    t.equal(
      maps.endpoints.values.get('0110000002420a0001020000')?.readUInt16LE(34),
      expected,
      name,
    );
  }
});

t.test('a path limits the MTU of remote endpoints, or removes them', async (t) => {
  const { tables, publish } = startAgent(newMaps());
  const remote = endpointOf('b', 2);
  const { endpoints } = publish({ ports: [portOf(1)], endpoints: [remote] });
  for (const [limit, mtu] of [
    [1300, 1300],
    [0, undefined],
    [undefined, 1450],
  ]) {
    tables.setPathLimits(new Map(limit === undefined ? [] : [[remote.record.vtepAddress, limit]]));
    t.equal(endpoints.values.get('0110000002420a0001020000')?.readUInt32LE(4), mtu);
  }
});
