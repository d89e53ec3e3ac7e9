import t from 'tap';
import type { Manager } from '../../../../src/control/index.ts';
import { chooseNode } from '../../../../src/features/backup/restore/manager/plan.ts';
import type { RestoreJob } from '../../../../src/features/backup/restore/wire/requests.ts';
import { nodeOf } from '../../../control/orchestrate/objects.ts';
import { serviceSpec } from '../../../control/store/core/commands.ts';

/** `db.1` and `app.1` share a volume on node a. A service that has no entry in `replicas` was removed. */
function choose(
  availability: 'active' | 'pause' | 'drain',
  replicas: Record<string, number>,
  job: Partial<RestoreJob> = {},
) {
  const node = nodeOf('a', { availability });
  const pins = [{ slot: 1, nodeId: 'a', data: ['rows'] }];
  const manager = {
    pins: () => ['db', 'app'].map((service) => ({ service, pins })),
    node: () => node,
    services: () =>
      Object.entries(replicas).map(([name, count]) => ({
        id: name,
        spec: serviceSpec(name, { mode: { kind: 'replicated', replicas: count } }),
      })),
    tasksOfService: () => [],
    group: { replica: { state: { rows: () => [node] } } },
  } as unknown as Manager;
  const item = 'db.1';
  return chooseNode(manager, { item, sources: [], runtime: 'host', ...job } as RestoreJob, { item })
    .id;
}

t.test('a restore is rejected on a node that could not start the tasks', async (t) => {
  t.throws(
    () => choose('drain', { db: 1 }),
    /a is drained, and needs 'shoal node update --availability active a'/,
  );
  t.throws(() => choose('pause', { db: 1 }), /a is paused/);
  t.throws(() => choose('pause', { db: 0, app: 1 }), /a is paused/, 'a sharing replica');
  t.throws(() => choose('drain', { db: 0 }, { isDump: true }), /a is drained/, 'the loader');
});

t.test('a drained node accepts files on which no task has to start', async (t) => {
  t.equal(choose('active', { db: 1 }), 'a');
  t.equal(choose('drain', { db: 0 }), 'a');
  t.equal(choose('drain', {}), 'a');
  t.equal(choose('drain', { db: 1 }, { isDrill: true }), 'a');
});
