import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { PinHolds } from '../../../src/control/orchestrate/core/pin-holds.ts';
import {
  findCommonPins,
  type ReplicaPin,
} from '../../../src/control/orchestrate/core/pin-places.ts';
import { PinScheduler } from '../../../src/control/orchestrate/core/pins.ts';
import { GroupScheduler } from '../../../src/control/orchestrate/core/scheduler.ts';
import type { Mount } from '../../../src/model/service-model.ts';
import {
  ago,
  amountOf,
  avoiding,
  buildDraft,
  buildLoads,
  DOWN,
  DRAINED,
  JOB,
  NOW_MS,
  type NodeSketch,
  PAUSED,
  PINNED,
  pin,
  RESOURCES,
  type Resource,
  type ServiceSketch,
  type Sketch,
  taskIn,
} from './sketches.ts';

const DAY_MS = 24 * 3_600_000;
const toMount = (source: string): Mount => ({
  type: source.startsWith('/') ? 'bind' : 'volume',
  source,
  target: `/mnt/${source}`,
});
const mounting = (...sources: string[]) => ({
  taskSpec: { container: { image: 'web', mounts: sources.map(toMount) } },
});
const DATA = { ...PINNED, ...mounting('data') };
const holder = (name: string, node: string, ...data: string[]): ServiceSketch => ({
  name,
  pins: [pin(1, node, ...data)],
});

function buildScope(sketch: Sketch) {
  const draft = buildDraft({ tasks: ['t pending'], ...sketch });
  const { view } = draft.scope;
  const holds = new PinHolds(view, NOW_MS);
  return { draft, loads: buildLoads(view), view, holds, prng: new Prng(1), nowMs: NOW_MS };
}

/** Returns the node or the error of each pending task; `wait` if it has neither, and `free` if pins do not apply. */
function place(sketch: Sketch, assumed: ReplicaPin[] = []): string {
  const scope = buildScope(sketch);
  const scheduler = new PinScheduler(scope.draft, scope, assumed);
  const pending = [...scope.draft.tasks.values()].filter(
    ({ status }) => status.state === 'pending',
  );
  return pending
    .map((one) => {
      const placed = scheduler.place(one, new GroupScheduler(one, scope));
      return placed ? (placed.assignment?.nodeId ?? placed.error ?? 'wait') : 'free';
    })
    .join(', ');
}

t.test('a pinned replica goes to its node, or says why it cannot', async (t) => {
  const pinned = { ...DATA, pins: [pin(1, 'b', 'data')] };
  t.equal(place(pinned), 'b');
  const rows: [NodeSketch | undefined, string][] = [
    [undefined, 'was removed'],
    [{ ...DOWN, hasLeft: true }, 'has left the swarm'],
    [DOWN, 'is down'],
    [{ state: 'disconnected' }, 'is not ready'],
    [DRAINED, 'is drained'],
    [PAUSED, 'is paused'],
    [{ plugins: [] }, 'is not suitable (no container engine on 1 node)'],
  ];
  for (const [b, why] of rows)
    t.equal(
      place({ ...pinned, nodes: { a: {}, ...(b && { b }) } }),
      `waits for its data on node b, which ${why}`,
    );
});

t.test('a pinned replica waits while an earlier writer may still be running', async (t) => {
  const pinned = { ...DATA, pins: [pin(1, 'a', 'data')] };
  const after = (text: string) => place({ ...pinned, tasks: [text, 't pending'] });
  t.equal(after('old@a running>shutdown'), 'wait');
  t.equal(after('old@a shutdown>shutdown'), 'a');
  t.equal(after('other.2@a running'), 'a');
  const beside = (db: ServiceSketch) =>
    place({
      ...pinned,
      others: [{ name: 'db', tasks: ['db@a running'], ...mounting('data', 'logs'), ...db }],
    });
  const removed = { service: { pendingDelete: true } };
  t.equal(beside(removed), 'wait', 'a removed service');
  t.equal(beside({ ...removed, ...mounting('logs') }), 'a', 'one with other volumes');
  t.equal(beside({}), 'a', 'a service that shares the volume');
});

t.test('replicas share a node only if they have different data', async (t) => {
  const two = { nodes: { a: {} }, tasks: ['t.1 pending', 't.2 pending'] };
  const second = { nodes: { a: {} }, tasks: ['t.2 pending'], pins: [pin(1, 'a', 'data')] };
  const taken = 'no suitable node (another replica has the same volumes on 1 node)';
  t.equal(place({ ...DATA, ...two }), `a, ${taken}`);
  t.equal(place({ ...DATA, ...second }), taken);
  t.equal(place({ ...DATA, ...second, others: [holder('db', 'a', 'data')] }), taken);
  for (const sketch of [mounting('data{{.Task.Slot}}'), mounting(), { ...DATA, ...JOB }]) {
    t.equal(place({ ...PINNED, ...sketch, ...two }), 'a, a');
    t.equal(place({ ...PINNED, ...sketch, ...second }), 'a');
  }
});

