import t from 'tap';
import { listMounts } from '../../../src/features/backup/core/inventory.ts';
import { planReplicas } from '../../../src/features/backup/core/replicas.ts';
import type { ItemState } from '../../../src/model/backup/state.ts';
import { nodeOf } from '../../control/orchestrate/objects.ts';
import { buildSwarm, mount, PINNED, type Sketch, savedItem } from './support/swarm.ts';

const DATA = '/mnt/nfs/db';
const nodes = ['a', 'b', 'c'].map((id) => {
  const node = nodeOf(id);
  const shares = id === 'a' ? [] : [{ source: '/mnt/nfs', type: 'nfs4' }];
  return { ...node, description: { ...node.description, shares } };
});

function describe(sketches: Sketch[], items: ItemState[] = []): string[] {
  const swarm = buildSwarm(
    ...sketches.map((one) => ({ mounts: [mount(DATA)], nodes: ['b'], ...one })),
  );
  const state = { ...swarm, nodes: () => nodes };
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
  const saved = [savedItem('db.1', [DATA])];
  t.same(describe([{}]), [`db.1 on b: ${DATA}`, 'pending db.1']);
  t.same(
    describe([{ nodes: ['c'] }], saved),
    [`db.1 on c: ${DATA}`, 'saved db.1'],
    'after a failover',
  );
  t.same(describe([{ nodes: [] }], saved), [`db.1 on b: ${DATA}`, 'saved db.1'], 'stopped');
  t.same(describe([{ nodes: ['b', 'c'] }, { name: 'web', nodes: ['c'] }], saved), [
    `db.1 on b: ${DATA}`,
    'saved db.1',
    'saved db.1',
  ]);
  t.same(describe([{ nodes: ['b', 'c'], mounts: [mount(`${DATA}{{.Task.Slot}}`)] }]), [
    `db.1 on b: ${DATA}1`,
    `db.2 on c: ${DATA}2`,
    'pending db.1,db.2',
  ]);
});

t.test('every service is saved, unless a label opts out', async (t) => {
  t.same(describe([{ labels: { 'shoal.volumes': 'free' } }]), ['excluded shoal.volumes=free']);
  t.same(describe([{}]), [`db.1 on b: ${DATA}`, 'pending db.1']);
  t.same(describe([{ labels: { 'shoal.backup.exclude': '/d' } }]), [
    'excluded shoal.backup.exclude',
  ]);
});

t.test('a network or plugin volume is saved like any shared mount', async (t) => {
  for (const driver of [
    { options: { type: 'nfs' } },
    { options: { type: 'cifs' } },
    { name: 'rbd' },
  ]) {
    const db = { mounts: [{ ...mount('data'), volume: { driver } }] };
    t.same(describe([db]), ['db.1 on b: data', 'pending db.1']);
    const saved = [savedItem('db.1', ['data'])];
    t.same(describe([{ ...db, nodes: ['c'] }], saved), ['db.1 on c: data', 'saved db.1']);
    t.same(
      describe([{ ...db, nodes: ['b', 'c'] }], saved),
      driver.name
        ? ['unsaved back it up on its storage server']
        : ['db.1 on b: data', 'saved db.1'],
      'each node may have its own volume of a plugin',
    );
  }
});

t.test('a single file beside shared data is not reported as unsaved', async (t) => {
  const mounts = [mount(DATA), mount('/etc/db.conf', '/c')];
  t.same(describe([{ mounts, transient: ['/c'] }]), [`db.1 on b: ${DATA}`, 'pending db.1']);
});

t.test('a pinned replica saves its shared data with its local data', async (t) => {
  t.same(describe([{ mounts: [mount(DATA), mount('/srv', '/e')] }]), [
    `db.1 on b: ${DATA},/srv`,
    'pending db.1',
    'pending db.1',
  ]);
  t.same(describe([{ labels: PINNED }]), [`db.1 on b: ${DATA}`, 'pending db.1']);
});
