/** How assignments and service updates create and remove pins. */
import t from 'tap';
import { findPinOfTask, isServicePinned } from '../../../../src/control/store/core/decide-pin.ts';
import type { TaskState } from '../../../../src/model/service-model.ts';
import { nodeId } from '../../support.ts';
import { taskId } from './commands.ts';
import {
  freeSpec,
  mountingSpec,
  pinnedSpec,
  refusalOf,
  TestStore,
  taskStatus,
} from './test-store.ts';

t.test('an assignment pins a replica with its host name and data, in slot order', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db', 'data-{{.Task.Slot}}:/d'));
  const pins = [2, 3, 1].map((slot) => {
    const id = store.addTask('db', slot, slot);
    const { version } = store.state;
    store.report(id, 'running');
    return {
      slot,
      nodeId: nodeId(slot),
      hostname: `node${slot}`,
      data: [`data-${slot}`],
      version,
      claims: [{ name: `data-${slot}`, runtime: 'host', generation: 0, target: '/d' }],
    };
  });
  t.strictSame(store.state.row('pin', 'db'), { service: 'db', pins: [pins[2], pins[0], pins[1]] });
});

t.test('a preassigned task pins its replica only once it is assigned', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db'));
  const id = store.addTask('db', 1, 2, { status: taskStatus('pending') });
  t.equal(store.pin('db'), undefined);
  store.run({ kind: 'task_assign', id, nodeId: nodeId(2), status: taskStatus('assigned') });
  t.equal(store.pin('db')?.nodeId, nodeId(2));
});

t.test('a replicated service with local data or the label is pinned', async (t) => {
  for (const [label, spec, expected] of [
    ['labelled', pinnedSpec('db'), true],
    ['without the label', mountingSpec('db'), true],
    ['read-only', mountingSpec('db', 'data:/d:ro'), false],
    ['free', freeSpec('db'), false],
    ['global', { ...pinnedSpec('db'), mode: { kind: 'global' } }, false],
  ] as const) {
    const store = new TestStore();
    store.create(spec);
    store.runTask('db', 1, 1, 'running');
    t.equal(store.pin('db') !== undefined, expected, label);
    t.equal(isServicePinned(store.state, store.update({ ...spec })), expected, label);
    t.equal(store.pin('db') !== undefined, expected, `${label}, after an update`);
  }
});

t.test('pins hold without the label, and the label "free" releases them all', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db'));
  for (const slot of [1, 2]) store.runTask('db', slot, slot, 'running');
  t.ok(isServicePinned(store.state, store.update(mountingSpec('db'))));
  t.strictSame(store.changed('pin'), [], 'an unchanged row is not written');
  store.update(freeSpec('db'));
  t.equal(store.state.size('pin'), 0);
});

t.test('a pin lists the latest mounts, and keeps them if the spec has none', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db', ''));
  store.runTask('db', 1, 1, 'failed');
  t.strictSame(store.pin('db')?.data, []);
  store.update(pinnedSpec('db', 'data:/d /srv:/s'));
  t.strictSame(store.pin('db')?.data, ['/srv', 'data']);
  store.update(pinnedSpec('db', ''));
  store.addTask('db', 1, 1);
  t.strictSame(store.pin('db')?.data, ['/srv', 'data']);
});

t.test('pins are dormant without mounts, and then stop the tasks that have strayed', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db'));
  const atHome = store.runTask('db', 1, 1, 'running');
  store.runTask('db', 2, 1, 'running', 'shutdown');
  t.equal(findPinOfTask(store.state, store.task(atHome)), store.pin('db'));
  const pins = store.state.row('pin', 'db');

  store.update(mountingSpec('db', ''));
  t.equal(findPinOfTask(store.state, store.task(atHome)), undefined);
  const strayed = store.runTask('db', 2, 2, 'running');
  // None of these has to be stopped.
  store.runTask('db', 2, 2, 'failed');
  store.desire(store.runTask('db', 2, 2, 'running'), 'shutdown');
  store.desire(store.runTask('db', 2, 2, 'running'), 'remove');
  store.addTask('db', 2);
  store.runTask('db', 3, 2, 'running');

  store.update(mountingSpec('db'));
  t.strictSame(store.changed('task'), [strayed]);
  t.equal(store.task(strayed).desiredState, 'shutdown');
  t.equal(store.state.row('pin', 'db'), pins, 'the stored pins still point to the data');
});

