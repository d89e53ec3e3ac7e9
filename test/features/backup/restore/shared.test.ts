import t from 'tap';
import type { Manager } from '../../../../src/control/index.ts';
import {
  requireUnused,
  whilePinned,
} from '../../../../src/features/backup/restore/manager/shared.ts';
import type { PinChange } from '../../../../src/model/pins.ts';
import type { TaskObject } from '../../../../src/model/service-model.ts';
import type { NodeId } from '../../../../src/model/swarm-model.ts';
import { nodeOf, taskOf } from '../../../control/orchestrate/objects.ts';
import { buildSwarm, mount } from '../support/swarm.ts';

const nodes = ['a', 'b', 'c'].map((id) => {
  const node = nodeOf(id);
  const shares = id === 'a' ? [] : [{ source: '/mnt/nfs', type: 'nfs4' }];
  return { ...node, description: { ...node.description, shares } };
});

const writer = (node: string, source: string) =>
  taskOf('t', {
    nodeId: node as NodeId,
    status: { state: 'running', atMs: 0, message: '' },
    taskSpec: { container: { image: 'web', mounts: [mount(source)] } },
  });

/** Restores `db.1`, which runs on node b. Returns the changes of its pin and the work in their order, and any error. */
async function restore(
  tasks: TaskObject[],
  { source = '/mnt/nfs/db', nodeId = 'b', fails = false } = {},
) {
  const steps: string[] = [];
  const manager = {
    ...buildSwarm({ mounts: [mount(source)], nodes: ['b'] }),
    nodes: () => nodes,
    node: (id: string) => nodes.find((node) => node.id === id),
    group: { replica: { state: { rows: () => tasks, row: () => undefined } } },
    changePins: async ([change]: PinChange[]) => steps.push(change?.nodeId ?? 'release'),
  } as unknown as Manager;
  await whilePinned(manager, [{ item: 'db.1', nodeId }], async () => {
    steps.push('work');
    if (fails) throw new Error('failed');
  }).catch(({ message }) => steps.push(message));
  return steps.join(' ');
}

t.test('a shared replica is pinned only during its restore', async (t) => {
  t.equal(await restore([writer('b', '/mnt/nfs/db')]), 'b work release');
  t.equal(await restore([], { fails: true }), 'b work release failed');
  t.equal(await restore([], { source: '/srv' }), 'work', 'local data');
  t.match(await restore([], { nodeId: 'a' }), /^db.1 cannot be restored on a, .* lacks its shared/);
});

t.test('a writer on another node must be stopped first', async (t) => {
  for (const source of ['/mnt/nfs', '/mnt/nfs/db', '/mnt/nfs/db/wal'])
    t.match(await restore([writer('c', source)]), /^web.1 writes to the data of db.1 on c: stop/);
  for (const other of [writer('c', '/mnt/nfs/web'), writer('a', '/mnt/nfs/db')])
    t.equal(await restore([other]), 'b work release');
});

t.test('a volume that the engine mounts is restored only while nothing writes to it', async (t) => {
  const check = (task: TaskObject) => () => {
    const state = { rows: () => [task] };
    requireUnused({ node: () => nodes[0], group: { replica: { state } } } as never, ['data']);
  };
  const running = writer('a', 'data');
  const [pending, ended] = (['pending', 'shutdown'] as const).map((state) => ({
    ...running.status,
    state,
  }));
  for (const change of [{}, { status: pending }, { desiredState: 'shutdown' }])
    t.throws(check({ ...running, ...change } as TaskObject), /stop it first, .* scale web=0/);
  t.doesNotThrow(check({ ...running, status: ended, desiredState: 'shutdown' } as TaskObject));
  t.doesNotThrow(check(writer('a', 'other')));
});
