// Which services and tasks a rebalance may move. `rebalance.test.ts` checks where they go.

import t from 'tap';
import { planRebalance } from '../../../src/control/orchestrate/index.ts';
import type { RebalancePlan } from '../../../src/model/rebalance.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import { statusOf } from '../support.ts';
import {
  avoiding,
  buildService,
  buildState,
  JOB,
  NOW_MS,
  type NodeSketch,
  PAUSED,
  PINNED,
  type Sketch,
  task,
} from './sketches.ts';

const CROWDED = ['t.1@a running', 't.2@a running'];

function plan(sketch: Sketch, serviceIds?: string[]): RebalancePlan {
  const { view } = buildState({ tasks: CROWDED, ...sketch });
  const steps = planRebalance(view, { withVolumes: false, serviceIds }, NOW_MS);
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

function summarize(sketch: Sketch, serviceIds?: string[]): string {
  const { moves, skipped, moving } = plan(sketch, serviceIds);
  return [
    ...moves.map(({ taskId, to }) => `${taskId}>${to.id}`),
    ...skipped.map(({ reason }) => reason),
    ...moving.map((name) => `${name} is moving`),
  ].join(', ');
}

t.test('the highest slot of a node moves, and the plan names both nodes', async (t) => {
  const node = (id: string) => ({ id, hostname: id });
  t.strictSame(plan({ tasks: CROWDED.toReversed() }).moves, [
    { taskId: 't.2', service: 'web', slot: 2, from: node('a'), to: node('b') },
  ]);
});

t.test('a service is skipped if moving its tasks is unsafe or meaningless', async (t) => {
  const mounts = [
    { type: 'tmpfs', target: '/tmp' },
    { type: 'volume', target: '/data' },
  ] as const;
  const spec = buildService().spec.task;
  const rows: [Sketch, string][] = [
    [PINNED, 'pinned'],
    [{ labels: { 'shoal.cluster': 'db' } }, 'cluster'],
    [{ taskSpec: { container: { image: 'web', mounts } } }, 'volumes'],
    [{ tasks: [...CROWDED, 't.3@a running outdated'] }, 'updating'],
    [{ tasks: [...CROWDED, 't.3@a shutdown>shutdown outdated'] }, 't.2>b'],
    [{ service: { updateStatus: statusOf('rollback_completed') } }, 't.2>b'],
    [
      { ...avoiding('c'), tasks: CROWDED.map((text) => task(text, { spec, specVersion: 1 })) },
      't.2>b',
    ],
    [{ service: { pendingDelete: true } }, ''],
    [{ tasks: [] }, ''],
    [JOB, ''],
  ];
  for (const [sketch, expected] of rows)
    t.equal(summarize(sketch), expected, JSON.stringify(sketch));
  t.equal(summarize(JOB, ['web']), 'mode', 'a job is reported only if it was named');
});

t.test('only the sole, running task of a slot on a ready node moves', async (t) => {
  const beside = (...tasks: string[]) => summarize({ tasks: ['t.1@a running', ...tasks] });
  t.equal(beside('t.2@a starting'), 't.1>b');
  t.equal(beside('t.2@a running', 'new.2 pending'), 't.1>b');
  t.equal(beside('past.2@a failed>shutdown', 't.2@a running'), 't.2>b');
  t.equal(beside('t.2 pending', 't.3@gone running'), '');
  t.equal(summarize({ nodes: { a: { state: 'disconnected' }, b: {} } }), '');
});

t.test('a move in progress frees the node of its original, unless it has failed', async (t) => {
  const moving = (state: string) => ({
    tasks: [...CROWDED, 't.3@a running', task(`new.3@b ${state}`, { movedFrom: 't.3' as TaskId })],
  });
  t.equal(summarize(moving('starting')), 'web.3 is moving');
  t.equal(summarize(moving('failed>shutdown')), 't.3>b');
});

t.test('tasks that fit on no node stay where they run', async (t) => {
  const tasks = [...CROWDED, 't.3@a running', 't.4@a running'];
  t.equal(summarize({ tasks, taskSpec: { placement: { maxReplicas: 1 } } }), 't.4>b');
  t.equal(summarize({ tasks, taskSpec: { placement: { platforms: [{ os: 'windows' }] } } }), '');
});

const preferring = (node: string, nanoCpus: number) => ({
  taskSpec: {
    placement: { constraints: [`node.hostname==~${node}`] },
    resources: { reservations: { nanoCpus } },
  },
});

t.test('two tasks swap nodes only if there is room for the overlap', async (t) => {
  const swap = (nanoCpus: number) => ({
    ...preferring('b', nanoCpus),
    tasks: ['t@a running'],
    others: [{ name: 'db', ...preferring('a', nanoCpus), tasks: ['db@b running'] }],
  });
  t.equal(summarize(swap(2e9)), 'db>a, t>b');
  t.equal(summarize(swap(3e9)), '');
});

t.test('a move takes room that the next one has to wait for', async (t) => {
  const on = (name: string, from: string, to: string) => ({
    name,
    ...preferring(to, 2e9),
    tasks: [`${name}@${from} running`],
  });
  const others = [on('y', 'a', 'b'), on('z', 'b', 'c')];
  const nodes = { a: {}, b: {}, c: {} };
  t.equal(summarize({ ...on('x', 'a', 'b'), others, nodes }), 'x>b, z>c, y>b');
});

t.test('the fullest node gives up a task if it has two more than another', async (t) => {
  const singles = (placed: string) => ({
    tasks: [],
    nodes: { a: {}, b: {}, c: {} },
    others: [...placed].map((id, i) => ({ name: `s${i}`, tasks: [`s${i}@${id} running`] })),
  });
  t.equal(summarize(singles('ab')), '');
  t.equal(summarize(singles('aab')), 's1>c');
  t.equal(summarize(singles('aaabb')), 's2>c');
});

t.test('with nested preferences, a balanced service stays on its nodes', async (t) => {
  const at = (zone: string, rack: string, more: NodeSketch = {}) => ({
    labels: { zone, rack },
    ...more,
  });
  const nodes = {
    a: at('x', '1'),
    b: at('x', '2'),
    c: at('y', '1', PAUSED),
    d: at('y', '1'),
    e: at('y', '2'),
  };
  const taskSpec = { placement: { spreadOver: ['node.labels.zone', 'node.labels.rack'] } };
  for (const placed of ['e', 'be', 'bde', 'abe', 'abdee', 'abde']) {
    const tasks = [...placed].map((id, i) => `t.${i + 1}@${id} running`);
    t.equal(summarize({ nodes, taskSpec, tasks }), '', placed);
  }
});
