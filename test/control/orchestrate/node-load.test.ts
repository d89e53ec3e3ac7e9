// What tasks take from their nodes, and which of them a node can no longer keep.

import t from 'tap';
import { noncompliantTasks } from '../../../src/control/orchestrate/core/enforcer.ts';
import { hostPortsOf } from '../../../src/control/orchestrate/core/node-load.ts';
import type { Resources } from '../../../src/model/service-model.ts';
import type { GenericResource, NodeId } from '../../../src/model/swarm-model.ts';
import {
  ago,
  amountOf,
  avoiding,
  buildLoads,
  buildService,
  buildState,
  buildTask,
  GLOBAL,
  NEEDS_DEVICE,
  NOW_MS,
  PAUSED,
  PLUGGED,
  PUBLISHED,
  RESOURCES,
  type Sketch,
  type TaskSketch,
  task,
  UNPLUGGED,
} from './sketches.ts';

const A = 'a' as NodeId;
const WINDOW_MS = 300_000;
const loadsOf = (sketch: Sketch = {}) => buildLoads(buildState(sketch).view);
const reserving = (reservations: NonNullable<Resources['reservations']>) => ({
  taskSpec: { resources: { reservations } },
});
const named = (value: string, name = 'gpu') => ({ kind: 'named', name, value }) as const;
const counted = (value: number, name = 'slot') => ({ kind: 'discrete', name, value }) as const;

t.test('a task holds its resources from assignment until it has ended', async (t) => {
  const tasks = ['p@a pending', 'q@a assigned', 'r@a running>shutdown', 's@a failed'];
  const load = loadsOf({ ...reserving({ nanoCpus: 1, memoryBytes: 10 }), tasks }).get(A)!;
  t.strictSame([load.nanoCpus, load.memoryBytes, load.activeTasks], [2, 20, 1]);
});

t.test('only fixed ports in host mode occupy a port of the node', async (t) => {
  const port = { protocol: 'udp', targetPort: 1, publishMode: 'host' } as const;
  const ports = [...PUBLISHED.ports, port, { ...port, publishedPort: 53 }];
  t.strictSame(hostPortsOf({ ports }), ['udp:53']);
});

t.test("a node's share is that of its scarcer resource", async (t) => {
  const share = (nanoCpus: number, memoryBytes: number) =>
    loadsOf({
      ...reserving({ nanoCpus: 2, memoryBytes: 2 }),
      nodes: { a: { nanoCpus, memoryBytes } },
      tasks: ['t@a running'],
    }).get(A)?.share;
  t.strictSame([share(4, 8), share(8, 4), share(0, 8), share(8, 0)], [0.5, 0.5, 0.25, 0.25]);
  t.equal(loadsOf({ nodes: {}, tasks: ['t@a running'] }).get(A)?.share, 0, 'a removed node');
});

t.test('generic resources are chosen by name, up to what is free', async (t) => {
  const load = loadsOf({
    nodes: { a: { genericResources: [named('g1'), named('g2'), named('f1', 'fpga'), counted(5)] } },
    tasks: [
      task('t@a running', { assignedResources: [named('g1'), named('f1', 'fpga'), counted(2)] }),
    ],
  }).get(A)!;
  t.strictSame(load.choose([counted(1, 'gpu'), counted(3)]), [named('g2'), counted(3)]);
  const refused = [
    counted(2, 'gpu'),
    counted(1, 'fpga'),
    counted(1, 'tpu'),
    counted(4),
    counted(0),
  ];
  for (const wanted of [...refused, named('1')])
    t.equal(load.choose([wanted]), undefined, JSON.stringify(wanted));
  t.equal(
    loadsOf()
      .get(A)
      ?.choose([counted(1)]),
    undefined,
    'a node without any',
  );
});

t.test("a replica's failure or rejection counts once, from when it ended", async (t) => {
  const count = (before: string, after: TaskSketch, laterMs = 0, service = buildService()) => {
    const loads = loadsOf();
    const ended = buildTask(after, service);
    loads.change(buildTask(before, service), ended, NOW_MS);
    return loads.get(A)?.recentFailures(ended, NOW_MS + laterMs);
  };
  const endedAgo = (ms: number) => task('t@a failed', { endedAtMs: ago(ms) });
  t.equal(count('t@a running', 't@a failed'), 1);
  t.equal(count('t@a preparing', 't@a rejected'), 1);
  t.equal(count('t@a running', 't@a complete'), 0);
  t.equal(count('t@a failed', 't@a failed>shutdown'), 0);
  t.equal(count('t@a running', 't@a failed', 0, buildService(GLOBAL)), 0, 'a global task');
  t.equal(count('t@a running', endedAgo(WINDOW_MS)), 1);
  t.equal(count('t@a running', endedAgo(WINDOW_MS + 1)), 0);
  t.equal(count('t@a running', endedAgo(-60_000), WINDOW_MS + 1), 0, 'a time in the future');
});

