import t from 'tap';
import {
  findMisplaced,
  listAbandoned,
  listReplacements,
  planResets,
} from '../../../src/features/volumes/core/fresh-starts.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import type { SwarmVolumes } from '../../../src/model/volumes.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';
import { makeClaim, makeMark, makePin, makeVolume, makeVolumeNode } from './builders.ts';

const DATA = { name: 'data', runtime: 'engine' } as const;
const DOWN = { error: 'it is down' };
const version = { id: 'x', generation: 2, starts: 1 };
const createSpec = (name: string, source = 'data') =>
  serviceSpec(name, {
    task: { container: { image: 'pg', mounts: [{ type: 'volume', source, target: '/d' }] } },
  });
const createPin = (more = {}, claim = {}) => ({
  ...{ service: 'db', slot: 1, nodeId: 'a', hostname: 'a', version: 7, data: ['data'] },
  claims: [{ ...DATA, target: '/d', generation: 2, version, ...claim }],
  ...more,
});
const having = (more = {}) => ({ volumes: [{ ...DATA, isEmpty: false, ...more }] });

/** By default the only copy of db.1's volume was deleted on node a. */
const survey = ({ a = {}, b = {}, pins = [createPin()] } = {}) =>
  ({
    pins,
    nodes: Object.entries({ a: { deleted: [DATA], ...a }, b }).map(([id, more]) => ({
      id,
      hostname: id,
      volumes: [],
      digestFormat: 2,
      ...more,
    })),
  }) as unknown as SwarmVolumes;
const SECOND = createPin({ slot: 2, nodeId: 'b' }, { version: { ...version, id: 'y' } });

t.test('a removed service starts fresh only if its only copy was deleted', async (t) => {
  t.strictSame(
    planResets(createSpec('db'), survey(), new Set(), () => true),
    {
      changes: [
        {
          service: 'db',
          slot: 1,
          nodeId: 'a',
          copiedVersion: 7,
          volumes: [{ ...DATA, generation: 2, isOpen: true }],
        },
      ],
      warnings: [
        'service db: the data of volume data on a was deleted and no other copy was found, so the service starts with an empty volume',
      ],
    },
  );
  const reset = (all: SwarmVolumes, name = 'db', isAllowed = true) =>
    planResets(createSpec(name), all, new Set(['live']), () => isAllowed)
      .changes.map(({ service, slot }) => `${service}.${slot}`)
      .join();
  t.equal(reset(survey(), 'pg'), 'db.1', 'under another name');
  t.equal(reset(survey({ b: DOWN }), 'db', false), 'db.1', 'an excluded node is down');
  for (const [what, all, expected] of [
    ['created again', survey({ a: having({ isEmpty: true }) }), 'db.1'],
    ['another node is down', survey({ b: DOWN }), ''],
    ["another replica's data", survey({ b: having(), pins: [createPin(), SECOND] }), 'db.1'],
    ['a removed sharer', survey({ pins: [createPin(), createPin({ service: 'w' })] }), 'db.1,w.1'],
    ['an existing sharer', survey({ pins: [createPin(), createPin({ service: 'live' })] }), ''],
    ['the data exists', survey({ a: having({ mark: version }) }), ''],
    ['the disk is not mounted', survey({ a: { deleted: [] } }), ''],
    ['the engine is down', survey({ a: { isEngineAway: true } }), ''],
    ['the node is down', survey({ a: DOWN }), ''],
    ['another copy', survey({ b: having() }), ''],
    [
      "a former node's engine is down",
      survey({ b: { isEngineAway: true }, pins: [createPin({}, { former: [{ nodeId: 'b' }] })] }),
      '',
    ],
  ] as const)
    t.equal(reset(all), expected, what);
});

