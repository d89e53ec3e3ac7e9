/** The command with which a user pins, moves or releases a replica, or chooses its data. */
import t from 'tap';
import type { ServiceSpec } from '../../../../src/model/service-model.ts';
import { nodeId } from '../../support.ts';
import { mountingSpec, pinnedSpec, refusalOf, TestStore } from './test-store.ts';

const IS_RUNNING = /^db\.1 is running: stop it first/;
const COPY = { name: 'data', runtime: 'host', generation: 0 } as const;

function begin(spec: ServiceSpec = pinnedSpec('db')) {
  const store = new TestStore();
  store.create(spec);
  return store;
}
const afterCopy = (store: TestStore) => ({ copiedVersion: store.pin('db')!.version });

t.test('a pin needs a slot from 1, a node, and after a copy the pin that was read', async (t) => {
  const store = begin();
  for (const slot of [0, -1, 1.5])
    t.throws(() => store.setPin('db', slot, 1), /^replicas are numbered from 1$/, `slot ${slot}`);
  t.throws(() => store.setPin('db', 1, 9), { code: 'SWARM_NOT_FOUND' });
  t.throws(() => store.setPin('db', 1, 1, { copiedVersion: 1 }), /was started or released while/);
  store.setPin('db', 1, 1);
  const { version } = store.state;
  const pin = { slot: 1, nodeId: nodeId(1), hostname: 'node1', data: ['data'], version };
  t.strictSame(store.pin('db'), pin);
});

t.test('a repeated pin or release has no effect', async (t) => {
  const store = begin();
  store.runTask('db', 1, 1, 'running');
  store.addTask('db', 2);
  for (const { id, changes } of [store.setPin('db', 1, 1), store.setPin('db', 2)])
    t.strictSame({ id, changes }, { id: 'db', changes: [] });
});

t.test('only a replicated service with local data can be pinned', async (t) => {
  const isGlobal = 'service db is global, so its tasks stay on their nodes without pins';
  const hasNoData = 'service db has no local data, or has the label shoal.volumes=free';
  for (const [label, spec, expected] of [
    ['with a volume', mountingSpec('db'), undefined],
    ['global', { ...mountingSpec('db'), mode: { kind: 'global' } }, isGlobal],
    ['a global job', { ...mountingSpec('db'), mode: { kind: 'global-job' } }, isGlobal],
    ['without mounts', mountingSpec('db', ''), hasNoData],
    ['free', mountingSpec('db', 'data:/d', { 'shoal.volumes': 'free' }), hasNoData],
  ] as const)
    t.equal(
      refusalOf(() => begin(spec).setPin('db', 1, 1)),
      expected,
      label,
    );
});

t.test('releasing a dormant pin does not pin the other replicas', async (t) => {
  const store = begin();
  store.runTask('db', 1, 1, 'failed');
  store.update(mountingSpec('db', ''));
  store.runTask('db', 2, 2, 'running');
  store.setPin('db', 1);
  t.equal(store.state.size('pin'), 0);
});

t.test('moving one replica does not pin another that was released', async (t) => {
  const store = begin();
  for (const slot of [1, 2]) store.runTask('db', slot, 1, 'running', 'shutdown');
  store.setPin('db', 2);
  store.setPin('db', 1, 2);
  t.strictSame([store.pin('db')?.nodeId, store.pin('db', 2)], [nodeId(2), undefined]);
});

t.test("a service's first pin also pins its other replicas where they run", async (t) => {
  const existing = [{ name: 'data', runtime: 'host', target: '/d', generation: 0 }];
  const store = begin(mountingSpec('db', 'data:/d:ro'));
  store.runTask('db', 1, 1, 'running', 'shutdown');
  store.runTask('db', 2, 3, 'running');
  store.setPin('db', 1, 2);
  t.strictSame(
    store.state.row('pin', 'db')?.pins.map((pin) => [pin.nodeId, pin.data, pin.claims]),
    [
      [nodeId(2), ['data'], undefined],
      [nodeId(3), ['data'], existing],
    ],
  );
});