t.test('a node remembers up to 64 recent failures of each service', async (t) => {
  const load = loadsOf().get(A)!;
  const [web, db] = [buildTask('t failed'), buildTask('u failed', buildService({ name: 'db' }))];
  load.noteFailure(web, ago(WINDOW_MS + 1));
  load.noteFailure(web, ago(1_000));
  load.noteFailure(web, ago(1_000));
  for (let i = 0; i < 70; i++) load.noteFailure(db, NOW_MS);
  t.strictSame([load.recentFailures(web, NOW_MS), load.recentFailures(db, NOW_MS)], [2, 64]);
});

t.test('a removed node is no candidate, and is forgotten once its tasks are gone', async (t) => {
  const loads = loadsOf({ nodes: { a: {}, b: {}, c: {}, d: {} }, tasks: ['t@b running'] });
  const ids = [...'abcd'] as NodeId[];
  for (const id of ids.slice(1)) loads.setNode(id, undefined);
  t.equal([...loads.all()].map(({ node }) => node.id).join(''), 'a');
  loads.prune((id) => id === 'c');
  t.equal(ids.filter((id) => loads.get(id)).join(''), 'abc');
});

function listRejected(sketch: Sketch): string {
  const { view } = buildState(sketch);
  return noncompliantTasks(view, view.node(A)!).join();
}

t.test("tasks on an active node must meet their service's present constraints", async (t) => {
  const tasks = ['p@a pending', 'q@a assigned', 'r@a running>shutdown', 's@a failed'];
  t.equal(listRejected({ ...avoiding('a'), tasks }), 'q');
  t.equal(listRejected({ ...avoiding('a'), tasks, isPurged: true }), 'q', 'or else their own');
  t.equal(listRejected({ ...avoiding('a'), tasks, nodes: { a: PAUSED } }), '');
  const spec = buildService(avoiding('a')).spec.task;
  t.equal(listRejected({ tasks: [task('t@a running', { spec })] }), '', 'a dropped constraint');
});

t.test('a paused node loses only the tasks of a site that it has left', async (t) => {
  const sketch = { labels: { 'shoal.site': 'site=berlin' }, tasks: ['q@a running', 's@a failed'] };
  const at = (site: string) => ({ ...sketch, nodes: { a: { ...PAUSED, labels: { site } } } });
  t.equal(listRejected(at('Berlin')), '');
  t.equal(listRejected(at('paris')), 'q');
});

t.test('a task is rejected when its device is unplugged', async (t) => {
  const sketch = { ...NEEDS_DEVICE, tasks: ['t@a running'] };
  t.equal(listRejected({ ...sketch, nodes: { a: PLUGGED } }), '');
  t.equal(listRejected({ ...sketch, nodes: { a: UNPLUGGED } }), 't');
});

t.test('a node that has shrunk keeps its oldest tasks', async (t) => {
  const at = (name: string, createdAtMs: number, version: number) =>
    task(`${name}@a running`, { createdAtMs, version });
  const tasks = [at('third', 2, 1), at('second', 1, 3), at('first', 1, 2)];
  for (const resource of RESOURCES) {
    const leaving = (amount: number) =>
      listRejected({
        ...reserving(amountOf(resource, 2)),
        nodes: { a: amountOf(resource, amount) },
        tasks,
      });
    t.strictSame([6, 5, 3].map(leaving), ['', 'third', 'second,third'], resource);
  }
});

t.test('a task is rejected when its generic resources are gone', async (t) => {
  const holding = (name: string, ...assignedResources: GenericResource[]) =>
    task(`${name}@a running`, { assignedResources });
  const tasks = [holding('x', named('g1'), counted(2)), holding('y', named('g2'), counted(2))];
  const offering = (...genericResources: GenericResource[]) =>
    listRejected({ nodes: { a: { genericResources } }, tasks });
  t.equal(offering(named('g1'), named('g2'), counted(4)), '');
  t.equal(offering(named('g1'), named('g2'), counted(3)), 'y');
  t.equal(offering(named('g2'), named('g3'), counted(2)), 'x');
  const taskSpec = { container: { image: 'web', labels: { 'shoal.gpus': '1' } } };
  const unit = holding('t', named('acme.com/gpu=0', 'cdi'));
  t.equal(listRejected({ taskSpec, tasks: [unit] }), '', 'a CDI unit is no generic resource');
});