t.test('a new volume is refused only if its data is on another node', async (t) => {
  const find = (all: SwarmVolumes, isAllowed = true) =>
    findMisplaced(createSpec('db', 'next'), all, () => isAllowed)?.holder;
  const b = having({ name: 'next' });
  t.equal(find(survey({ b })), 'b');
  t.equal(find(survey()), undefined);
  t.equal(find(survey({ b: DOWN })), undefined);
  t.equal(find(survey({ a: b, b })), undefined, 'its own node has a copy');
  t.equal(find(survey({ b }), false), undefined, 'constraints exclude that node');
  t.equal(find(survey({ b, pins: [createPin(), SECOND] })), undefined, 'it belongs to db.2');
});

type Nodes = SwarmVolumes['nodes'];
type Pins = SwarmVolumes['pins'];

const HOME = makeVolumeNode('a', [], { deleted: [DATA] });
const resetOn = (nodes: Nodes, pins: Pins = [makePin()]) =>
  planResets(createSpec('db'), { nodes, pins }, new Set(), () => true);
const { claims: _, ...UNCLAIMED } = makePin();

t.test("a spec finds the abandoned claims on each slot's own volume", async (t) => {
  const pins = [
    makePin([makeClaim('data-1')]),
    makePin([makeClaim('data-2')], 'a', { slot: 2 }),
    makePin([makeClaim('data-1')], 'b', { slot: 3 }),
    UNCLAIMED,
  ];
  const groups = listAbandoned(createSpec('db', 'data-{{.Task.Slot}}'), pins, new Set());
  t.strictSame(
    groups.map((group) => group.map(({ pin, claim }) => [pin.slot, claim.name])),
    [[[1, 'data-1']], [[2, 'data-2']]],
  );
});

t.test('a volume counts as deleted only if its node says so', async (t) => {
  const nothing = { changes: [], warnings: [] };
  t.strictSame(resetOn([makeVolumeNode('a')]), nothing, 'the node keeps no record of its disks');
  t.strictSame(resetOn([{ ...HOME, id: 'b' }]), nothing, 'the node was removed');
});

t.test('the claims of all sharers reopen in the highest of their generations', async (t) => {
  const neverStarted = { ...DATA, generation: 5, isOpen: true } as const;
  const pins = [makePin(), makePin([neverStarted], 'a', { service: 'w' })];
  t.strictSame(
    resetOn([HOME], pins).changes.map(({ service, volumes }) => [service, volumes]),
    [
      ['db', [neverStarted]],
      ['w', [neverStarted]],
    ],
  );
});

t.test("only a possible copy of the replica's own data prevents a fresh start", async (t) => {
  const isReset = (b: Nodes[number], pins?: Pins) => resetOn([HOME, b], pins).changes.length > 0;
  const holding = (...volume: Parameters<typeof makeVolume>) =>
    makeVolumeNode('b', [makeVolume(...volume)]);
  t.ok(isReset(holding('logs')), 'another volume');
  t.ok(isReset(holding('data', { isEmpty: true })), 'an empty copy');
  t.ok(isReset(holding('data', { runtime: 'host' })), 'a volume of another runtime');

  const second = makePin(undefined, 'b', { slot: 2 });
  const marked = (id: string) => holding('data', { mark: makeMark({ id }) });
  t.notOk(isReset(marked('x'), [makePin(), second]), 'another replica is pinned to the same data');
  t.ok(isReset(marked('y'), [makePin(), second]), 'another replica has its own data');
  const unversioned = makePin([{ ...DATA, generation: 0 }]);
  t.ok(isReset(holding('data'), [unversioned, second]), 'neither copy has an identity');

  const noEngine = makeVolumeNode('b', [], { isEngineAway: true });
  const movedFrom = (...ids: string[]) => [
    makePin([makeClaim('data', { former: ids.map((id) => ({ nodeId: id as NodeId })) })]),
  ];
  t.notOk(isReset(noEngine, movedFrom('c', 'b')), 'one of the former nodes cannot be checked');
  t.ok(isReset(noEngine, movedFrom('c')), 'the replica has never run on that node');
});

