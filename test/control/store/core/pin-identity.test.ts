/** How the store learns which volumes a pinned replica requires, and copies those claims into its tasks. */

import t from 'tap';
import { NAMESPACE_LABEL } from '../../../../src/model/service-model.ts';
import type { TaskId } from '../../../../src/model/swarm-model.ts';
import { taskId } from './commands.ts';
import { freeSpec, mountingSpec, pinnedSpec, TestStore } from './test-store.ts';

const claim = (name: string, more: object = {}) => ({
  name,
  runtime: 'host',
  generation: 0,
  ...more,
});
const open = (name: string) => claim(name, { isOpen: true });
const existing = (name: string) => claim(name, { target: '/d' });
const version = (starts = 1, generation = 0) => ({ id: 'x', generation, starts });
const WITHOUT_DATA = {
  volumes: [{ name: 'data', runtime: 'host', generation: 0, isOpen: true }],
} as const;

/** Reports that the task runs on this version of each of the volumes. */
function start(store: TestStore, id: TaskId, names = ['data'], on = version()) {
  store.report(id, 'running', { data: { versions: names.map((name) => ({ name, ...on })) } });
}
const listOpen = (store: TestStore, name: string, slot = 1) =>
  store.pin(name, slot)?.claims?.flatMap((one) => (one.isOpen ? one.name : []));

t.test('a new replica may start without its volume, until a task has run', async (t) => {
  for (const [state, expected] of [
    ['starting', open('data')],
    ['failed', open('data')],
    ['running', existing('data')],
    ['complete', existing('data')],
  ] as const) {
    const store = new TestStore();
    store.create(pinnedSpec('db'));
    const id = store.addTask('db', 1, 1);
    t.strictSame(store.task(id).claims, { volumes: [open('data')] });
    store.report(id, state);
    t.strictSame(store.pin('db')?.claims, [expected], state);
  }
});

t.test('each newly reported version becomes the minimum for the next task', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db'));
  const id = store.addTask('db', 1, 1);
  for (const starts of [1, 2]) start(store, id, ['data'], version(starts));
  store.report(id, 'failed');
  const { claims } = store.task(store.addTask('db', 1, 1));
  t.strictSame(claims, { volumes: [claim('data', { version: version(2) })] });
});

t.test('a report without news does not end a permission to start without data', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db'));
  const id = store.runTask('db', 1, 1, 'running');
  store.setPin('db', 1, 1, WITHOUT_DATA);
  store.report(id, 'running', { health: 'healthy' });
  t.strictSame(listOpen(store, 'db'), ['data']);
});

t.test("new claims rewrite only the replica's unfinished tasks, in order of id", async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db', 'data-{{.Task.Slot}}:/d'));
  store.create(pinnedSpec('cache', 'other:/d'));
  store.runTask('db', 1, 1, 'rejected');
  store.addTask('db', 2, 1);
  store.addTask('cache', 1, 1);
  for (const n of [3, 2, 1]) store.addTask('db', 1, 1, { id: taskId(n) });
  start(store, taskId(2), ['data-1']);
  t.strictSame(store.changed('task'), [2, 1, 3].map(taskId));
  const expected = { volumes: [claim('data-1', { version: version() })] };
  for (const n of [1, 2, 3]) t.strictSame(store.task(taskId(n)).claims, expected);
  t.equal(store.task(taskId(2)).status.state, 'running', 'the report is kept');
});

t.test('new sharers reach only the tasks on the pinned node', async (t) => {
  const store = new TestStore();
  for (const name of ['db', 'worker'])
    store.create(pinnedSpec(name, 'data:/d', { [NAMESPACE_LABEL]: 'shop' }));
  store.addTask('db', 1, 1);
  store.markDown(1);
  store.setPin('db', 1, 2);
  const current = store.addTask('db', 1, 2);
  store.run({ kind: 'service_share', id: store.service('db').id, services: ['worker'] });
  t.strictSame(store.changed('task'), [current]);
});

