// The edges of the scheduler's filters and rankings. `scheduler.test.ts` has the common cases.

import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { GroupScheduler } from '../../../src/control/orchestrate/core/scheduler.ts';
import { PROTOCOL_VERSION } from '../../../src/model/protocol-version.ts';
import {
  type Mount,
  NODE_TASKS_MAX,
  type Platform,
  PUBLISHED_PORTS_MAX,
  type TaskSpec,
} from '../../../src/model/service-model.ts';
import type { NetworkId, NodeId } from '../../../src/model/swarm-model.ts';
import { pluginsWith } from './objects.ts';
import {
  avoiding,
  buildLoads,
  buildService,
  buildState,
  buildTask,
  DOWN,
  NOW_MS,
  type NodeSketch,
  type ServiceSketch,
  type Sketch,
} from './sketches.ts';

const A = 'a' as NodeId;

function buildScheduler(sketch: Sketch) {
  const { view } = buildState(sketch);
  const loads = buildLoads(view);
  const template = buildTask('new assigned', buildService(sketch));
  const scheduler = new GroupScheduler(template, { loads, view, prng: new Prng(1), nowMs: NOW_MS });
  return { scheduler, loads, template };
}

/** Returns a letter for the node of each new task, or `-`. */
function place(count: number, sketch: Sketch): string {
  const { scheduler, loads, template } = buildScheduler(sketch);
  return Array.from({ length: count }, () => {
    const assignment = scheduler.next();
    if (assignment !== undefined) loads.move(undefined, { ...template, ...assignment });
    return assignment?.nodeId ?? '-';
  }).join('');
}

const fits = (taskSpec: Partial<TaskSpec>, a: NodeSketch = {}, more: Sketch = {}) =>
  place(1, { taskSpec, nodes: { a }, ...more }) === 'a';
const runningOn = (nodes: string, name = 't') =>
  [...nodes].map((id, i) => `${name}.${i + 1}@${id} running`);
const busy = (nodes: string) => ({ others: [{ name: 'db', tasks: runningOn(nodes, 'db') }] });
const strategy = (name: string) => ({ labels: { 'shoal.strategy': name } });

t.test('a node needs one of the platforms, whose empty fields match anything', async (t) => {
  const supports = (...platforms: Platform[]) => fits({ placement: { platforms } });
  t.ok(supports({ os: 'linux' }));
  t.ok(supports({ architecture: 'amd64' }));
  t.ok(supports({ os: 'windows' }, { os: 'linux', architecture: 'x86_64' }));
  t.notOk(supports({ os: 'windows', architecture: 'amd64' }));
});

const withPlugins = (type: string, ...names: string[]) => ({
  plugins: [...pluginsWith('engine'), ...names.map((name) => ({ type, name }))],
});

t.test('a node needs the plugin of each volume that is not local', async (t) => {
  const volume = (name: string): Mount => ({
    type: 'volume',
    target: '/',
    volume: { driver: { name } },
  });
  const mounting = (...mounts: Mount[]) => ({ container: { image: 'web', mounts } });
  const nfs = withPlugins('Volume', 'other', 'nfs:latest');
  t.ok(fits(mounting(volume('nfs')), nfs));
  t.notOk(fits(mounting(volume('nfs'), volume('ceph')), nfs));
  t.notOk(fits(mounting(volume('nfs')), withPlugins('Log', 'nfs')));
  t.ok(
    fits(
      mounting(volume('local'), { ...volume('x'), volume: {} }, { ...volume('x'), type: 'bind' }),
    ),
  );
});

t.test('log and network drivers are checked only if the node lists some', async (t) => {
  const logging = (name: string) => ({ logDriver: { name } });
  const journald = withPlugins('Log', 'journald');
  t.ok(fits(logging('fluentd')));
  t.notOk(fits(logging('fluentd'), journald));
  for (const spec of [logging('journald'), logging('none'), {}]) t.ok(fits(spec, journald));
  const networks = [{ target: 'n' as NetworkId }];
  const attaches = (driver?: string) =>
    fits({ networks }, {}, { view: { networkDriver: () => driver } });
  t.strictSame(['overlay', '', undefined, 'weave'].map(attaches), [true, true, true, false]);
});

t.test('a node of the previous release gets tasks, and an outdated one does not', async (t) => {
  t.ok(fits({}, { featureLevel: PROTOCOL_VERSION - 1 }));
  t.notOk(fits({}, { featureLevel: PROTOCOL_VERSION - 2 }));
});

t.test('a node takes a limited number of tasks', async (t) => {
  const { scheduler, loads, template } = buildScheduler({ nodes: { a: {} } });
  const add = () => loads.move(undefined, { ...template, nodeId: A });
  for (let i = 1; i < NODE_TASKS_MAX; i++) add();
  t.ok(scheduler.onNode(A));
  add();
  t.equal(scheduler.explain(A), 'limit of 2000 tasks reached on 1 node');
});

t.test('a task without reservations fits on an overcommitted node', async (t) => {
  const taskSpec = { resources: { reservations: { memoryBytes: 9e9 } } };
  const others = [{ name: 'db', taskSpec, tasks: ['db@a running'] }];
  t.ok(fits({ resources: { limits: { memoryBytes: 1e9 } } }, {}, { others }));
});

