import t from 'tap';
import type { CommandBody } from '../../../../src/control/store/core/command.ts';
import type {
  NewTask,
  TaskObject,
  TaskState,
  TaskStatus,
} from '../../../../src/model/service-model.ts';
import type { NodeId } from '../../../../src/model/swarm-model.ts';
import { Bench, node, nodeId } from '../../support.ts';
import { serviceId, serviceSpec, taskId } from './commands.ts';

const status = (state: TaskState, more: Partial<TaskStatus> = {}): TaskStatus => ({
  state,
  atMs: 1,
  message: state,
  ...more,
});

/** A swarm with two nodes and the service `web`. */
function begun(): { readonly bench: Bench; readonly specVersion: number } {
  const bench = new Bench();
  for (const n of [1, 2]) bench.do({ kind: 'node_create', node: node(nodeId(n)) });
  const labels = { a: 'b' };
  bench.do({ kind: 'service_create', id: serviceId(1), spec: serviceSpec('web', { labels }) });
  return { bench, specVersion: bench.state.version };
}
const create = (n: number, specVersion: number, more: Partial<NewTask> = {}): CommandBody => ({
  kind: 'task_create',
  task: {
    id: taskId(n),
    serviceId: serviceId(1),
    slot: n,
    specVersion,
    desiredState: 'running',
    status: status('pending'),
    ...more,
  },
});
const assign = (n: number, on: number): CommandBody => ({
  kind: 'task_assign',
  id: taskId(n),
  nodeId: nodeId(on),
  status: status('assigned'),
});
const report = (n: number, what: TaskStatus, by?: NodeId): CommandBody => ({
  kind: 'task_status',
  reports: [{ taskId: taskId(n), status: what }],
  ...(by !== undefined && { nodeId: by }),
});
const row = (bench: Bench, n: number): TaskObject => {
  const task = bench.state.row('task', taskId(n));
  if (task === undefined) throw new Error('no such task');
  return task;
};

t.test(
  'creates a task from its service, assigns it once, and indexes it by service and node',
  async (t) => {
    const { bench, specVersion } = begun();
    bench.do(create(1, specVersion));
    const service = bench.state.row('service', serviceId(1));
    t.match(row(bench, 1), { serviceName: 'web', serviceLabels: { a: 'b' }, specVersion });
    t.equal(row(bench, 1).spec, service?.spec.task, 'shared by all tasks of a version');
    t.strictSame([...bench.state.tasksOfService(serviceId(1))], [taskId(1)]);
    t.strictSame([...bench.state.tasksOnNode(nodeId(1))], []);
    bench.do(assign(1, 1));
    bench.do(assign(1, 2));
    t.match(row(bench, 1), { nodeId: nodeId(1), status: { state: 'assigned' } });
    t.strictSame([...bench.state.tasksOnNode(nodeId(1))], [taskId(1)]);
    bench.do({ kind: 'task_remove', id: taskId(1) });
    t.equal(bench.state.size('task'), 0);
    t.equal(bench.state.tasksOnNode(nodeId(1)).size, 0);
  },
);

t.test('ignores commands for removed or outdated objects', async (t) => {
  const { bench, specVersion } = begun();
  const unchanged = (what: string, body: CommandBody) => {
    const { version } = bench.state;
    bench.do(body);
    t.equal(bench.state.version, version, what);
  };
  unchanged('another spec by now', create(1, specVersion - 1));
  unchanged('no such service', create(1, specVersion, { serviceId: serviceId(2) }));
  unchanged('no such node', create(1, specVersion, { nodeId: nodeId(9) }));
  unchanged('no such task', assign(1, 1));
  unchanged('no such task', report(1, status('running')));
  unchanged('no such task', { kind: 'task_desired', id: taskId(1), desiredState: 'shutdown' });
  unchanged('no such task', { kind: 'task_remove', id: taskId(1) });
  bench.do(create(1, specVersion));
  unchanged('there is one', create(1, specVersion));
  unchanged('no such node', assign(1, 9));
  bench.do(create(2, specVersion, { nodeId: nodeId(2), slot: 0 }));
  unchanged('meant for another node', assign(2, 1));
  bench.do(report(1, status('shutdown')));
  unchanged('it is over', assign(1, 1));
  bench.do(create(4, specVersion));
  unchanged('it is nowhere', report(4, status('preparing')));
  bench.do({ kind: 'service_remove', id: serviceId(1) });
  unchanged('a service that is being removed', create(3, specVersion));
  bench.do({ kind: 'service_purge', id: serviceId(1) });
  t.ok(bench.state.row('service', serviceId(1)), 'not purged while it has tasks');
});