t.test('new sharers give no claims to a task that started without any', async (t) => {
  const store = new TestStore();
  for (const name of ['db', 'worker'])
    store.create(mountingSpec(name, 'data:/d:ro /srv:/s', { [NAMESPACE_LABEL]: 'shop' }));
  store.runTask('db', 1, 1, 'running');
  store.setPin('db', 1, 1);
  store.run({ kind: 'service_share', id: store.service('db').id, services: ['worker'] });
  t.strictSame([store.service('db').sharedWith, store.changed('task')], [['worker'], []]);
});

t.test('a new label claims the volumes of running replicas', async (t) => {
  const store = new TestStore();
  store.create(freeSpec('db'));
  const id = store.runTask('db', 1, 1, 'running');
  store.update(pinnedSpec('db'));
  t.strictSame(store.pin('db')?.claims, [existing('data')]);
  t.strictSame(store.task(id).claims, { volumes: [claim('data')] });
});

t.test('a replica that was pinned in advance may start without its volume', async (t) => {
  const store = new TestStore();
  store.setPin('db', 1, 1);
  store.create(mountingSpec('db'));
  t.strictSame(store.task(store.addTask('db', 1, 1)).claims, { volumes: [open('data')] });
});

t.test('a new label claims the volumes on which each replica last ran', async (t) => {
  type Step = (store: TestStore) => unknown;
  const run: Step = (store) => store.runTask('db', 1, 1, 'running', 'shutdown');
  const assign: Step = (store) => store.addTask('db', 1, 1);
  const reject: Step = (store) => store.runTask('db', 1, 1, 'rejected');
  const swap: Step = (store) => store.update(freeSpec('db', 'next:/d'));
  const cases: readonly (readonly [string, readonly Step[], readonly object[]])[] = [
    ['it has run', [run], [existing('data')]],
    ['it is restarting', [run, assign], [existing('data')]],
    ['its first task is starting', [assign], [open('data')]],
    ['its first task was rejected, and another is starting', [reject, assign], [open('data')]],
    ['the new volume has had no task', [run, swap], [existing('data')]],
    ['the task on the new volume was rejected', [run, swap, reject], [existing('data')]],
    ['a task starts on the new volume', [run, swap, assign], [existing('data'), open('next')]],
    ['it has run on the new volume', [run, swap, run], [existing('next')]],
  ];
  for (const [label, steps, expected] of cases) {
    const store = new TestStore();
    store.create(freeSpec('db', 'data:/d /srv:/s'));
    for (const step of steps) step(store);
    store.update({ ...store.service('db').spec, labels: { 'shoal.volumes': 'pinned' } });
    t.strictSame(store.pin('db')?.claims, expected, label);
  }
});

t.test('a start retires a volume that was mounted below its own', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db', 'data:/d/data'));
  store.runTask('db', 1, 1, 'running', 'shutdown');
  store.update(pinnedSpec('db', 'next:/d'));
  store.runTask('db', 1, 1, 'running');
  t.strictSame(
    store.pin('db')?.claims?.map((one) => one.target),
    [undefined, '/d'],
  );
});

t.test('a first start closes the claims on that volume and node', async (t) => {
  const store = new TestStore();
  const mounts = { db: 'data:/d log:/l', worker: 'data:/d own:/o', backup: 'log:/l' };
  for (const [name, text] of Object.entries(mounts)) store.create(pinnedSpec(name, text));
  store.setPin('unclaimed', 1, 1);
  const [id] = Object.keys(mounts).map((name) => store.addTask(name, 1, 1));
  store.addTask('worker', 2, 2);
  start(store, id!, ['data', 'log']);
  const stillOpen = [listOpen(store, 'backup'), listOpen(store, 'worker')?.sort()];
  t.strictSame(stillOpen, [[], ['own']]);
  t.strictSame(listOpen(store, 'worker', 2)?.sort(), ['data', 'own'], 'on another node');
  t.strictSame(store.changed('pin'), ['db', 'backup', 'worker']);
});

t.test("a restart leaves another replica's permission to start without data", async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db'));
  store.runTask('db', 1, 1, 'running', 'shutdown');
  store.setPin('worker', 1, 1, WITHOUT_DATA);
  store.update(pinnedSpec('db', 'data:/d log:/l'));
  start(store, store.addTask('db', 1, 1), ['data', 'log'], version(1, 1));
  t.strictSame([listOpen(store, 'db'), listOpen(store, 'worker')], [[], ['data']]);
});