t.test('host-mode ports must all be free, and count with the ingress ports', async (t) => {
  const port = (publishedPort: number, publishMode: 'host' | 'ingress' = 'host') =>
    ({ protocol: 'tcp', targetPort: 80, publishedPort, publishMode }) as const;
  const beside = (db: ServiceSketch, ports = [port(1), port(2)]) =>
    fits({}, {}, { ports, others: [{ name: 'db', ...db }] });
  const ingress = (count: number) => ({
    ports: Array.from({ length: count }, () => port(9, 'ingress')),
  });
  t.notOk(beside({ ports: [port(2)], tasks: ['db@a running'] }));
  t.ok(beside(ingress(PUBLISHED_PORTS_MAX - 2)));
  t.notOk(beside(ingress(PUBLISHED_PORTS_MAX - 1)));
  t.ok(beside({ ...ingress(PUBLISHED_PORTS_MAX), service: { pendingDelete: true } }));
  t.ok(beside(ingress(PUBLISHED_PORTS_MAX + 1), []), 'a task without ports needs no room');
});

t.test('CDI units are reserved by kind and under a stable name, all or none', async (t) => {
  const units = [
    ['acme.com/fpga=0'],
    ['acme.com/gpu=10', 'acme.com/gpu=1a'],
    ['acme.com/gpu=0:10', 'acme.com/gpu=MIG'],
    ['acme.com/gpu=2'],
  ];
  const reserve = (gpus: string, offered = units) => {
    const taskSpec = { container: { image: 'web', labels: { 'shoal.gpus': gpus } } };
    const devices = { present: ['*/gpu'], missing: [], units: offered };
    const { scheduler } = buildScheduler({ taskSpec, nodes: { a: { devices } } });
    return scheduler.next()?.assignedResources.map(({ value }) => `${value}`.split('=')[1]);
  };
  t.strictSame(reserve('all'), ['1a', 'MIG', '2']);
  t.equal(reserve('4'), undefined);
  t.equal(reserve('all', []), undefined);
});

t.test('an explanation covers all nodes, or the one that was asked about', async (t) => {
  const { scheduler, template } = buildScheduler({
    ...avoiding('a'),
    nodes: { a: {}, b: DOWN, c: DOWN, d: {} },
    tasks: ['t@removed running'],
  });
  const own = 'scheduling constraints not satisfied on 1 node';
  for (let i = 0; i < 2; i++) {
    t.equal(scheduler.explain(A), own);
    t.equal(scheduler.explain(), `2 nodes not available for new tasks; ${own}`);
  }
  for (const id of ['removed', 'unknown'] as NodeId[])
    t.strictSame([scheduler.onNode(id), scheduler.explain(id)], [undefined, ''], id);
  t.notOk(scheduler.insteadOf(template), 'a task without a node frees none');
});

t.test('an invalid stored constraint or preference is ignored', async (t) => {
  const placement = { constraints: ['no constraint'], spreadOver: ['node.id'] };
  t.equal(place(3, { taskSpec: { placement } }), 'aba');
});

t.test('spread fills the emptiest node until it ties, and then takes turns', async (t) => {
  t.equal(place(3, { tasks: runningOn('b') }), 'aba');
  const sketch = {
    nodes: { a: {}, b: {}, c: {} },
    tasks: runningOn('b'.repeat(13) + 'c'.repeat(10)),
    taskSpec: { placement: { maxReplicas: 12 } },
  };
  t.equal(place(16, sketch), `${'a'.repeat(10)}caca--`);
});

t.test('binpack prefers the larger share, then more tasks, and avoids failures', async (t) => {
  const binpack = strategy('binpack');
  const taskSpec = { resources: { reservations: { nanoCpus: 1e9 } } };
  const reserved = { ...binpack, taskSpec, tasks: runningOn('b') };
  t.equal(place(4, { ...reserved, ...busy('aa') }), 'bbba');
  t.equal(place(1, { ...binpack, ...busy('abb') }), 'b');
  const failures = Array.from({ length: 5 }, (_, i) => `f${i}@b failed`);
  t.equal(place(1, { ...reserved, tasks: [...reserved.tasks, ...failures] }), 'a');
});

t.test('random ignores the load, but not the filters', async (t) => {
  const random = strategy('random');
  t.match(place(20, { ...random, tasks: runningOn('a'.repeat(30)) }), /a/);
  const nodes = { a: {}, b: DOWN, c: {}, d: {}, e: {} };
  const placed = place(9, { ...random, nodes, taskSpec: { placement: { maxReplicas: 2 } } });
  t.equal([...placed].sort().join(''), '-aaccddee');
});

t.test(
  'a preference picks the branch with the fewest tasks of the service, then of all',
  async (t) => {
    const zoned = {
      nodes: { a: { labels: { zone: 'x' } }, b: { labels: { zone: 'y' } } },
      taskSpec: { placement: { spreadOver: ['node.labels.zone'] } },
    };
    t.equal(place(3, { ...zoned, tasks: runningOn('aa'), ...busy('bbb') }), 'bba');
    t.equal(place(4, { ...zoned, ...busy('aab') }), 'baba');
  },
);
