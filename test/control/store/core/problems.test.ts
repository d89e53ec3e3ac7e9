import t from 'tap';
import {
  constraintsInTheWay,
  serviceProblem,
  withNodeProblem,
} from '../../../../src/control/store/core/problems.ts';
import type { ServiceSpec, TaskState } from '../../../../src/model/service-model.ts';
import type { NodeId, ServiceId } from '../../../../src/model/swarm-model.ts';
import { classifyError } from '../../../../src/model/task-causes.ts';
import { writeNoNode, writeObstacle } from '../../../../src/model/task-reasons.ts';
import { nodeOf, type TaskOptions, taskOf } from '../../orchestrate/objects.ts';
import { portOf, SeededStore } from './seeded-store.ts';

const SINCE_MS = 50_000;
const TWO = { mode: { kind: 'replicated', replicas: 2 } } as const;

const inState = (state: TaskState, error?: string, createdAtMs = 0): TaskOptions => ({
  nodeId: 'a' as NodeId,
  createdAtMs,
  status: {
    state,
    atMs: SINCE_MS,
    message: '',
    ...(error && { error, causes: classifyError(error) }),
  },
});

const errorOf = ({ state }: SeededStore, options: TaskOptions, elapsedMs = 0) =>
  withNodeProblem(state, taskOf('t', options), SINCE_MS + elapsedMs).status.error;

t.test('a task is flagged once its node has not accepted it for 10 s', async (t) => {
  const store = new SeededStore();
  t.equal(errorOf(store, inState('assigned'), 10_000), undefined, 'the node does not exist');
  store.node('a');
  t.equal(errorOf(store, inState('assigned'), 9_999), undefined);
  t.match(errorOf(store, inState('assigned'), 10_000), /^node a has not accepted the task/);
});

t.test(
  'a wanted task on a node that is down says so, and a pinned one waits for its data',
  async (t) => {
    const store = new SeededStore();
    const { id: nodeId } = store.node('a', {}, { state: 'down' });
    const running = inState('running');
    t.equal(errorOf(store, running), "node a is down: this is the task's last known state");
    t.equal(errorOf(store, { ...running, desiredState: 'shutdown' }), undefined);
    store.service('web', { labels: { 'shoal.volumes': 'pinned' } });
    const pins = [{ slot: 1, nodeId, hostname: 'a', data: ['db'], version: 1 }];
    store.put('pin', 'web', { service: 'web', pins });
    t.equal(errorOf(store, running), 'waits for its data on node a, which is down');
    store.node('a');
    t.equal(errorOf(store, running), undefined);
  },
);

t.test(
  "a service's problem is its oldest stuck task, or else the last one that ended",
  async (t) => {
    const failed = (n: number) => inState('failed', `failure ${n}`, n);
    const stuck = (n: number) => inState('pending', `obstacle ${n}`, n);
    const rows: [string, Partial<ServiceSpec>, TaskOptions[], string | undefined][] = [
      ['stuck tasks', TWO, [inState('running'), stuck(2), stuck(1), stuck(3)], 'obstacle 1'],
      ['failed tasks', {}, [failed(2), failed(3), failed(1)], 'the last task failed: failure 3'],
      [
        'all replicas run again',
        TWO,
        [failed(1), inState('running'), inState('running')],
        undefined,
      ],
      [
        'one replica is missing',
        TWO,
        [failed(1), inState('running')],
        'the last task failed: failure 1',
      ],
      ['a clean exit', {}, [inState('complete')], 'the last task exited with 0'],
      ['no task yet', {}, [], undefined],
      [
        'a global service',
        { mode: { kind: 'global' } },
        [],
        'no active node satisfies its constraints',
      ],
      ['a job', { mode: { kind: 'global-job' } }, [failed(1)], undefined],
    ];
    for (const [title, spec, tasks, problem] of rows) {
      const store = new SeededStore();
      store.node('a');
      const service = store.service('web', spec);
      for (const [n, options] of tasks.entries()) store.task(`t${n}`, options);
      t.equal(serviceProblem(store.state, service, SINCE_MS), problem, title);
    }
  },
);

t.test('only nodes that are ready and active count against a constraint', async (t) => {
  const constraints = ['node.hostname!=b'];
  const spec = { container: { image: 'host' }, placement: { constraints } };
  for (const [options, blocking] of [
    [{}, constraints],
    [{ state: 'down' }, []],
    [{ availability: 'drain' }, []],
  ] as const) {
    const store = new SeededStore();
    store.node('a');
    store.put('node', 'b', nodeOf('b', options));
    t.strictSame(constraintsInTheWay(store.state, spec), blocking, JSON.stringify(options));
  }
});

t.test('a constraint is not blamed while a node that satisfies it is occupied', async (t) => {
  const task = { container: { image: 'host' }, placement: { constraints: ['node.hostname==a'] } };
  for (const [code, advice] of [
    ['hostPort', ''],
    ['maxReplicas', ''],
    ['unavailable', ': check node.hostname==a'],
  ] as const) {
    const store = new SeededStore();
    store.put('node', 'a', nodeOf('a', code === 'unavailable' ? { availability: 'drain' } : {}));
    store.node('b');
    const service = store.service('web', { task });
    const error = writeNoNode(`${writeObstacle(code)(1)}; ${writeObstacle('constraints')(1)}`);
    store.task('t', inState('pending', error));
    t.equal(serviceProblem(store.state, service, SINCE_MS), error + advice, code);
  }
});

t.test('the holder of a host port is named, if it is in the way', async (t) => {
  const ports = [portOf(80, 9000, 'host')];
  const spec = { container: { image: 'host' }, placement: { constraints: ['node.hostname==a'] } };
  const error = writeNoNode(writeObstacle('hostPort')(1));
  const rows: [string, TaskOptions, string][] = [
    ['it runs there', {}, ': check service proxy (holds 9000/tcp on a)'],
    ['it runs on an excluded node', { nodeId: 'b' as NodeId }, ''],
    ['it has ended', inState('failed'), ''],
    ['it has another port', { ports: [portOf(80, 9001, 'host')] }, ''],
  ];
  for (const [title, options, advice] of rows) {
    const store = new SeededStore();
    store.node('a');
    store.node('b');
    const service = store.service('web', { task: spec });
    store.task('t', { ...inState('pending', error), spec, ports });
    const proxy = store.service('proxy');
    store.put('service', 'proxy', { ...proxy, endpoint: { ...proxy.endpoint, ports } });
    store.task('p', { ...inState('running'), serviceId: 'proxy' as ServiceId, ports, ...options });
    t.equal(serviceProblem(store.state, service, SINCE_MS), error + advice, title);
  }
});
