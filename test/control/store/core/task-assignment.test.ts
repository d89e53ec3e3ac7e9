/** What a task's row gets when it is created, assigned, attached or moved. */
import t from 'tap';
import { isNewStatus } from '../../../../src/control/store/core/decide-task.ts';
import { ATTACHMENTS_PER_NODE_MAX } from '../../../../src/control/store/core/limits.ts';
import type { ServiceSpec } from '../../../../src/model/service-model.ts';
import type { NetworkId, NetworkSpec, TaskId } from '../../../../src/model/swarm-model.ts';
import { attachmentId, networkId, networkSpec, nodeId } from '../../support.ts';
import { serviceSpec, taskId } from './commands.ts';
import { pinnedSpec, refusalOf, TestStore, taskStatus } from './test-store.ts';

const GPU = [{ kind: 'named', name: 'gpu', value: 'a' }] as const;
const PENDING = 'pending task scheduling';

function begin(spec: ServiceSpec = serviceSpec('web'), network: Partial<NetworkSpec> = {}) {
  const store = new TestStore();
  store.run({ kind: 'network_create', id: networkId(1), spec: networkSpec('net', network) });
  store.create(spec);
  return store;
}
const onNetworks = (...targets: string[]) => {
  const networks = targets.map((target) => ({ target: target as NetworkId }));
  return serviceSpec('web', { task: { container: { image: 'host' }, networks } });
};
const assign = (store: TestStore, id: TaskId, more = {}) =>
  store.run({
    kind: 'task_assign',
    id,
    nodeId: nodeId(1),
    status: taskStatus('assigned'),
    ...more,
  });
const move = (store: TestStore, from: TaskId, specVersion = store.task(from).specVersion) =>
  refusalOf(() =>
    store.run({ kind: 'task_move', id: taskId(1), from, nodeId: nodeId(2), specVersion }),
  );

t.test('a new task has the optional fields that it is given, and no others', async (t) => {
  const store = begin();
  const { id: serviceId, spec, specVersion } = store.service('web');
  const predecessor = { tcp: [80], udp: [] };
  const optional = { nodeId: nodeId(1), assignedResources: GPU, startsAtMs: 7, predecessor };
  for (const more of [{}, optional]) {
    const id = store.addTask('web', 3, undefined, more);
    t.strictSame(store.task(id), {
      id,
      version: store.state.version,
      createdAtMs: store.nowMs,
      updatedAtMs: store.nowMs,
      serviceId,
      serviceName: 'web',
      serviceLabels: {},
      slot: 3,
      spec: spec.task,
      specVersion,
      desiredState: 'running',
      status: taskStatus('pending'),
      networks: [],
      ports: [],
      ...more,
    });
  }
});

t.test("a job's task has the iteration, and the due time if there is a schedule", async (t) => {
  const mode = { kind: 'global-job' } as const;
  const store = begin();
  store.create(serviceSpec('once', { mode }));
  const { id } = store.create(
    serviceSpec('cron', { mode, labels: { 'shoal.schedule': '@daily' } }),
  );
  store.run({ kind: 'job_run', id });
  const tasks = ['web', 'once', 'cron'].map((name) => store.task(store.addTask(name, 0)));
  t.strictSame(
    tasks.map(({ jobIteration, dueMs }) => [jobIteration, dueMs]),
    [
      [undefined, undefined],
      [0, undefined],
      [1, store.nowMs],
    ],
  );
});

t.test('an assignment stores reserved resources only if there are any', async (t) => {
  const store = begin();
  for (const [more, added] of [
    [{}, {}],
    [{ assignedResources: [] }, {}],
    [{ assignedResources: GPU }, { assignedResources: GPU }],
  ] as const) {
    const before = store.task(store.addTask('web', 1));
    const { version } = assign(store, before.id, more);
    const assigned = { version, nodeId: nodeId(1), status: taskStatus('assigned') };
    t.strictSame(store.task(before.id), { ...before, ...assigned, ...added });
  }
});

t.test(
  'a task created for another node than its pin is pending, with nothing reserved',
  async (t) => {
    const store = begin(pinnedSpec('db'));
    store.setPin('db', 1, 1);
    const task = store.task(store.addTask('db', 1, 2, { assignedResources: GPU }));
    t.strictSame(
      [task.nodeId, task.assignedResources, task.status],
      [undefined, undefined, taskStatus('pending', { message: PENDING })],
    );
  },
);

t.test('a task gets addresses only on overlay networks, and not if it has ended', async (t) => {
  const store = begin(onNetworks('bridge', networkId(1)));
  const listAttached = (id: TaskId) =>
    store.task(id).networks.map((one) => [one.networkId, one.aliases]);
  t.strictSame(listAttached(store.addTask('web', 1, 1)), [[networkId(1), []]]);
  const ended = store.addTask('web', 2, 1, { status: taskStatus('rejected') });
  t.strictSame([store.last.id, listAttached(ended)], [ended, []]);
});

t.test("a task joins the networks in the service's deprecated list", async (t) => {
  const store = begin(serviceSpec('web', { networks: [{ target: networkId(1) }] }));
  store.create(serviceSpec('plain'));
  const counts = ['web', 'plain'].map(
    (name) => store.task(store.addTask(name, 1, 1)).networks.length,
  );
  t.strictSame(counts, [1, 0]);
});