t.test(
  'a service that was free is pinned where each replica serves, last ran, or is starting',
  async (t) => {
    type Task = readonly [reported: readonly TaskState[], desired?: TaskState];
    const serving: Task = [['running']];
    const stopping: Task = [['running'], 'shutdown'];
    const crashed: Task = [['running', 'failed']];
    const starting: Task = [['preparing']];
    const rejected: Task = [['rejected']];
    // The first task is on node 1, and the second on node 2.
    const cases: readonly (readonly [string, readonly Task[], number | undefined])[] = [
      ['a serving task before a later one that is stopping', [serving, stopping], 1],
      ['a serving task before a later one that has crashed', [serving, crashed], 1],
      ['a serving task before an earlier one that is starting', [starting, serving], 2],
      ['a serving task before an earlier one that is stopping', [stopping, serving], 2],
      ['a task that has run before one that is starting', [crashed, starting], 1],
      ['the last task that has run', [crashed, crashed], 2],
      ['the last task that is starting', [starting, starting], 2],
      ['a starting task before one that never ran', [starting, rejected], 1],
      ['not a task that never ran', [rejected], undefined],
      ['not a replica that was scaled away', [[['running'], 'remove']], undefined],
    ];
    for (const [label, tasks, expected] of cases) {
      const store = new TestStore();
      store.create(freeSpec('db'));
      for (const [at, [reported, desired = 'running']] of tasks.entries())
        store.desire(store.runTask('db', 1, at + 1, ...reported), desired);
      store.runTask('db', 2, 3, 'running');
      store.update(mountingSpec('db'));
      t.strictSame(
        store.state.row('pin', 'db')?.pins.map((pin) => [pin.slot, pin.nodeId]),
        [...(expected ? [[1, nodeId(expected)]] : []), [2, nodeId(3)]],
        label,
      );
    }
  },
);

t.test("a replica's last task is the one created last, or with the highest id", async (t) => {
  // The tasks are stored in this order, on nodes 1 to 3.
  for (const [label, ids, timesMs, expected] of [
    ['by time', [3, 1, 2], [10, 30, 20], 2],
    ['by id at the same time', [2, 3, 1], [10, 10, 10], 2],
  ] as const) {
    const store = new TestStore();
    store.create(freeSpec('db'));
    for (const [at, n] of ids.entries()) {
      store.nowMs = timesMs[at]!;
      store.addTask('db', 1, at + 1, { id: taskId(n) });
    }
    store.update(pinnedSpec('db'));
    t.equal(store.pin('db')?.nodeId, nodeId(expected), label);
  }
});

t.test('a released replica is pinned again only by its next assignment', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db'));
  const late = store.addTask('db', 1, 1);
  store.markDown(1);
  store.setPin('db', 1);
  store.report(late, 'running');
  store.update(pinnedSpec('db', 'other:/d'));
  t.equal(store.pin('db'), undefined);
  store.addTask('db', 1, 2);
  t.equal(store.pin('db')?.nodeId, nodeId(2));
});

t.test('a move is finished only by a task that runs on the new node', async (t) => {
  const store = new TestStore();
  store.create(pinnedSpec('db'));
  const old = store.runTask('db', 1, 1, 'failed');
  store.setPin('db', 1, 2, { copiedVersion: store.pin('db')!.version });
  const data = { versions: [{ name: 'data', id: 'x', generation: 0, starts: 1 }] };
  store.report(old, 'failed', { data });
  t.strictSame(store.changed('pin'), [], 'a late report from the old node');
  const id = store.addTask('db', 1, 2);
  store.report(id, 'starting', { data });
  t.equal(store.pin('db')?.movedFrom, nodeId(1));
  store.report(id, 'running', { data });
  t.equal(store.pin('db')?.movedFrom, undefined);
});

t.test('in a full table, the oldest pins of a removed service give way', async (t) => {
  const store = new TestStore();
  store.create(mountingSpec('live'));
  store.addTask('live', 1, 1);
  for (const name of ['older', 'newer']) store.setPin(name, 1, 1);
  store.state.padTo('pin', 8_192);
  const full = /^8192 services have pins: release those of removed services/;
  t.throws(() => store.setPin('more', 1, 1), { code: 'SWARM_EXHAUSTED', message: full });
  const listPinned = () => Array.from(store.state.rows('pin'), ({ service }) => service).sort();
  for (const [label, work] of [
    ['a service without data', () => store.create(mountingSpec('plain', ''))],
    ['a service that is free', () => store.create(freeSpec('cache'))],
    ['another replica of a name that has pins', () => store.setPin('newer', 2, 1)],
  ] as const) {
    t.equal(refusalOf(work), undefined, label);
    t.strictSame(listPinned(), ['live', 'newer', 'older'], label);
  }
  store.create(mountingSpec('db'));
  store.addTask('db', 1, 1);
  t.strictSame(listPinned(), ['db', 'live', 'newer'], 'a new service');
  store.update(mountingSpec('cache'));
  t.strictSame(listPinned(), ['db', 'live'], 'an update');
  store.addTask('cache', 1, 1);
  store.create(mountingSpec('last'));
  store.addTask('last', 1, 1);
  t.strictSame(listPinned(), ['cache', 'db', 'last', 'live'], 'existing services keep theirs');
});