t.test('a running replica can be pinned only to the node where it runs', async (t) => {
  const store = begin(mountingSpec('db', 'data:/d:ro'));
  store.runTask('db', 1, 2, 'failed');
  const id = store.runTask('db', 1, 1, 'running');
  t.throws(() => store.setPin('db', 1, 2), IS_RUNNING);
  store.setPin('db', 1, 1);
  t.strictSame([store.pin('db')?.nodeId, store.task(id).desiredState], [nodeId(1), 'running']);
});

t.test('the task of a removed service holds its pin until it has ended', async (t) => {
  const store = begin();
  const id = store.runTask('db', 1, 1, 'running');
  store.remove('db');
  t.throws(() => store.setPin('db', 1), IS_RUNNING);
  store.report(id, 'shutdown');
  t.equal(store.setPin('db', 1).id, 'db');
  t.equal(store.pin('db'), undefined);
});

t.test('other replicas and services on the node do not prevent a move', async (t) => {
  const store = begin();
  store.create(pinnedSpec('cache', 'other:/d'));
  store.runTask('db', 1, 1, 'failed');
  store.runTask('db', 2, 1, 'running');
  store.runTask('cache', 1, 1, 'running');
  store.setPin('db', 1, 2, afterCopy(store));
  t.strictSame([store.pin('db')?.nodeId, store.changed('task')], [nodeId(2), []]);
});

t.test('a task that waits for its data prevents a copy, but not a new pin', async (t) => {
  const store = begin();
  const id = store.addTask('db', 1, 1);
  store.report(id, 'preparing', { data: { wait: { reason: 'missing', volume: 'data' } } });
  t.throws(() => store.setPin('db', 1, 2, afterCopy(store)), IS_RUNNING);
  store.setPin('db', 1, 2);
  t.equal(store.task(id).desiredState, 'shutdown');
});

t.test('a pin names the source of a copy until it goes elsewhere without one', async (t) => {
  const store = begin();
  store.setPin('db', 1, 1);
  store.setPin('db', 1, 2, afterCopy(store));
  t.equal(store.pin('db')?.movedFrom, nodeId(1));
  store.setPin('db', 1, 2, { volumes: [COPY], ...afterCopy(store) });
  t.equal(store.pin('db')?.movedFrom, nodeId(1), 'a choice on the same node');
  store.setPin('db', 1, 3);
  t.equal(store.pin('db')?.movedFrom, undefined);
});

t.test("a choice accepts the spec's mount path, and a move does not", async (t) => {
  const chosen = { ...COPY, generation: 1 };
  const former = [{ nodeId: nodeId(1) }];
  for (const [label, isMove, expected] of [
    ['a choice', false, { ...chosen, target: '/d', former }],
    ['a move', true, { ...chosen, former }],
  ] as const) {
    const store = begin();
    store.setPin('db', 1, 1);
    store.setPin('db', 1, 2, { volumes: [COPY], ...(isMove && afterCopy(store)) });
    t.strictSame(store.pin('db')?.claims, [expected], label);
  }
});

t.test('a choice reaches the task that waits on the node', async (t) => {
  const store = begin();
  store.runTask('db', 1, 1, 'running', 'failed');
  const id = store.addTask('db', 1, 1);
  t.strictSame(store.task(id).claims, { volumes: [COPY] });
  store.setPin('db', 1, 1, { volumes: [{ ...COPY, isOpen: true }] });
  t.strictSame(store.task(id).claims, { volumes: [{ ...COPY, generation: 1, isOpen: true }] });
});

t.test('an import pins a replica before its service exists, with its sharers', async (t) => {
  const store = new TestStore();
  const sharedWith = ['worker'];
  store.setPin('db', 1, 2, { volumes: [COPY], sharedWith });
  store.setPin('db', 1, 2, { volumes: [COPY] });
  store.create(mountingSpec('db'));
  const id = store.addTask('db', 1, 2);
  t.strictSame(store.task(id).claims, { volumes: [{ ...COPY, generation: 2 }], sharedWith });
});