t.test('a task created without a free address is stored as pending', async (t) => {
  // The gateway and the virtual IP take both addresses.
  const store = begin(onNetworks(networkId(1)), { ipam: [{ subnet: '10.9.0.0/30' }] });
  const { status } = store.task(store.addTask('web', 1, 1));
  t.match(status, {
    state: /^pending$/,
    message: /^waiting for addresses$/,
    error: /\baddress(es)?\b/,
  });
  const again = store.addTask('web', 2, 1, { status: { ...status, state: 'assigned' } });
  t.strictSame(store.task(again).status, status, 'also if it brings that reason along');
});

t.test('a failed assertion is thrown, and is no reason for a task to wait', async (t) => {
  const store = begin(onNetworks(networkId(1)));
  store.corruptNetwork(networkId(1));
  t.throws(() => store.addTask('web', 1, 1), /is malformed/);
});

t.test('only a task with a port in ingress mode waits for the ingress network', async (t) => {
  for (const [publishMode, error] of [
    ['host', undefined],
    ['ingress', 'there is no ingress network'],
  ] as const) {
    const port = { protocol: 'tcp', targetPort: 80, publishedPort: 80, publishMode } as const;
    const store = begin();
    store.run({ kind: 'ingress_create', id: networkId('i') });
    store.update(serviceSpec('web', { endpoint: { mode: 'vip', ports: [port] } }));
    const id = store.addTask('web', 1);
    store.update(serviceSpec('web'));
    store.run({ kind: 'network_remove', ref: networkId('i') });
    assign(store, id);
    t.equal(store.task(id).status.error, error, publishMode);
  }
});

t.test('a task waits if its node has no room for another attachment', async (t) => {
  const store = begin(onNetworks(networkId(1)));
  store.addTask('web', 1, 1);
  const [row] = store.state.rows('attachment');
  for (let n = 2; n < ATTACHMENTS_PER_NODE_MAX; n++) {
    const id = attachmentId(n);
    store.put('attachment', id, { ...row!, id, key: id, addresses: [] });
  }
  const errors = [1, 1, 2].map((on) => store.task(store.addTask('web', 2, on)).status.error);
  t.strictSame(errors, [undefined, `node ${nodeId(1)} has 4096 attachments`, undefined]);
});

t.test('a move creates a pending task, whatever tasks the slot had before', async (t) => {
  const store = begin();
  store.desire(store.runTask('web', 1, 1, 'failed'), 'shutdown');
  t.equal(move(store, store.runTask('web', 1, 1, 'running')), undefined);
  t.strictSame(store.task(taskId(1)).status, {
    state: 'pending',
    atMs: store.nowMs,
    message: PENDING,
  });
});

t.test('a move is refused unless the task is the only one of a free, live replica', async (t) => {
  type Step = (store: TestStore, id: TaskId) => unknown;
  const web = serviceSpec('web');
  const cases: readonly (readonly [string, ServiceSpec, Step])[] = [
    ['its service is not replicated', { ...web, mode: { kind: 'global' } }, () => {}],
    ['it is pinned to the node with its data', pinnedSpec('web'), () => {}],
    ['its service has changed', web, (store) => store.remove('web')],
    ['it does not run', web, (store, id) => store.desire(id, 'shutdown')],
    ['web.1 is being replaced', web, (store) => store.addTask('web', 1)],
  ];
  for (const [why, spec, step] of cases) {
    const store = begin(spec);
    const id = store.runTask('web', 1, 1, 'running');
    step(store, id);
    t.equal(move(store, id), `task web.1 cannot move: ${why}`);
  }
});

t.test('a move ends when the original task is removed', async (t) => {
  const store = begin();
  const [first, second] = [1, 2].map((slot) => store.runTask('web', slot, 1, 'running'));
  move(store, first!);
  t.match(move(store, second!), /web\.1 is being replaced$/);
  store.run({ kind: 'task_remove', id: first! });
  t.equal(move(store, second!), undefined);
});

t.test('a repeated desired state changes nothing', async (t) => {
  const store = begin();
  t.strictSame(store.desire(store.addTask('web', 1), 'running').changes, []);
});

t.test('only the leader reports on an unassigned task, and cannot assign it so', async (t) => {
  const store = begin();
  const task = store.task(store.addTask('web', 1, 1, { status: taskStatus('new') }));
  for (const [state, by, expected] of [
    ['pending', undefined, true],
    ['assigned', undefined, false],
    ['shutdown', undefined, true],
    ['pending', nodeId(1), false],
    ['failed', nodeId(1), false],
  ] as const)
    t.equal(
      isNewStatus(task, taskStatus(state), by),
      expected,
      `${state} by ${by ?? 'the leader'}`,
    );
});

t.test('an ended task takes new details, and keeps its start and end times', async (t) => {
  const store = begin();
  const id = store.runTask('web', 1, 1, 'starting', 'failed');
  const endedAtMs = store.nowMs++;
  store.report(id, 'failed', { error: 'exit 1' });
  const task = store.task(id);
  t.strictSame(
    [task.status.error, task.runningAtMs, task.endedAtMs],
    ['exit 1', undefined, endedAtMs],
  );
});

t.test('the result of a batch of reports names its last task', async (t) => {
  const store = begin();
  const reports = [1, 2, 3].map((n) => ({ taskId: taskId(n), status: taskStatus('running') }));
  t.equal(store.run({ kind: 'task_status', reports }).id, taskId(3));
  t.equal(store.run({ kind: 'task_status', reports: [] }).id, '');
});