t.test('desired and observed state only advance', async (t) => {
  const { bench, specVersion } = begun();
  bench.do(create(1, specVersion, { nodeId: nodeId(1), desiredState: 'ready' }));
  const wish = (desiredState: TaskState) => {
    bench.do({ kind: 'task_desired', id: taskId(1), desiredState });
    return row(bench, 1).desiredState;
  };
  t.equal(wish('running'), 'running');
  t.equal(wish('ready'), 'running');
  const seen = (what: TaskStatus, by?: NodeId) => {
    bench.do(report(1, what, by));
    return row(bench, 1).status;
  };
  t.equal(seen(status('running'), nodeId(1)).state, 'pending', 'not assigned yet');
  bench.do(assign(1, 1));
  t.equal(seen(status('running'), nodeId(2)).state, 'assigned', 'assigned to another node');
  t.equal(seen(status('running'), nodeId(1)).state, 'running');
  t.equal(seen(status('starting'), nodeId(1)).state, 'running');
  t.equal(seen(status('running', { health: 'healthy' }), nodeId(1)).health, 'healthy');
  t.equal(seen(status('failed', { error: 'x' }), nodeId(1)).state, 'failed');
  t.equal(seen(status('orphaned')).state, 'failed', 'already ended');
  t.equal(wish('shutdown'), 'shutdown');
  const { version } = bench.state;
  seen(status('failed', { error: 'x' }), nodeId(1));
  t.equal(bench.state.version, version, 'a repeated status makes no change');
});

t.test('applies many reports as one change; the last report of a task wins', async (t) => {
  const { bench, specVersion } = begun();
  for (const n of [1, 2]) {
    bench.do(create(n, specVersion));
    bench.do(assign(n, n));
  }
  const { version } = bench.state;
  bench.do({
    kind: 'task_status',
    nodeId: nodeId(1),
    reports: [
      { taskId: taskId(1), status: status('preparing') },
      { taskId: taskId(2), status: status('failed') },
      { taskId: taskId(1), status: status('running') },
      { taskId: taskId(7), status: status('running') },
    ],
  });
  t.equal(bench.state.version, version + 1);
  t.equal(row(bench, 1).status.state, 'running');
  t.equal(row(bench, 2).status.state, 'assigned', 'task of another node');
});

t.test('takes start and end times from the first command that reports them', async (t) => {
  const { bench, specVersion } = begun();
  bench.do(create(1, specVersion, { startsAtMs: 7 }));
  bench.do(assign(1, 1));
  t.equal(row(bench, 1).startsAtMs, 7);
  t.equal(row(bench, 1).runningAtMs, undefined);
  bench.do(report(1, status('running'), nodeId(1)));
  const { updatedAtMs } = row(bench, 1);
  t.equal(row(bench, 1).runningAtMs, updatedAtMs);
  bench.do(report(1, status('running', { health: 'healthy' }), nodeId(1)));
  t.equal(row(bench, 1).runningAtMs, updatedAtMs, 'unchanged by later reports');
  t.equal(row(bench, 1).endedAtMs, undefined);
  bench.do(report(1, status('failed'), nodeId(1)));
  t.equal(row(bench, 1).endedAtMs, row(bench, 1).updatedAtMs);
});

t.test('a move creates a successor, and is refused unless the task runs alone', async (t) => {
  const { bench, specVersion } = begun();
  const move = (n: number, from: number, to: number, version = specVersion): CommandBody => ({
    kind: 'task_move',
    id: taskId(n),
    from: taskId(from),
    nodeId: nodeId(to),
    specVersion: version,
  });
  const refusal = (command: CommandBody) => bench.refusal(command)?.message;
  for (const n of [1, 2])
    for (const command of [create(n, specVersion), assign(n, 1)]) bench.do(command);
  t.equal(refusal(move(3, 1, 2)), 'task web.1 cannot move: it does not run');
  for (const n of [1, 2]) bench.do(report(n, status('running')));
  t.match(refusal(move(3, 1, 1)), /it runs on that node already/);
  t.match(refusal(move(3, 1, 2, -1)), /its service has changed/);
  t.match(refusal(move(3, 9, 2)), /^task \w+ not found/);
  t.match(refusal(move(3, 1, 9)), /^node \w+ not found/);
  bench.do(move(3, 1, 2));
  t.match(bench.state.row('task', taskId(3)), { slot: 1, nodeId: nodeId(2), movedFrom: taskId(1) });
  for (const from of [1, 2]) t.match(refusal(move(4, from, 2)), /web\.1 is being replaced/);
  bench.do({ kind: 'task_desired', id: taskId(1), desiredState: 'shutdown' });
  bench.do(move(4, 2, 2));
});
