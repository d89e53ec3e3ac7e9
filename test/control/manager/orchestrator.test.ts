import t from 'tap';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import { until } from '../../support/until.ts';
import { MANAGER_WAIT, World } from './managers.ts';

function serviceSpec(name: string, replicas: number, more: Partial<ServiceSpec> = {}): ServiceSpec {
  return {
    name,
    labels: {},
    task: { container: { image: 'host' } },
    mode: { kind: 'replicated', replicas },
    ...more,
  };
}

t.test('the leader creates and schedules tasks, also after a restart', async (t) => {
  await World.run({}, async (world) => {
    await world.worker();
    await world.worker();
    const { id } = await world.manager.createService(serviceSpec('web', 4), {});
    const tasks = () => world.manager.tasksOfService(id);
    await until(
      'all tasks are assigned',
      MANAGER_WAIT,
      () => tasks().every(({ nodeId }) => nodeId) && tasks().length === 4,
    );
    t.strictSame(
      tasks().map(({ slot, status, desiredState }) => [slot, status.state, desiredState]),
      [1, 2, 3, 4].map((slot) => [slot, 'assigned', 'running']),
    );
    const before = tasks().map(({ id: task }) => task);

    await world.first.close();
    await world.first.reopen();
    const version = world.manager.service(id)?.version ?? 0;
    await world.manager.updateService(id, version, {
      spec: serviceSpec('web', 6),
      rollback: false,
      auth: {},
      authFrom: 'spec',
    });
    await until('two tasks are added', MANAGER_WAIT, () => tasks().length === 6);
    t.ok(
      before.every((task) => tasks().some((now) => now.id === task)),
      'no task was replaced',
    );

    await world.manager.removeService(id);
    // No agent runs the tasks, so they stay with the desired state `remove`.
    await until('all tasks are to be removed', MANAGER_WAIT, () =>
      tasks().every((task) => task.desiredState === 'remove'),
    );
  });
});

t.test('a task that cannot be scheduled shows the reason', async (t) => {
  await World.run({}, async (world) => {
    const { id } = await world.manager.createService(
      serviceSpec('web', 1, {
        task: {
          container: { image: 'host' },
          placement: { constraints: ['node.labels.zone==mars'] },
        },
      }),
      {},
    );
    const task = () => world.manager.tasksOfService(id)[0];
    await until('the reason is shown', MANAGER_WAIT, () => task()?.status.error !== undefined);
    t.match(task(), {
      status: {
        state: 'pending',
        error: 'no suitable node (scheduling constraints not satisfied on 1 node)',
      },
    });
    const version = world.manager.node(world.first.id)?.version ?? 0;
    await world.manager.updateNode(world.first.id, version, {
      name: '',
      role: 'manager',
      availability: 'active',
      labels: { zone: 'mars' },
    });
    await until('the task is assigned', MANAGER_WAIT, () => task()?.nodeId === world.first.id);
  });
});
