import t from 'tap';
import type { AskErrorCounts } from '../../../src/features/https/manager/update-watch.js';
import { HttpsManager } from '../../../src/features/https/manager.js';
import { levelOf, SUPPORTED_LEVEL } from '../../../src/model/feature-level.js';
import { NAMESPACE_LABEL, type ServiceSpec } from '../../../src/model/service-model.js';
import { readReason } from '../../../src/model/task-reasons.js';
import { MANAGER_WAIT, type ManagerHost, World } from '../../control/manager/managers.js';
import { networkSpec } from '../../control/support.js';
import { until } from '../../support/until.js';

const WAIT_MS = 60_000;
const SKEW_MS = 1_800_000;
const intervals = (errors: number) => Array.from({ length: 8 }, () => ({ requests: 100, errors }));

t.test(
  'the next leader rolls back what answers with 5xx, unless its spec says otherwise',
  async (t) => {
    await World.run({ managers: 3, featureLevel: SUPPORTED_LEVEL }, async (world) => {
      const levelAt = ({ manager }: ManagerHost) => levelOf(manager.cluster());
      await until('the level is raised', { ...MANAGER_WAIT, timeoutMs: WAIT_MS }, () =>
        world.hosts.every((host) => levelAt(host) === SUPPORTED_LEVEL),
      );
      const { identity, session } = await world.worker();
      const asked = new Map<string, Set<string>>();
      let errors = 2;
      const windowsMs = new Map<string, number>();
      let oldestMs = 0;
      const ask: AskErrorCounts = async (_node, updates) =>
        updates.map(({ service, update, ageMs, runningMs }) => {
          oldestMs = Math.max(oldestMs, ageMs, runningMs);
          windowsMs.set(service, runningMs);
          asked.set(service, (asked.get(service) ?? new Set<string>()).add(update));
          return { update, before: intervals(2), after: intervals(errors) };
        });
      for (const { manager } of world.hosts) manager.feature(HttpsManager).watchUpdates(ask);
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
      const web = await startUpdate('web');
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
      await until(
        'its database is away',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        () => windowsMs.get('shop') === 0,
      );

      t.ok(oldestMs < SKEW_MS / 2, 'ages do not depend on the clock of the proposer');

      await world.leader.closeManager();
      errors = 40;
      await until(
        'it is rolled back',
        { ...MANAGER_WAIT, timeoutMs: WAIT_MS },
        () => web()?.previousSpec === undefined,
      );
      t.equal(web()?.spec.task.container.args, undefined);
      t.strictSame(readReason('serverErrors', web()?.updateStatus?.message), {
        after: '40%',
        before: '2%',
      });
      t.equal(asked.get('web')?.size, 1, 'both leaders name the update alike');
      t.strictSame([own()?.updateStatus?.state, asked.has('own')], ['updating', false]);
    });
  },
);
