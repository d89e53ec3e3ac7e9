import t from 'tap';
import { listMounts } from '../../../src/features/backup/core/inventory.ts';
import { planReplicas } from '../../../src/features/backup/core/replicas.ts';
import type { ItemState } from '../../../src/model/backup/state.ts';
import { nodeOf } from '../../control/orchestrate/objects.ts';
import { buildSwarm, mount, PINNED, type Sketch, savedItem } from './support/swarm.ts';

const DATA = '/mnt/nfs/db';
const SHARED = { 'shoal.backup.shared': 'true' };
const nodes = ['a', 'b', 'c'].map((id) => {
  const node = nodeOf(id);
  const shares = id === 'a' ? [] : [{ source: '/mnt/nfs', type: 'nfs4' }];
  return { ...node, description: { ...node.description, featureLevel: 12, shares } };
});

/** @param savesShares The services were created with this release. */
function describe(sketches: Sketch[], items: ItemState[] = [], savesShares = false): string[] {
  const swarm = buildSwarm(
    ...sketches.map((one) => ({ mounts: [mount(DATA)], nodes: ['b'], ...one })),
  );
  const services = swarm.services().map((one) => ({ ...one, ...(savesShares && { savesShares }) }));
  const state = { ...swarm, nodes: () => nodes, services: () => services };
  const plans = planReplicas(state, items);
  return [
    ...plans.map(
      ({ item, nodeId, replica }) =>
        `${item} on ${nodeId}: ${replica.sources.map(({ source }) => source)}`,
    ),
    ...listMounts(state, plans, items).map(
      (one) => `${one.state} ${one.remedy ?? one.label ?? one.items}`,
    ),
  ];
}

t.test('shared data is saved once, from the node that runs it', async (t) => {
  const db = { labels: SHARED };
  const saved = [savedItem('db.1', [DATA])];
  t.same(describe([db]), [`db.1 on b: ${DATA}`, 'pending db.1']);
  t.same(
    describe([{ ...db, nodes: ['c'] }], saved),
    [`db.1 on c: ${DATA}`, 'saved db.1'],
    'after a failover',
  );
  t.same(describe([{ ...db, nodes: [] }], saved), [`db.1 on b: ${DATA}`, 'saved db.1'], 'stopped');
  t.same(
    describe(
      [
        { ...db, nodes: ['b', 'c'] },
        { ...db, name: 'web', nodes: ['c'] },
      ],
      saved,
    ),
    [`db.1 on b: ${DATA}`, 'saved db.1', 'saved db.1'],
  );
  t.same(describe([{ ...db, nodes: ['b', 'c'], mounts: [mount(`${DATA}{{.Task.Slot}}`)] }]), [
    `db.1 on b: ${DATA}1`,
    `db.2 on c: ${DATA}2`,
    'pending db.1,db.2',
  ]);
});

t.test('an older service is saved only on request, and no remedy pins it', async (t) => {
  t.same(describe([{}]), ['unsaved add the label shoal.backup.shared=true']);
  t.same(describe([{}], [], true), [`db.1 on b: ${DATA}`, 'pending db.1']);
  t.same(describe([{ labels: { 'shoal.backup.shared': 'false' } }], [], true), [
    'excluded shoal.backup.shared=false',
  ]);
});

t.test('a network or plugin volume is saved like any shared mount', async (t) => {
  for (const driver of [
    { options: { type: 'nfs' } },
    { options: { type: 'cifs' } },
    { name: 'rbd' },
  ]) {
    const db = { mounts: [{ ...mount('data'), volume: { driver } }] };
    t.same(describe([db]), ['unsaved add the label shoal.backup.shared=true']);
    t.same(describe([db], [], true), ['db.1 on b: data', 'pending db.1']);
    const saved = [savedItem('db.1', ['data'])];
    t.same(describe([{ ...db, nodes: ['c'] }], saved, true), ['db.1 on c: data', 'saved db.1']);
    t.same(
      describe([{ ...db, nodes: ['b', 'c'] }], saved, true),
      driver.name
        ? ['unsaved back it up on its storage server']
        : ['db.1 on b: data', 'saved db.1'],
      'each node may have its own volume of a plugin',
    );
  }
});

t.test('local and pinned data are treated as before', async (t) => {
  t.same(describe([{ mounts: [mount(DATA), mount('/srv', '/e')] }], [], true), [
    `db.1 on b: ${DATA}`,
    'pending db.1',
    'unsaved add the label shoal.volumes=pinned',
  ]);
  t.same(describe([{ labels: PINNED }], [], true), [`db.1 on b: ${DATA}`, 'pending db.1']);
});