t.test('the warning names the node that has or may have another copy', async (t) => {
  const warning = (verb: string) =>
    `service db: the data of volume data on a was deleted, but b ${verb} a copy, so a replica that is pinned to a waits: choose its data with 'shoal volume pin db.1 NODE'`;
  const beside = (b: Nodes[number]) => resetOn([HOME, b]).warnings;
  t.strictSame(beside(makeVolumeNode('b', [makeVolume('data')])), [warning('has')]);
  t.strictSame(beside(makeVolumeNode('b', [], DOWN)), [warning('may have')]);
});

t.test('a replacement is an unused volume at the path of one that was dropped', async (t) => {
  const list = (targets: Record<string, string>, ...pins: Pins) => {
    const mounts = Object.entries(targets).map(([source, target]) => ({
      type: 'volume' as const,
      source,
      target,
    }));
    const spec = serviceSpec('db', { task: { container: { image: 'pg', mounts } } });
    return listReplacements(spec, pins).map(({ volume }) => volume.name);
  };
  const next = { next: '/d' };
  const both = makePin([makeClaim('data'), makeClaim('logs', { target: '/l' })]);
  t.strictSame(list({ next: '/d/sub' }, both), ['next']);
  t.strictSame(list({ next: '/e' }, makePin()), [], 'at another path');
  t.strictSame(list({ data: '/d', next: '/d/sub' }, makePin()), [], 'beside the old volume');
  t.strictSame(list(next, { ...makePin(), data: ['next'] }), [], 'the pin has it already');
  t.strictSame(list(next, { ...makePin(), service: 'other' }), [], "another service's pin");
  t.strictSame(list(next, UNCLAIMED), [], 'a pin without claims');

  const user = (node: string, claim = makeClaim('next')) =>
    makePin([claim], node, { service: 'w' });
  t.strictSame(list(next, makePin(), user('a')), [], 'a replica has used it on this node');
  t.strictSame(list(next, makePin(), user('b')), ['next'], 'only on another node');
  const unused = user('a', { name: 'next', generation: 0, isOpen: true });
  t.strictSame(list(next, makePin(), unused), ['next'], 'its other user has never started');
});

const misplaced = (nodes: Nodes, ...others: Pins) =>
  findMisplaced(createSpec('db', 'next'), { nodes, pins: [makePin(), ...others] }, () => true);
const pinOf = (service: string, node: string, volume = 'next') =>
  makePin([{ name: volume, generation: 0 }], node, { service });

t.test('data on another node is misplaced unless a sharing service is pinned to it', async (t) => {
  const b = makeVolumeNode('b', [makeVolume('next')]);
  const nodes = [b, makeVolumeNode('a')];
  t.strictSame(misplaced(nodes), { pin: makePin(), volume: 'next', holder: 'b' });
  t.equal(misplaced([b])?.holder, 'b', "the replica's node was removed");
  t.equal(misplaced(nodes, pinOf('w', 'a'), pinOf('w', 'b')), undefined, 'a sharer on both nodes');
  t.equal(misplaced(nodes, pinOf('w', 'b'))?.holder, 'b', 'a service that is only on that node');
  const strangers = [pinOf('w', 'a', 'logs'), pinOf('w', 'b', 'logs')];
  t.equal(misplaced(nodes, ...strangers)?.holder, 'b', 'a service with other volumes');
});

t.test('a node that does not answer has the data if a replica has run on it there', async (t) => {
  const nodes = [makeVolumeNode('a'), makeVolumeNode('b', [], DOWN)];
  const ranOn = (node: string) => makePin([makeClaim('next')], node, { service: 'w' });
  t.equal(misplaced(nodes, ranOn('b'))?.holder, 'b');
  t.equal(misplaced(nodes, ranOn('c')), undefined, 'on another node');
  t.equal(misplaced(nodes, pinOf('w', 'b')), undefined, 'it has never started');
  t.equal(misplaced(nodes, pinOf('w', 'b', 'logs')), undefined, 'on another volume');
});
