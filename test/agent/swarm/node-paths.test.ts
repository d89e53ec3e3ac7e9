import { setImmediate as turn } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { NodePaths } from '../../../src/agent/swarm/node-paths.ts';
import { labelsOfPaths } from '../../../src/agent/swarm/path-reasons.ts';
import { type DataRowChange, Rows } from '../../../src/data-process/rows.ts';
import type { PathReport } from '../../../src/dataplane/paths/index.ts';
import { endpointOf } from '../../support/overlay.ts';

const HOME = '192.168.1.10';
const RELAYED = {
  route: { kind: 'relay', via: 'b' },
  hasNat: true,
  isBehindNat: true,
  innerMtuBytes: 1378,
} as const;
const task = endpointOf('b', 2, {
  service: { id: 's', name: 's', taskId: 't', slot: 1 },
  state: 'ready',
  outlivesAgent: true,
}).record;

function reportOf(id: string, fields: Partial<PathReport>): PathReport {
  const peer = { id, address: '', isLive: true, publicKey: new Uint8Array(0) };
  const measured = {
    rttMs: 1,
    loss: 0,
    mtuBytes: 1500,
    innerMtuBytes: 1450,
    hasNat: false,
    isBehindNat: false,
    isMetered: false,
  };
  return { peer, state: 'working', route: { kind: 'vxlan' }, ...measured, ...fields };
}

async function open(t: Test, isMetered = false, first: PathReport[] = []) {
  const rows = new Rows();
  const nodes = Object.entries({ a: '192.0.2.1', b: '192.0.2.2', c: HOME, d: HOME }).map(
    ([id, dataPathAddress]) => ({
      id,
      peerId: id,
      hostname: `host-${id}`,
      dataPathAddress,
      state: 'alive',
    }),
  );
  const seen = {
    rows,
    get detours() {
      return [...rows.of('detours').values()];
    },
    affected: [] as string[],
    checked: [] as string[],
    verified: [] as string[],
    behindNat: new Map<string, boolean>(),
    logs: [] as string[],
  };
  const log = (_: unknown, message: string) => seen.logs.push(message);
  const events: { path?: (report: PathReport) => void } = {};
  const paths = new NodePaths({
    self: 'a',
    isMetered,
    log: { info: log, warn: log } as never,
    gossip: {
      check: (id) => seen.checked.push(id),
      verify: (id) => seen.verified.push(id),
      setMultihomed: () => {},
      setHint: () => {},
      setBehindNat: (id, isBehindNat) => seen.behindNat.set(id, isBehindNat),
    },
    members: () => nodes as never,
    peers: undefined as never,
    data: {
      set: (table, key, row) => rows.apply({ table, key, row } as DataRowChange),
      flushChanges() {},
      notify() {},
      events,
      firstPaths: new Map(first.map((one) => [one.peer.id, one])),
    },
    assignments: () => ({ nodes, cluster: { dataPathPort: 4789 } }) as never,
    underlay: () => ({ address: '192.0.2.1', family: 'ipv4', mtuBytes: 1500 }),
    ownAddresses: () => [],
    onRecordsAffected: (owner) => seen.affected.push(owner),
    onLabels() {},
  });
  t.teardown(() => paths.close());
  const report = (id: string, fields: Partial<PathReport> = {}) => {
    events.path?.(reportOf(id, fields));
    return turn();
  };
  paths.start();
  return { paths, nodes, seen, report };
}

t.test('ordinary and new paths change no record, label or log', async (t) => {
  const { paths, seen, report } = await open(t);
  await report('b');
  await report('c', { state: 'new', mtuBytes: undefined });
  t.same(
    paths.list().map(({ state, cause }) => `${state} ${cause}`),
    ['direct none', 'unknown not_probed', 'unknown not_probed'],
  );
  t.same([seen.detours, seen.affected, seen.logs, labelsOfPaths(paths.list())], [[], [], [], {}]);
  t.equal(paths.adapt('b', task), task);
});

t.test(
  'a new agent tells gossip at once which nodes the data process knows behind NAT',
  async (t) => {
    const { seen, report } = await open(t, false, [reportOf('b', {}), reportOf('d', RELAYED)]);
    t.same(Object.fromEntries(seen.behindNat), { b: false, d: true });
    await report('d', { state: 'unreachable' });
    t.equal(seen.behindNat.get('d'), true, 'silence changes nothing');
    await report('d');
    t.equal(seen.behindNat.get('d'), false);
  },
);

