import t from 'tap';
import { findMisplaced, planResets } from '../../../src/features/volumes/core/fresh-starts.js';
import type { SwarmVolumes } from '../../../src/model/volumes.js';
import { serviceSpec } from '../../control/store/core/commands.js';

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