t.test('a first assignment is visible as a pin for the rest of the pass', async (t) => {
  const assumed: ReplicaPin[] = [];
  t.equal(place({ ...DATA, tasks: ['t@b pending'] }, assumed), 'b');
  t.strictSame(assumed, [{ nodeId: 'b', hostname: 'b', service: 'web', slot: 1, data: ['data'] }]);
  t.equal(place({ ...DATA, name: 'backup' }, assumed), 'b');
  t.match(place({ ...DATA, tasks: ['t@gone pending'] }), /which was removed$/);
});

t.test('a new replica goes where other services have pinned its volumes', async (t) => {
  const others = [holder('db', 'b', 'data', '/srv'), holder('log', 'a', 'logs')];
  t.equal(place({ ...DATA, others }), 'b');
  t.equal(place({ ...PINNED, ...mounting('/srv'), others }), 'a', 'a path is not a volume');
  t.equal(
    place({ ...PINNED, ...mounting('data', 'logs'), others }),
    'waits for its data, which is spread over the nodes a, b',
  );
  const constrained = { taskSpec: { ...DATA.taskSpec, ...avoiding('b').taskSpec } };
  t.equal(place({ ...DATA, ...constrained, others }), 'a', 'constraints win');
  t.match(place({ ...DATA, ...constrained, others, nodes: { a: {} } }), /b, which was removed$/);
});

t.test("a job's slots follow each other to a common volume, and replicas do not", async (t) => {
  const second = {
    ...PINNED,
    ...mounting('common', 'data{{.Task.Slot}}'),
    pins: [pin(1, 'b', 'common', 'data1')],
    tasks: ['t.2 pending'],
  };
  t.equal(place(second), 'a');
  t.equal(place({ ...second, ...JOB }), 'b');
});

t.test('only the very first replica joins a job that has filled its volume', async (t) => {
  const job = (name: string, node: string, ...sources: string[]) => ({
    name,
    ...JOB,
    ...mounting(...sources),
    tasks: [`${name}@${node} complete`],
  });
  const seeded = { ...DATA, others: [job('seed', 'b', 'data', 'logs'), job('other', 'a', 'logs')] };
  t.equal(place(seeded), 'b');
  t.equal(place({ ...seeded, tasks: ['t.2 pending'] }), 'a');
  t.equal(place({ ...seeded, pins: [pin(2, 'c', 'data')] }), 'a');
});

const FOLLOWER = { ...JOB, ...mounting('data') };

t.test('a job follows the pins of existing services, or else of removed ones', async (t) => {
  const follow = (...others: ServiceSketch[]) => place({ ...FOLLOWER, others });
  const removed = (node: string) => ({ ...holder('former', node, 'data'), isPurged: true });
  t.equal(follow(), 'free');
  t.equal(follow(removed('a'), holder('db', 'b', 'data')), 'b');
  t.equal(
    follow(
      { ...removed('a'), isPurged: false, service: { pendingDelete: true } },
      holder('db', 'b', 'data'),
    ),
    'b',
  );
  t.equal(follow(removed('a')), 'a');
  t.equal(follow(removed('gone')), 'free');
  const replicas = { name: 'db', pins: [pin(1, 'gone', 'data'), pin(2, 'b', 'data')] };
  t.equal(follow(replicas), 'b', 'any replica that is available');
  const overlapping = { ...FOLLOWER, others: [replicas], tasks: ['old@b running', 't pending'] };
  t.equal(place(overlapping), 'b', 'its runs may overlap');
});

t.test('a job waits for a removed node unless it names its own nodes', async (t) => {
  const sketch = { ...FOLLOWER, others: [holder('db', 'gone', 'data')] };
  t.equal(place(sketch), 'waits for its data on node gone, which was removed');
  const taskSpec = { ...FOLLOWER.taskSpec, placement: { constraints: ['node.hostname==a'] } };
  t.equal(place({ ...sketch, taskSpec }), 'free');
});

