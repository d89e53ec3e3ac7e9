// A task that waits for the host port of the task that it replaces is no failure, and must not be shown as one.

import t from 'tap';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import { serviceId, serviceSpec } from '../store/core/commands.ts';
import { nodeOf } from './objects.ts';
import { VirtualSwarm } from './virtual-swarm.ts';

const ID = serviceId(1);
const PORT = { protocol: 'tcp', targetPort: 80, publishedPort: 80, publishMode: 'host' } as const;

function startSwarm(nodes: string) {
  const swarm = new VirtualSwarm();
  for (const name of nodes) swarm.apply({ kind: 'node_create', node: nodeOf(name) });
  const errors = new Set<string>();
  const settle = () => {
    for (let second = 0; second < 60; second++) {
      swarm.run(1_000);
      const tasks = [...swarm.store.tasks()];
      for (const { status } of tasks) if (status.error !== undefined) errors.add(status.error);
      for (const task of tasks) swarm.follow(task);
    }
  };
  return { swarm, errors, settle };
}

const MODES: Record<string, ServiceSpec['mode']> = {
  global: { kind: 'global' },
  'one replica': { kind: 'replicated', replicas: 1 },
  'a spare node': { kind: 'replicated', replicas: 2 },
  'no spare node': { kind: 'replicated', replicas: 3 },
};

/** Several replicas that start first wait for each other's nodes, and the updater needs their errors to see that. */
const listOrders = (mode: ServiceSpec['mode']) =>
  mode.kind === 'replicated' && mode.replicas > 1
    ? (['stop-first'] as const)
    : (['stop-first', 'start-first'] as const);

t.test('a good update of a service with a host port reports no error', async (t) => {
  for (const [name, mode] of Object.entries(MODES))
    for (const order of listOrders(mode))
      for (const parallelism of [1, 2, 0])
        for (const change of [{ container: { image: 'host', env: ['V=2'] } }, { forceUpdate: 1 }]) {
          const { swarm, errors, settle } = startSwarm('bcd');
          const spec = serviceSpec('web', {
            mode,
            task: {
              container: { image: 'host' },
              placement: { constraints: ['node.hostname!=a'] },
            },
            endpoint: { mode: 'vip', ports: [PORT] },
            update: { order, parallelism },
          });
          t.equal(swarm.apply({ kind: 'service_create', id: ID, spec }), undefined);
          settle();
          const { version } = swarm.store.service(ID)!;
          const changed = { ...spec, task: { ...spec.task, ...change } };
          swarm.apply({ kind: 'service_update', id: ID, version, authFrom: 'spec', spec: changed });
          settle();
          t.strictSame(
            [swarm.store.service(ID)?.updateStatus?.state, ...errors],
            ['completed'],
            `${name}, ${order}, ${parallelism} at once, ${Object.keys(change)}`,
          );
        }
});

t.test('a replica that lacks a node for its host port says so', async (t) => {
  const { swarm, errors, settle } = startSwarm('b');
  const spec = serviceSpec('web', {
    mode: { kind: 'replicated', replicas: 3 },
    task: { container: { image: 'host' } },
    endpoint: { mode: 'vip', ports: [PORT] },
  });
  swarm.apply({ kind: 'service_create', id: ID, spec });
  settle();
  t.match([...errors], [/host-mode port already in use/]);
});
