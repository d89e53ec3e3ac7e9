import t from 'tap';
import {
  findSoleAccuser,
  type NodeCounts,
} from '../../../src/features/https/core/second-opinion.ts';
import type { ProxyNodes } from '../../../src/features/https/manager/update-watch.ts';
import { HttpsManager } from '../../../src/features/https/manager.ts';
import {
  NAMESPACE_LABEL,
  type ServiceSpec,
  type UpdateStatus,
} from '../../../src/model/service-model.ts';
import { readReason } from '../../../src/model/task-reasons.ts';
import { MANAGER_WAIT, World } from '../../control/manager/managers.ts';
import { networkSpec } from '../../control/support.ts';
import { until } from '../../support/until.ts';

const WAIT_MS = 60_000;
const SKEW_MS = 1_800_000;
const intervals = (errors: number) => Array.from({ length: 8 }, () => ({ requests: 100, errors }));

t.test(
  'an update is held while both versions fail, and the next leader rolls it back once the old one works',
  async (t) => {
    await World.run({ managers: 3 }, async (world) => {
      const { identity, session } = await world.worker();
      const asked = new Map<string, Set<string>>();
      let errors = 2;
      const windowsMs = new Map<string, number>();
      let oldestMs = 0;
      const countErrors: ProxyNodes['countErrors'] = async (_node, updates) =>
        updates.map(({ service, update, ageMs, runningMs }) => {
          oldestMs = Math.max(oldestMs, ageMs, runningMs);
          windowsMs.set(service, runningMs);
          asked.set(service, (asked.get(service) ?? new Set<string>()).add(update));
          return { update, before: intervals(2), after: intervals(errors) };
        });
      let oldFailures = 4;
      const replay: ProxyNodes['replay'] = async (_node, request) => {
        replayed.add(`${request.old.address}/24 ${request.new.address}/24`);
        return { old: oldFailures, new: 4 };
      };
      const replayed = new Set<string>();
      for (const { manager } of world.hosts)
        manager
          .feature(HttpsManager)
          .watchUpdates({ countErrors, replay, listFailed: async () => [] });
      const { manager } = world.followers[0] ?? world.first;
      const networks = [{ target: (await manager.createNetwork(networkSpec('net'))).id }];
      const specOf = (name: string, labels: Record<string, string>, more = {}): ServiceSpec => ({
        name,
        labels,
        mode: { kind: 'replicated', replicas: 1 },
        task: {
          container: { image: 'host' },
          networks,
          placement: { constraints: [`node.id==${identity.nodeId}`] },
        },
        ...more,
      });
      const proxy = await manager.createService(
        specOf('proxy', { 'shoal.http.proxy': 'true' }),
        {},
      );
      const task = () => manager.tasksOfService(proxy.id)[0];
      await until('the proxy runs', { ...MANAGER_WAIT, timeoutMs: WAIT_MS }, () => {
        const { id, nodeId, status } = task() ?? {};
        if (id && nodeId)
          session.reportTasks([
            { taskId: id, status: { state: 'running', atMs: Date.now(), message: '' } },
          ]);
        return status?.state === 'running';
      });
      const runTasks = (id: typeof proxy.id, count: number) =>
        until('its tasks are running', { ...MANAGER_WAIT, timeoutMs: WAIT_MS }, () => {
          const tasks = manager.tasksOfService(id);
          const status = { state: 'running', atMs: Date.now(), message: '' } as const;
          for (const one of tasks)
            if (one.nodeId && one.desiredState === 'running' && one.status.state !== 'running')
              session.reportTasks([{ taskId: one.id, status }]);
          return tasks.filter((one) => one.status.state === 'running').length === count && tasks;
        });
      const startUpdate = async (name: string, more = {}, labels = {}) => {
        const spec = specOf(
          name,
          { 'shoal.http.host': `${name}.test`, 'shoal.http.certificate': 'none', ...labels },
          more,
        );
        const { id } = await manager.createService(spec, {});
        await until(
          'it has a task',
          { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
          () => manager.tasksOfService(id).length > 0,
        );
        if (name === 'web') await runTasks(id, 1);
        const next = {
          ...spec,
          task: { ...spec.task, container: { image: 'host', args: ['new'] } },
        };
        const change = { spec: next, rollback: false, auth: {}, authFrom: 'spec' } as const;
        await manager.updateService(id, manager.service(id)?.version ?? 0, change);
        await until(
          'it is updated',
          { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
          () => manager.service(id)?.updateStatus !== undefined,
        );
        return () => manager.service(id);
      };
      const own = await startUpdate('own', { update: { failureAction: 'pause' } });
      await startUpdate('off', {}, { 'shoal.ready-timeout': 'off' });
      const web = await startUpdate('web', { update: { monitorMs: 10 * WAIT_MS } });
      await until('the leader asks', { ...MANAGER_WAIT, timeoutMs: WAIT_MS }, () =>
        asked.has('web'),
      );
      t.equal(web()?.updateStatus?.state, 'updating');

      // The start of the new task of shop is proposed by a clock that is behind.
      world.aheadMs = -SKEW_MS;
      const stack = { [NAMESPACE_LABEL]: 'shop' };
      const shop = await startUpdate('shop', { update: { monitorMs: 10 * WAIT_MS } }, stack);
      const startShop = () => {
        const { id = proxy.id, specVersion } = shop() ?? {};
        const status = { state: 'running', atMs: Date.now(), message: '' } as const;
        for (const one of manager.tasksOfService(id))
          if (one.nodeId && one.specVersion === specVersion && one.status.state !== 'running')
            session.reportTasks([{ taskId: one.id, status }]);
        return (windowsMs.get('shop') ?? 0) > 0;
      };
      await until(
        'the new task of shop is judged',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        startShop,
      );
      world.aheadMs = 0;
      windowsMs.clear();
      await until('the leader asks again', { ...MANAGER_WAIT, timeoutMs: WAIT_MS }, () =>
        windowsMs.has('shop'),
      );
      await startUpdate('db', { update: { failureAction: 'pause' } }, stack);
      const beforeMs = windowsMs.get('shop') ?? 0;
      // The orchestrator defers a failure while the stack changes, and needs the evidence for that.
      await until(
        'its responses still count while its database is away',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        () => (windowsMs.get('shop') ?? 0) > beforeMs,
      );

      t.ok(oldestMs < SKEW_MS / 2, 'ages do not depend on the clock of the proposer');

      const tasks = await runTasks(web()?.id ?? proxy.id, 2);
      errors = 40;
      await until('both versions fail', { ...MANAGER_WAIT, timeoutMs: WAIT_MS }, () =>
        web()?.updateStatus?.message.includes('fails too'),
      );
      t.has(web()?.updateStatus, {
        state: 'updating',
        hold: 'wait',
        message:
          "update held: requests fail with 5xx, and the previous version fails too, so check the services that it depends on; it resumes when the errors end; to continue anyway, run 'shoal service update --continue-anyway web'; to go back, run 'shoal service rollback web'",
      });
      const addresses = tasks
        .toSorted((a, b) => a.specVersion - b.specVersion)
        .map((one) => one.networks[0]?.addresses[0]);
      t.strictSame([...replayed], [addresses.join(' ')]);

      const prefix = `${web()?.id} ${web()?.specVersion} `;
      let rollback: UpdateStatus | undefined;
      manager.group.replica.store.watch(() => {
        if (web()?.previousSpec === undefined) rollback ??= web()?.updateStatus;
      });
      await world.leader.closeManager();
      oldFailures = 0;
      await until(
        'it is rolled back',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        () => web()?.previousSpec === undefined,
      );
      t.equal(web()?.spec.task.container.args, undefined);
      t.equal(rollback?.hold, undefined);
      t.equal(asked.has('off'), false);
      t.strictSame(readReason('serverErrors', rollback?.message), {
        after: '40%',
        before: '2%',
      });
      // The rollback is watched too, under the restored spec version.
      const names = [...(asked.get('web') ?? [])].filter((name) => name.startsWith(prefix));
      t.equal(names.length, 1, 'both leaders name the update alike');
      t.strictSame([own()?.updateStatus?.state, asked.has('own')], ['updating', false]);
    });
  },
);

t.test('a worker without a task rolls an update back only if another proxy agrees', async (t) => {
  await World.run({ managers: 1 }, async (world) => {
    const { manager } = world.first;
    const [runner, accuser] = [await world.worker(), await world.worker()];
    const wait = (what: string, isDone: () => unknown) =>
      until(what, { ...MANAGER_WAIT, timeoutMs: WAIT_MS }, () => {
        const status = { state: 'running', atMs: Date.now(), message: '' } as const;
        for (const { session } of [runner, accuser])
          session.reportTasks(
            (session.assignments()?.tasks ?? []).map(({ id }) => ({ taskId: id, status })),
          );
        return Boolean(isDone());
      });
    const isAccuser = (id: string) => id === accuser.identity.nodeId;
    let path = '/invented';
    manager.feature(HttpsManager).watchUpdates({
      countErrors: async (id, updates) =>
        updates.map(({ update }) => ({
          update,
          before: intervals(0),
          after: intervals(isAccuser(id) ? 100 : 0),
        })),
      replay: async (id, { requests }) => ({
        old: 0,
        new: isAccuser(id) || requests?.[0]?.path === '/broken' ? 4 : 0,
      }),
      listFailed: async () => [{ host: 'web.test', path, isTls: false, client: '127.0.0.1' }],
    });
    const rejected: string[] = [];
    manager.group.rejectedClaims.on((...claim) => rejected.push(claim.join(' ')));
    const networks = [{ target: (await manager.createNetwork(networkSpec('net'))).id }];
    const taskOf = (constraint: string, args: string[] = []) => ({
      container: { image: 'host', args },
      networks,
      placement: { constraints: [constraint] },
    });
    const proxy = await manager.createService(
      {
        name: 'proxy',
        labels: { 'shoal.http.proxy': 'true' },
        mode: { kind: 'global' },
        task: taskOf('node.role==worker'),
      },
      {},
    );
    const specOf = (version: string): ServiceSpec => ({
      name: 'web',
      labels: { 'shoal.http.host': 'web.test', 'shoal.http.certificate': 'none' },
      mode: { kind: 'replicated', replicas: 1 },
      task: taskOf(`node.id==${runner.identity.nodeId}`, [version]),
      update: { parallelism: 1, monitorMs: 10 * WAIT_MS },
    });
    const { id } = await manager.createService(specOf('old'), {});
    const running = () =>
      [id, proxy.id]
        .flatMap((one) => manager.tasksOfService(one))
        .filter(({ status }) => status.state === 'running');
    await wait('all tasks run', () => running().length === 3);
    const web = () => manager.service(id);
    const change = { spec: specOf('new'), rollback: false, auth: {}, authFrom: 'spec' } as const;
    await manager.updateService(id, web()?.version ?? 0, change);
    const isRolledBack = () => web()?.spec.task.container.args?.[0] === 'old';
    await wait('the claim is decided', () => rejected.length > 0 || isRolledBack());
    t.strictSame(rejected, [`error_counts ${accuser.identity.nodeId}`]);
    t.match(web()?.updateStatus, { state: 'updating', message: /only one worker/ });
    path = '/broken';
    await wait('a real failure is rolled back', isRolledBack);
  });
});

t.test('errors need a second opinion only if they rest on one outsider', async (t) => {
  const countsOf = (nodeId: string, before: number, after: number) => ({
    nodeId,
    update: '',
    before: intervals(before),
    after: intervals(after),
  });
  const accuserOf = (...counts: NodeCounts[]) => findSoleAccuser(counts, (id) => id === 'runner');
  t.equal(accuserOf(countsOf('a', 0, 90), countsOf('runner', 0, 0)), 'a');
  t.equal(accuserOf(countsOf('a', 0, 90), countsOf('b', 0, 50)), undefined);
  t.equal(accuserOf(countsOf('a', 0, 0), countsOf('runner', 0, 90)), undefined);
  const cleanPast = { ...countsOf('a', 0, 0), before: [{ requests: 1e9, errors: 0 }] };
  t.equal(accuserOf(cleanPast, countsOf('runner', 40, 40)), 'a');
});
