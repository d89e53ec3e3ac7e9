import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { ASSIGNMENTS_NAME } from '../../../src/control/dispatch/index.ts';
import { AssignmentsFile } from '../../../src/control/dispatch/io/assignments-file.ts';
import { ONLY_ROW } from '../../../src/control/store/index.ts';
import type { TaskState, TaskStatus } from '../../../src/model/service-model.ts';
import { until } from '../../support/until.ts';
import { secretId, serviceId, serviceSpec, taskId } from '../store/core/commands.ts';
import { CLUSTER_SPEC, networkId, networkSpec, nodeId, silent } from '../support.ts';
import { Cluster, DISPATCH_WAIT, type Log } from './cluster-support.ts';

const a = nodeId('a');
const SECRET = Buffer.from('do not tell').toString('base64');
const status = (state: TaskState, more: Partial<TaskStatus> = {}): TaskStatus => ({
  state,
  atMs: 1,
  message: state,
  ...more,
});

function deploy(log: Log, tasks: number): void {
  const file = { name: 's', uid: '0', gid: '0', mode: 0o400 };
  const secrets = [{ secretId: secretId(1), secretName: 'sec', file }];
  log.commit({
    kind: 'secret_create',
    id: secretId(1),
    spec: { name: 'sec', labels: {} },
    data: SECRET,
  });
  log.commit({
    kind: 'service_create',
    id: serviceId(1),
    spec: serviceSpec('web', { task: { container: { image: 'nginx', secrets } } }),
    registryAuth: 'credentials',
  });
  for (let n = 1; n <= tasks; n++) run(log, n);
}

function run(log: Log, n: number): void {
  const specVersion = log.state.row('service', serviceId(1))?.specVersion ?? 0;
  const task = { id: taskId(n), serviceId: serviceId(1), slot: n, specVersion } as const;
  log.commit({
    kind: 'task_create',
    task: { ...task, desiredState: 'running', status: status('pending') },
  });
  log.commit({ kind: 'task_assign', id: taskId(n), nodeId: a, status: status('assigned') });
}

t.test('tasks arrive with their secrets, which are not saved in plain text', async (t) => {
  await Cluster.run(1, async (cluster) => {
    const { log } = cluster;
    cluster.join(a);
    const dataDir = join(t.testdirName, 'agent');
    const first = await cluster.agent(a, { dataDir });
    await until('connected', DISPATCH_WAIT, () => first.connected);
    deploy(log, 1);
    await until('the task arrives', DISPATCH_WAIT, () => first.tables?.tasks.size === 1);
    t.match(first.tables?.tasks.get(taskId(1)), { registryAuth: 'credentials' });
    t.equal(first.tables?.secrets.get(secretId(1))?.data, SECRET);
    t.match([...(first.tables?.services.values() ?? [])], [{ name: 'web' }]);
    await first.close();
    const text = await readFile(join(dataDir, ASSIGNMENTS_NAME), 'utf8');
    t.match(text, taskId(1));
    t.notMatch(text, SECRET);
    t.notMatch(text, 'credentials');

    const second = await cluster.agent(a, { dataDir });
    t.ok(second.tables?.tasks.has(taskId(1)), 'from the disk');
    await until(
      'the secret arrives',
      DISPATCH_WAIT,
      () => second.isConfirmed && second.tables?.secrets.size === 1,
    );
    t.equal(
      cluster.managers[0]?.dispatcher.stats().fullSends,
      1,
      'only the secrets were sent again',
    );
    log.commit({ kind: 'task_desired', id: taskId(1), desiredState: 'shutdown' });
    await until(
      'the unused secret is dropped',
      DISPATCH_WAIT,
      () => second.tables?.secrets.size === 0,
    );
    log.commit({ kind: 'service_remove', id: serviceId(1) });
    log.commit({ kind: 'task_remove', id: taskId(1) });
    await until('the task is removed', DISPATCH_WAIT, () => second.tables?.tasks.size === 0);
    t.equal(second.tables?.services.size, 0);
  });
  t.testdir();
});

t.test('nodes save secrets as the labels say, and until no task needs them', async (t) => {
  await Cluster.run(1, async (cluster) => {
    const { log } = cluster;
    const dataDir = t.testdir();
    const labelsOf = (value?: string) => (value ? { 'shoal.secret-storage': value } : {});
    const setCluster = (value?: string, autolock = false) =>
      log.commit({
        kind: 'cluster_update',
        version: log.state.row('cluster', ONLY_ROW)?.version ?? 0,
        spec: { ...CLUSTER_SPEC, labels: labelsOf(value), autolock },
        joinTokens: {},
        unlockKey: 'key',
      });
    const setSecret = (value?: string) =>
      log.commit({
        kind: 'secret_update',
        id: secretId(1),
        version: log.state.row('secret', secretId(1))?.version ?? 0,
        labels: labelsOf(value),
      });
    cluster.join(a);
    for (const [what, change, isSaved] of [
      ['by default', () => deploy(log, 1), true],
      ['off for the secret', () => setSecret('memory'), false],
      ['label removed', () => setSecret(), true],
      ['autolock', () => setCluster(undefined, true), false],
      ['on despite autolock', () => setCluster('disk', true), true],
      ['off for the cluster', () => setCluster('memory'), false],
      ['on for the secret', () => setSecret('disk'), true],
      [
        'unused',
        () => log.commit({ kind: 'task_desired', id: taskId(1), desiredState: 'shutdown' }),
        false,
      ],
    ] as const) {
      const session = await cluster.agent(a, { dataDir });
      await until('connected', DISPATCH_WAIT, () => session.isConfirmed && session.hasQuorum);
      change();
      const { version } = log.state;
      await until(what, DISPATCH_WAIT, () => (session.tables?.version ?? 0) >= version);
      await session.close();
      const { encryptedSecrets } = JSON.parse(
        await readFile(join(dataDir, ASSIGNMENTS_NAME), 'utf8'),
      );
      t.equal(encryptedSecrets.length, Number(isSaved), what);
      const saved = await new AssignmentsFile(dataDir, Buffer.from(a), silent).read();
      t.equal(saved?.tables.secrets.get(secretId(1))?.data, isSaved ? SECRET : undefined);
    }
  });
});

