/** The update order of a service with a host name, by the feature levels that its swarm has had. */
import assert from 'node:assert/strict';
import t from 'tap';
import { withDefaults } from '../../src/api/core/service-spec.ts';
import type { CommandBody } from '../../src/control/store/core/command.ts';
import { nextLevel } from '../../src/control/store/core/level.ts';
import type { ServiceSpec } from '../../src/model/service-model.ts';
import { nodeOf } from '../control/orchestrate/objects.ts';
import { VirtualSwarm } from '../control/orchestrate/virtual-swarm.ts';
import { serviceId, serviceSpec } from '../control/store/core/commands.ts';
import { Bench, networkId, networkSpec } from '../control/support.ts';

const id = serviceId(1);
const specOf = (image: string, more: Partial<ServiceSpec> = {}) =>
  serviceSpec('web', {
    labels: { 'shoal.http.host': 'shop.test' },
    mode: { kind: 'replicated', replicas: 1 },
    task: { container: { image }, networks: [{ target: networkId(1) }] },
    ...more,
  });

/** Runs one task at the first level, and then raises the swarm through the others. */
function startSite([first = 0, ...later]: readonly number[]) {
  const swarm = new VirtualSwarm(first);
  const apply = (command: CommandBody) => {
    assert.equal(swarm.apply(command), undefined);
    swarm.run(1000);
  };
  const service = () => swarm.store.service(id) ?? assert.fail();
  const tasks = () => [...swarm.store.tasksOfService(id)];
  apply({ kind: 'network_create', id: networkId(1), spec: networkSpec('net') });
  apply({ kind: 'service_create', id, spec: specOf('one') });
  const task = tasks()[0] ?? assert.fail();
  const status = { state: 'running', atMs: swarm.nowMs, message: '' } as const;
  apply({ kind: 'task_status', reports: [{ taskId: task.id, status }] });
  apply({ kind: 'node_create', node: nodeOf('b') });
  for (const level of later) apply({ kind: 'cluster_level', level });
  return {
    inspect: () => withDefaults(service()).spec.update?.order,
    desiredStates: () => tasks().map(({ desiredState }) => desiredState),
    deploy: (spec: ServiceSpec) =>
      apply({ kind: 'service_update', id, version: service().version, authFrom: 'spec', spec }),
    drain: () => {
      const { id: nodeId, version, spec } = swarm.store.node(nodeOf('a').id) ?? assert.fail();
      apply({ kind: 'node_update', nodeId, version, spec: { ...spec, availability: 'drain' } });
    },
  };
}

for (const [levels, oldTask] of [
  [[8], 'shutdown'],
  [[8, 10], 'shutdown'],
  [[8, 9, 10], 'running'],
  [[9, 10], 'running'],
  [[10], 'running'],
] as const)
  t.test(`after the levels ${levels}, the old task's desired state is ${oldTask}`, async (t) => {
    for (const action of ['update', 'drain']) {
      const site = startSite(levels);
      site.deploy(specOf('one'));
      t.strictSame(site.desiredStates(), ['running'], 'an unchanged file replaces no task');
      if (action === 'drain') site.drain();
      else site.deploy(specOf('two'));
      t.has(site.desiredStates(), { 0: oldTask, length: 2 }, action);
    }
  });

t.test('inspect shows the kept order, and an explicit one overrides it', async (t) => {
  const site = startSite([8, 10]);
  t.equal(site.inspect(), 'stop-first');
  site.deploy(specOf('two', { update: { parallelism: 1, order: 'start-first' } }));
  t.equal(site.inspect(), 'start-first');
  t.has(site.desiredStates(), { 0: 'running', length: 2 });
});

t.test('the leader skips level 9 unless a manager runs 0.6', async (t) => {
  for (const [level, featureLevel, expected] of [
    [7, 10, 8],
    [8, 10, 10],
    [8, 9, 9],
    [9, 10, 10],
  ] as const) {
    const bench = new Bench();
    bench.do({ kind: 'cluster_level', level });
    const node = nodeOf('a', { role: 'manager' });
    bench.do({
      kind: 'node_create',
      node: { ...node, description: { ...node.description, featureLevel } },
    });
    t.equal(nextLevel(bench.state), expected);
  }
});