t.test('a job waits for a pinned service that is about to get its first node', async (t) => {
  const beside = (db: ServiceSketch, more: ServiceSketch[] = [], assumed: ReplicaPin[] = []) =>
    place({ ...FOLLOWER, others: [{ name: 'db', ...DATA, ...db }, ...more] }, assumed);
  const waits = 'waits for its data until service db has a node';
  t.equal(beside({}), waits);
  t.equal(beside({}, [holder('log', 'b', 'logs')]), waits);
  t.equal(beside({}, [holder('older', 'b', 'data')]), 'b', 'the volume exists');
  const placed = { ...pin(2, 'b', 'data2'), service: 'db' };
  t.equal(beside({}, [], [placed]), 'free', 'placed in this pass');
  for (const db of [{ replicas: 0 }, JOB, { labels: {} }, mounting('logs'), { pins: [placed] }])
    t.equal(beside(db), 'free', JSON.stringify(db));
});

t.test('pins of the same slot come first, then the lowest', async (t) => {
  const held = (slot: number, node = 'a') => ({ ...pin(slot, node), service: 'db' });
  const order = (slots: number[]) => findCommonPins([slots.map((slot) => held(slot)), []], 3);
  for (const slots of [
    [4, 2, 3, 1],
    [3, 4, 1, 2],
    [1, 2, 4, 3],
  ])
    t.strictSame(order(slots), [held(3), held(1), held(2), held(4)]);
  t.strictSame(findCommonPins([[held(1), held(2, 'b')], [held(4, 'b')]], 1), [
    held(2, 'b'),
    held(4, 'b'),
  ]);
});

/** Node `a` has 10 units of a resource. Each replica of `db` reserves 4, and the first is pinned there. */
function buildHolds(
  resource: Resource,
  wanted: number,
  db: ServiceSketch = {},
  sketch: Sketch = {},
) {
  const reserving = (amount: number, ...sources: string[]) => ({
    taskSpec: {
      ...mounting(...sources).taskSpec,
      resources: { reservations: amountOf(resource, amount) },
    },
  });
  const pinned = { ...PINNED, ...reserving(4), ...holder('db', 'a', 'data', 'logs'), ...db };
  const scope = buildScope({
    ...reserving(wanted, 'own'),
    nodes: { a: amountOf(resource, 10) },
    ...sketch,
    others: [pinned, ...(sketch.others ?? []).map((other) => ({ ...pinned, ...other }))],
  });
  return new GroupScheduler(taskIn(scope.draft, 't'), scope);
}

t.test('a pinned replica without a task holds its reservation', async (t) => {
  for (const resource of RESOURCES) {
    const room = (db: ServiceSketch = {}, sketch: Sketch = {}) =>
      [10, 9, 8, 7, 6, 5, 4, 3, 2, 1, 0].find((wanted) =>
        buildHolds(resource, wanted, db, sketch).next(),
      );
    const two = { pins: [pin(1, 'a'), pin(2, 'a')] };
    const using = (amount: number) => {
      const taskSpec = { resources: { reservations: amountOf(resource, amount) } };
      return { others: [{ name: 'other', taskSpec, pins: [], tasks: ['x@a running'] }] };
    };
    t.equal(room(), 6, resource);
    t.equal(room({ tasks: ['db@a running'] }), 6, 'a running replica counts once');
    t.equal(room({ ...two, replicas: 2 }), 2, 'two replicas');
    t.equal(room(two), 6, 'scaled down');
    t.equal(room({ ...two, replicas: 0, service: { updatedAtMs: NOW_MS } }), 10, 'stopped');
    t.equal(room({}, using(6)), 0, 'the replica just fits');
    t.equal(room({}, using(7)), 3, 'the replica does not fit anyway');
    t.equal(room(JOB), 10, 'a job');
    t.equal(room({}, { pins: [pin(1, 'b'), pin(2, 'a')] }), 10, 'a service pinned there too');
    t.equal(room({}, { pins: [pin(1, 'b')] }), 6, 'a service pinned elsewhere');
    t.equal(room({ pins: [pin(1, 'a', 'data', 'own')] }), 10, 'a task that takes its place');
  }
});

t.test('a stopped replica diverts a task for a day, and blocks none', async (t) => {
  const stoppedFor = (ms: number) => ({ replicas: 0, service: { updatedAtMs: ago(ms) } });
  const nodes = { a: { nanoCpus: 10 }, b: { nanoCpus: 10 } };
  const choose = (db: ServiceSketch) => buildHolds('nanoCpus', 7, db, { nodes }).next()?.nodeId;
  t.equal(choose(stoppedFor(DAY_MS - 1)), 'b');
  t.equal(choose(stoppedFor(DAY_MS)), 'a');
  const bind = (db: ServiceSketch) =>
    buildHolds('nanoCpus', 7, db, { nodes }).onNode(pin(1, 'a').nodeId);
  t.ok(bind(stoppedFor(0)), 'a task that is bound to the node');
  t.notOk(bind({}), 'a service with replicas');
  t.match(
    buildHolds('nanoCpus', 7, {}).explain(),
    /resources are held for the pinned service db on 1 node/,
  );
});
