import t from 'tap';
import { backupWarnings } from '../../../src/api/core/backup-spec.ts';
import { listMounts } from '../../../src/features/backup/core/inventory.ts';
import { type PinnedState, planReplicas } from '../../../src/features/backup/core/replicas.ts';
import type { ItemState } from '../../../src/model/backup/state.ts';
import { buildSwarm, mount, PINNED, runningTask, type Sketch, savedItem } from './support/swarm.ts';

const GLOBAL: Sketch = { mode: 'global', nodes: ['b', 'a'] };
const BOTH = ['db.a=data', 'db.b=data'];

const plan = (state: PinnedState, items: ItemState[] = []) =>
  planReplicas(state, items).map(
    ({ item, replica }) => `${item}=${replica.sources.map(({ source }) => source)}`,
  );
const check = (state: PinnedState, items: ItemState[] = []) =>
  listMounts(state, planReplicas(state, items), items).map(
    ({ state, items, remedy }) => `${state}: ${remedy ?? items.join()}`,
  );

t.test('each node of a global service is an item', async (t) => {
  const swarm = buildSwarm(GLOBAL);
  t.strictSame(plan(swarm), BOTH);
  t.match(planReplicas(swarm, [])[0], {
    nodeId: 'a',
    hostname: 'host-a',
    replica: { service: 'db', slot: 0 },
  });
  t.strictSame(check(swarm, [savedItem('db.a', ['data'])]), ['pending: db.b']);
  t.strictSame(
    check(
      swarm,
      ['db.a', 'db.b'].map((item) => savedItem(item, ['data'])),
    ),
    ['saved: db.a,db.b'],
  );
  t.strictSame(plan(buildSwarm({ ...GLOBAL, mode: 'global-job' })), BOTH);
});

t.test('a node has an item once a task has run there, or it has a backup', async (t) => {
  const tasks = [
    runningTask('a', 0, { state: 'complete' }),
    { ...runningTask('b', 0, { state: 'failed' }), runningAtMs: 1 },
    runningTask('c', 0, { state: 'preparing' }),
  ];
  t.strictSame(plan(buildSwarm({ ...GLOBAL, tasks })), BOTH);
  const idle = buildSwarm({ ...GLOBAL, tasks: [] });
  const items = [
    savedItem('db.a', ['data']),
    savedItem('dc.b', ['data']),
    { item: 'db.c', run: 1 },
  ];
  t.strictSame(plan(idle, items), ['db.a=data']);
  t.match(check(idle), [/^unsaved: start the service: /]);
});

t.test('the item ends when its node is removed, or excluded by a constraint', async (t) => {
  const swarm = buildSwarm(GLOBAL);
  const items = [savedItem('db.b', ['data'])];
  const node = (id: string) => (id === 'a' ? swarm.node(id) : undefined);
  t.strictSame(plan({ ...swarm, node }, items), ['db.a=data']);
  t.strictSame(plan({ ...swarm, isAllowed: (id) => id === 'a' }, items), ['db.a=data']);
});

t.test('a source may depend on the node, but not on the task', async (t) => {
  const withSource = (source: string) =>
    buildSwarm({ ...GLOBAL, mounts: [mount('', '/t', { type: 'tmpfs' }), mount(source)] });
  const byNode = '{{.Node.Hostname}}-{{.Task.Slot}}';
  t.strictSame(plan(withSource(byNode)), ['db.a=host-a-a', 'db.b=host-b-b']);
  t.strictSame(check(withSource(byNode)), ['pending: db.a,db.b']);
  t.match(check(withSource('{{.Task.ID}}')), [/^unsaved: use a source that does not depend/]);
});

t.test("each node's dump runs in the task on that node", async (t) => {
  const labels = { 'shoal.backup.dump': 'dump', 'shoal.backup.restore': 'load' };
  const swarm = buildSwarm({ ...GLOBAL, labels });
  t.strictSame(
    planReplicas(swarm, []).map(({ dump }) => dump?.containerId),
    ['a', 'b'],
  );
  t.strictSame(backupWarnings(swarm.services()[0]!.spec), []);
});

t.test('a global service owns its data, also that of a removed namesake', async (t) => {
  const job: Sketch = { name: 'job', mode: 'replicated-job', labels: PINNED };
  t.strictSame(plan(buildSwarm(GLOBAL, job)), BOTH);
  const swarm = buildSwarm({ labels: PINNED, isRemoved: true, nodes: ['a', 'c'] }, GLOBAL);
  const items = ['db.1', 'db.2'].map((item) => savedItem(item, ['data']));
  const node = (id: string) => (/\d/.test(id) ? undefined : swarm.node(id));
  t.strictSame(plan({ ...swarm, node }, items), ['db.2=data', ...BOTH]);
});

t.test('a global service is not saved if it opts out, or has no lasting data', async (t) => {
  for (const sketch of [
    { labels: { 'shoal.volumes': 'free' } },
    { labels: { 'shoal.backup.exclude': '/d' } },
    { mounts: [mount('/var/run/docker.sock'), mount('/var/log', '/l')] },
    { mounts: [mount('/etc/agent.conf')], transient: ['/d'] },
  ]) {
    const swarm = buildSwarm({ ...GLOBAL, ...sketch });
    t.strictSame(plan(swarm), []);
    t.notMatch(check(swarm).join(), /unsaved/);
  }
  t.strictSame(plan(buildSwarm({ ...GLOBAL, labels: PINNED })), BOTH);
});