t.test('a path that stops working makes gossip check the node, once', async (t) => {
  const { seen, report } = await open(t);
  await report('b');
  await report('b', { state: 'unreachable' });
  await report('b', { state: 'unreachable' });
  t.same(seen.checked, ['b']);
});

t.test('the tasks of an unreachable node drain until it answers', async (t) => {
  const { paths, seen, report } = await open(t);
  await report('b', { state: 'unreachable' });
  await report('b', { state: 'unreachable' });
  t.equal(paths.adapt('b', task).state, 'draining');
  t.same(labelsOfPaths(paths.list()), { 'shoal.paths.unreachable': 'host-b' });
  await report('b');
  t.equal(paths.adapt('b', task), task);
  t.same(
    [seen.affected, seen.logs],
    [
      ['b', 'b'],
      ['data path blocked', 'data path changed'],
    ],
  );
});

t.test('a detour never takes the traffic of another node with the same address', async (t) => {
  const { paths, nodes, seen, report } = await open(t);
  await report('c', { mtuBytes: 1400, innerMtuBytes: 1350 });
  await report('d', RELAYED);
  const { vtepAddress, outlivesAgent } = paths.adapt('d', task);
  t.match(vtepAddress, /^100::/);
  t.same([paths.aliases().get(vtepAddress), outlivesAgent], [HOME, true]);
  t.same(seen.detours, [
    { peer: 'c', address: HOME, isVxlan: true, innerMtuBytes: 1350 },
    { peer: 'd', address: vtepAddress, isVxlan: false, innerMtuBytes: 1378 },
  ]);
  t.same(labelsOfPaths(paths.list()), {
    'shoal.paths.mtu': 'host-c 1400',
    'shoal.paths.relayed': 'host-d via host-b (NAT)',
  });
  nodes.pop();
  nodes[2]!.state = 'dead';
  paths.schedule();
  await turn();
  t.same(seen.detours, [], 'dead and removed nodes have none');
});

t.test('a new agent has the detours of the data process before its first tables', async (t) => {
  const { seen } = await open(t, false, [reportOf('d', RELAYED)]);
  t.has(seen.detours, [{ peer: 'd', isVxlan: false }]);
});

t.test('a restarting peer is probed and gets flows, if no part of its path needs it', async (t) => {
  for (const [route, isServed] of [
    [RELAYED.route, true],
    [{ kind: 'tcp' }, false],
  ] as const) {
    const { paths, nodes, seen, report } = await open(t);
    nodes[3]!.state = 'restarting';
    await report('d', { ...RELAYED, route });
    t.equal(paths.adapt('d', task).outlivesAgent === true, isServed);
    t.equal(seen.rows.of('pathPeers').get('d')?.isLive, true);
  }
});

t.test('a record changes the probed address without a manager', async (t) => {
  const { paths, seen } = await open(t);
  paths.noteRecord('b', { ...task, vtepAddress: '192.0.2.9' });
  await turn();
  t.has(seen.rows.of('pathPeers').get('b'), { address: '192.0.2.9', hasPairKeys: true });
});

t.test('a metered node has gossip verify a peer whose direct path has failed', async (t) => {
  for (const isMetered of [true, false]) {
    const { seen, report } = await open(t, isMetered);
    await report('b');
    await report('b', { state: 'unreachable' });
    await report('d', RELAYED);
    t.strictSame(seen.verified, isMetered ? ['b'] : []);
  }
});

t.test("a node cannot put itself behind another node's address", async (t) => {
  const { paths, nodes, seen, report } = await open(t);
  const [own, address] = ['192.0.2.1', '192.0.2.2'];
  const record = { ...task, vtepAddress: address };
  const used = () => ['b', 'c'].map((id) => paths.adapt(id, record).vtepAddress);
  await report('c', { mtuBytes: 1300, innerMtuBytes: 1250 });
  paths.noteRecord('c', record);
  await turn();
  t.same([used(), seen.detours], [[address, own], []], 'neither by a record nor by a detour');

  seen.affected.length = 0;
  await report('c', { peer: { ...reportOf('c', {}).peer, address } });
  t.same(
    [used(), seen.affected],
    [
      [own, address],
      ['b', 'c'],
    ],
    'unless it responds there',
  );

  nodes[2]!.state = 'dead';
  paths.schedule();
  await turn();
  t.same(used(), [address, own], 'a dead node gives up its address');
});
