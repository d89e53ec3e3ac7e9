import t from 'tap';
import { listNewSharers } from '../../../../src/control/store/core/volume-sharing.ts';
import { SHARERS_PER_SERVICE_MAX } from '../../../../src/model/pins.ts';
import { NAMESPACE_LABEL } from '../../../../src/model/service-model.ts';
import { Bench, node, nodeId } from '../../support.ts';
import { serviceId, serviceSpec, taskId } from './commands.ts';
import { mountingSpec, TestStore } from './test-store.ts';

function begin() {
  const bench = new Bench();
  bench.do({ kind: 'node_create', node: node(nodeId(1), 'worker') });
  return {
    bench,
    /** Creates service number `n` with an assigned task of the same number. */
    create(n: number, name: string, source = 'data', stack = 'shop') {
      const spec = serviceSpec(name, {
        labels: { 'shoal.volumes': 'pinned', [NAMESPACE_LABEL]: stack },
        task: { container: { image: 'host', mounts: [{ type: 'volume', source, target: '/d' }] } },
      });
      bench.do({ kind: 'service_create', id: serviceId(n), spec });
      const task = { id: taskId(n), serviceId: serviceId(n), slot: 1, nodeId: nodeId(1) };
      const status = { state: 'assigned', atMs: 1, message: '' } as const;
      const specVersion = bench.state.version;
      bench.do({
        kind: 'task_create',
        task: { ...task, specVersion, desiredState: 'running', status },
      });
    },
    start(n: number) {
      const data = { versions: [{ name: 'data', id: 'x', generation: 0, starts: 1 }] };
      const status = { state: 'running', atMs: 2, message: '', data } as const;
      bench.do({ kind: 'task_status', reports: [{ taskId: taskId(n), status }] });
    },
    share: (n: number, ...services: string[]) =>
      bench.do({ kind: 'service_share', id: serviceId(n), services }),
    claimsOf: (n: number) => bench.state.row('task', taskId(n))?.claims,
  };
}

t.test('sharing is symmetric, not transitive, and ends with a removal', async (t) => {
  const { bench, create, share, claimsOf } = begin();
  const list = () => [1, 2, 3].map((n) => claimsOf(n)?.sharedWith?.join());
  for (const [at, name] of ['db', 'worker', 'pg'].entries()) create(at + 1, name);
  share(2, 'db');
  share(3, 'worker');
  t.strictSame(list(), ['worker', 'db,pg', 'worker']);
  bench.do({ kind: 'service_remove', id: serviceId(2) });
  t.strictSame(list(), [undefined, undefined, undefined]);
});

t.test('only services of one stack with common data share', async (t) => {
  const { bench, create, share } = begin();
  create(1, 'db');
  create(2, 'cache', 'other');
  create(3, 'stranger', 'data', 'blog');
  const before = bench.state.row('service', serviceId(1));
  share(1, 'db', 'cache', 'stranger', 'absent');
  t.equal(bench.state.row('service', serviceId(1)), before);
});

t.test("a start ends another pin's permission to start without the data", async (t) => {
  const { create, start, claimsOf } = begin();
  create(1, 'db');
  create(2, 'worker');
  start(1);
  t.strictSame(claimsOf(2)?.volumes, [
    {
      name: 'data',
      runtime: 'host',
      generation: 0,
      version: { id: 'x', generation: 0, starts: 1 },
    },
  ]);
});

t.test('a task gets the new volume that its spec names', async (t) => {
  const { bench, create, start, claimsOf } = begin();
  create(1, 'db');
  start(1);
  bench.do({ kind: 'service_remove', id: serviceId(1) });
  create(2, 'db', 'next');
  t.strictSame(
    claimsOf(2)?.volumes.map((one) => [one.name, one.replaces]),
    [['next', undefined]],
  );
});

/** Returns a store with a service of one stack for each name and its mounts. */
function createStack(mounts: Record<string, string>) {
  const store = new TestStore();
  for (const [name, text] of Object.entries(mounts))
    store.create(mountingSpec(name, text, { [NAMESPACE_LABEL]: 'shop' }));
  const listNew = (id: string, ...names: string[]) =>
    listNewSharers(store.state, id, names).map(({ spec }) => spec.name);
  return { store, listNew };
}

t.test(
  'one common volume is enough, but not for a removed service or outside a stack',
  async (t) => {
    const { store, listNew } = createStack({ db: 'data:/d', worker: 'own:/o data:/d' });
    const { id } = store.service('db');
    t.strictSame(listNew(id, 'worker'), ['worker']);
    store.remove('db');
    t.strictSame(listNew(id, 'worker'), [], 'removed');
    t.strictSame(listNew(serviceId(1), 'worker'), [], 'purged');
    store.create(mountingSpec('one'));
    t.strictSame(listNew(store.create(mountingSpec('two')).id, 'one'), [], 'outside a stack');
  },
);

t.test('the limit on sharers applies to both services', async (t) => {
  const { store, listNew } = createStack({ db: 'data:/d', a: 'data:/d', b: 'data:/d' });
  const db = store.service('db');
  for (const [room, ofDb, ofOther] of [
    [2, ['a', 'b'], ['db']],
    [1, ['a'], ['db']],
    [0, [], []],
  ] as const) {
    const sharedWith = Array.from({ length: SHARERS_PER_SERVICE_MAX - room }, (_, n) => `s${n}`);
    store.put('service', db.id, { ...db, sharedWith });
    const found = [listNew(db.id, 'a', 'b'), listNew(store.service('a').id, 'db')];
    t.strictSame(found, [ofDb, ofOther], `room for ${room}`);
  }
});

t.test('a removal leaves the other sharers, and the last one leaves no list', async (t) => {
  const { store } = createStack({ db: 'data:/d', a: 'data:/d', b: 'data:/d' });
  const before = store.service('db');
  store.run({ kind: 'service_share', id: before.id, services: ['a', 'b'] });
  store.remove('a');
  t.strictSame(store.service('db'), { ...before, sharedWith: ['b'] });
  store.remove('b');
  t.strictSame(store.service('db'), before);
});