t.test('reports are batched, in order, and repeated to the next manager', async (t) => {
  await Cluster.run(2, async (cluster) => {
    const { log } = cluster;
    cluster.join(a);
    deploy(log, 3);
    const session = await cluster.agent(a);
    await until('the tasks arrive', DISPATCH_WAIT, () => session.tables?.tasks.size === 3);
    const state = (n: number) => log.state.row('task', taskId(n))?.status.state;
    session.reportTasks([{ taskId: taskId(1), status: status('accepted') }]);
    await until('committed', DISPATCH_WAIT, () => state(1) === 'accepted');
    for (const what of ['preparing', 'starting', 'running'] as const)
      for (const n of [1, 2, 3]) session.reportTasks([{ taskId: taskId(n), status: status(what) }]);
    session.reportTasks([{ taskId: taskId(9), status: status('running') }]);
    await until('all are committed', DISPATCH_WAIT, () =>
      [1, 2, 3].every((n) => state(n) === 'running'),
    );
    const first = cluster.managerOf(session);
    t.equal(first.reports.length, 2, 'one message for all reports during the first');
    session.reportTasks([
      { taskId: taskId(2), status: status('failed', { error: 'e'.repeat(9_999) }) },
    ]);
    await until('committed', DISPATCH_WAIT, () => state(2) === 'failed');
    log.commit({ kind: 'task_remove', id: taskId(3) });
    await until('the removal arrives', DISPATCH_WAIT, () => session.tables?.tasks.size === 2);
    const { port } = first.remote;
    await cluster.stop(first, 'kill');
    const isServed = () => session.remote !== undefined && session.remote.port !== port;
    await until('another manager serves the agent', DISPATCH_WAIT, isServed);
    const next = cluster.managerOf(session);
    await until('reports arrive', DISPATCH_WAIT, () => next.reports.length > 0);
    t.strictSame(
      next.reports.flatMap(({ reports }) => reports.map((one) => [one.taskId, one.status.state])),
      [
        [taskId(1), 'running'],
        [taskId(2), 'failed'],
      ],
    );
  });
});

t.test('a report that was not committed is repeated', async (t) => {
  await Cluster.run(1, async (cluster) => {
    const { log } = cluster;
    cluster.join(a);
    deploy(log, 1);
    const session = await cluster.agent(a);
    await until('the task arrives', DISPATCH_WAIT, () => session.tables?.tasks.size === 1);
    log.quorum = false;
    session.reportTasks([{ taskId: taskId(1), status: status('running') }]);
    await until(
      'a report arrives',
      DISPATCH_WAIT,
      () => (cluster.managers[0]?.reports.length ?? 0) > 0,
    );
    await until('its commit fails', DISPATCH_WAIT, () => log.refusals > 0);
    log.quorum = true;
    await until(
      'committed',
      DISPATCH_WAIT,
      () => log.state.row('task', taskId(1))?.status.state === 'running',
    );
    t.pass('committed');
  });
});

t.test('a node receives its own assignments with the shared ones, and no others', async (t) => {
  await Cluster.run(1, async (cluster) => {
    const { log } = cluster;
    const b = nodeId('b');
    for (const id of [a, b]) cluster.join(id);
    const [one, other] = [await cluster.agent(a), await cluster.agent(b)];
    await until('both are connected', DISPATCH_WAIT, () => one.connected && other.connected);
    // Updates arrive in order, so none is under way once both have the last change.
    log.commit({ kind: 'network_create', id: networkId(2), spec: networkSpec('last') });
    const haveNetworks = (size: number) =>
      [one, other].every(({ tables }) => tables?.networks.size === size);
    await until('the first assignments arrive', DISPATCH_WAIT, () => haveNetworks(1));
    log.commit({ kind: 'network_remove', ref: networkId(2) });
    await until('the last change arrives', DISPATCH_WAIT, () => haveNetworks(0));
    let updates = 0;
    other.onChange(() => updates++);
    const seen: string[] = [];
    one.onChange(() => {
      const all = one.tables;
      seen.push(`${all?.networks.size} networks, ${all?.tasks.size} tasks`);
    });
    log.commit({ kind: 'network_create', id: networkId(1), spec: networkSpec('n') });
    deploy(log, 1);
    await until('the task arrives', DISPATCH_WAIT, () => one.tables?.tasks.size === 1);
    t.strictSame(seen, ['1 networks, 1 tasks'], 'both in one update');
    await until('the other node is updated', DISPATCH_WAIT, () => updates === 1);
    run(log, 2);
    log.commit({
      kind: 'task_status',
      reports: [{ taskId: taskId(1), status: status('running') }],
    });
    await until('the second task arrives', DISPATCH_WAIT, () => one.tables?.tasks.size === 2);
    t.equal(updates, 1);
    t.equal(other.tables?.tasks.size, 0);
  });
});
