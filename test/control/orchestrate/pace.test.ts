// When many nodes change at once, the leader works through their services at a pace, and others do not wait for that.

import t from 'tap';
import type { TaskState } from '../../../src/model/service-model.ts';
import type { NodeId, NodeObject } from '../../../src/model/swarm-model.ts';
import { serviceId } from '../store/core/commands.ts';
import { nodeOf } from './objects.ts';
import { VirtualSwarm } from './virtual-swarm.ts';

const SERVICES = 3_000;
const SITE = ['a', 'b'] as NodeId[];

t.test('a site with many services is cut off, and returns', async (t) => {
  const swarm = new VirtualSwarm();
  const { store } = swarm;
  const setSite = (state: NodeObject['state']) => {
    for (const nodeId of SITE)
      t.equal(swarm.apply({ kind: 'node_observe', nodeId, observation: { state } }), undefined);
  };
  const tasksIn = (desired: TaskState, state: TaskState) =>
    [...store.tasks()].filter((one) => one.desiredState === desired && one.status.state === state);
  const report = (tasks: ReturnType<typeof tasksIn>, state: TaskState) => {
    const status = { state, atMs: swarm.nowMs, message: '' };
    for (const { id: taskId } of tasks)
      swarm.apply({ kind: 'task_status', reports: [{ taskId, status }] });
  };
  const reconciledWithin = (ms: number) => {
    const ids = new Set<string>();
    const { tasksOfService } = store;
    store.tasksOfService = (id) => ids.add(id) && tasksOfService.call(store, id);
    swarm.run(ms);
    store.tasksOfService = tasksOfService;
    return ids;
  };

  swarm.apply({ kind: 'node_create', node: nodeOf('b') });
  for (let i = 1; i <= SERVICES; i++) swarm.create(serviceId(i), 1, {});
  swarm.run(1_000);
  report(tasksIn('running', 'assigned'), 'running');
  for (const id of ['c', 'd']) swarm.apply({ kind: 'node_create', node: nodeOf(id) });
  swarm.run(5_000);

  setSite('down');
  swarm.run(19_990);
  t.equal(tasksIn('running', 'assigned').length, 0, 'the managers wait for the site');
  const first = reconciledWithin(60).size;
  t.ok(first > 300 && first < 500, `${first} tasks are replaced at once`);
  swarm.run(12_000);
  report(tasksIn('running', 'assigned'), 'running');
  swarm.run(5_000);
  const replaced = tasksIn('shutdown', 'running');
  t.equal(replaced.length, SERVICES);

  setSite('ready');
  t.equal(reconciledWithin(1_000).size, 0, 'the return alone changes nothing');
  report(replaced, 'shutdown');
  const crashed = tasksIn('running', 'running').slice(-1);
  report(crashed, 'failed');
  const atOnce = reconciledWithin(50);
  t.ok(atOnce.size < 1_800, `${atOnce.size} services are reconciled at once`);
  t.ok(atOnce.has(crashed[0]!.serviceId), 'a failed task does not wait');
  t.equal(new Set([...atOnce, ...reconciledWithin(1_500)]).size, SERVICES);
});
