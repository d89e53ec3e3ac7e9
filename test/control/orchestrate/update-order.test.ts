/** The update order of a service with a host name, with and without `defaultsToStopFirst`. */
import assert from 'node:assert/strict';
import t from 'tap';
import { withDefaults } from '../../../src/api/core/service-spec.ts';
import type { CommandBody } from '../../../src/control/store/core/command.ts';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import { serviceId, serviceSpec } from '../store/core/commands.ts';
import { networkId, networkSpec } from '../support.ts';
import { nodeOf } from './objects.ts';
import { VirtualSwarm } from './virtual-swarm.ts';

const id = serviceId(1);
const specOf = (image: string, more: Partial<ServiceSpec> = {}) =>
  serviceSpec('web', {
    labels: { 'shoal.http.host': 'shop.test' },
    mode: { kind: 'replicated', replicas: 1 },
    task: { container: { image }, networks: [{ target: networkId(1) }] },
    ...more,
  });

function startSite(defaultsToStopFirst: boolean) {
  const swarm = new VirtualSwarm();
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
  if (defaultsToStopFirst) swarm.store.putService({ ...service(), defaultsToStopFirst });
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

for (const [defaultsToStopFirst, order] of [
  [true, 'stop-first'],
  [false, 'start-first'],
] as const)
  t.test(`an update and a drain are ${order}`, async (t) => {
    for (const action of ['update', 'drain']) {
      const site = startSite(defaultsToStopFirst);
      site.deploy(specOf('one'));
      t.strictSame(site.desiredStates(), ['running'], 'an unchanged file replaces no task');
      if (action === 'drain') site.drain();
      else site.deploy(specOf('two'));
      t.strictSame(
        site.desiredStates(),
        ['running', defaultsToStopFirst ? 'ready' : 'running'],
        action,
      );
    }
  });

t.test('inspect shows the kept order, and an explicit one overrides it', async (t) => {
  const site = startSite(true);
  t.equal(site.inspect(), 'stop-first');
  site.deploy(specOf('two', { update: { parallelism: 1, order: 'start-first' } }));
  t.equal(site.inspect(), 'start-first');
  t.strictSame(site.desiredStates(), ['running', 'running']);
});
