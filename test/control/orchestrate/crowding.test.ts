import t from 'tap';
import { TASKS_MAX } from '../../../src/control/store/core/limits.ts';
import type { TaskSpec } from '../../../src/model/service-model.ts';
import type { NetworkId, TaskId } from '../../../src/model/swarm-model.ts';
import { serviceId } from '../store/core/commands.ts';
import { networkId, networkSpec } from '../support.ts';
import { nodeOf } from './objects.ts';
import { VirtualSwarm } from './virtual-swarm.ts';

/** One service that is too large must not keep another from replacing its crashed task. */

const [WEB, MANY] = [serviceId(1), serviceId(2)];

class Swarm extends VirtualSwarm {
  /** The tasks of `web` that have a node and have not ended. */
  placed(): TaskId[] {
    return [...this.store.tasksOfService(WEB)]
      .filter(({ status }) => status.state === 'assigned')
      .map(({ id }) => id);
  }

  /** Ends the task of `web`. @returns Whether its replacement has a node 100 ms later. */
  heals(): boolean {
    const status = { state: 'failed', atMs: this.nowMs, message: 'crashed' } as const;
    const reports = this.placed().map((taskId) => ({ taskId, status }));
    t.equal(reports.length, 1, 'web has its task');
    this.apply({ kind: 'task_status', reports });
    this.run(100);
    return this.placed().length === 1;
  }

  /** Fills the task table with ended tasks of `many`. */
  fill(): void {
    const specVersion = this.store.service(MANY)?.specVersion ?? 0;
    const status = { state: 'failed', atMs: 1, message: '' } as const;
    const task = {
      serviceId: MANY,
      slot: 1,
      specVersion,
      desiredState: 'shutdown',
      status,
    } as const;
    for (let count = [...this.store.tasks()].length; count < TASKS_MAX; count++)
      this.apply({ kind: 'task_create', task: { ...task, id: this.newTaskId() } });
  }
}

t.test('a full task table has room for replacements', async (t) => {
  const swarm = new Swarm();
  swarm.create(WEB, 1, { restart: { delayMs: 0 } });
  // Its restart policy counts a million attempts, so its history stays.
  swarm.create(MANY, 1, { restart: { maxAttempts: 1_000_000 } });
  swarm.run(100);
  swarm.fill();
  for (let crash = 1; crash <= 20; crash++) t.ok(swarm.heals(), `crash ${crash}`);
  t.ok([...swarm.store.tasks()].length <= TASKS_MAX + 2, 'the history of web gives way');
});

t.test('a mistyped number of replicas costs few tasks, and leaves room on the nodes', async (t) => {
  const swarm = new Swarm();
  const count = () => [...swarm.store.tasksOfService(MANY)].length;
  swarm.create(WEB, 1, {});
  swarm.create(MANY, 60_000, {});
  swarm.run(1_000);
  t.ok(count() > 2_000 && count() <= 4_000, `${count()} tasks`);
  t.ok(swarm.heals());
  swarm.apply({ kind: 'node_create', node: nodeOf('b') });
  swarm.run(1_000);
  const placed = [...swarm.store.tasks()].filter(({ status }) => status.state === 'assigned');
  t.equal(placed.length, 4_000, 'further tasks follow when there is room');
});

const network = networkId(1) as NetworkId;
const SHARED: Readonly<Record<string, Partial<TaskSpec>>> = {
  addresses: { networks: [{ target: network }] },
  processors: { resources: { reservations: { nanoCpus: 1e9 } } },
};

for (const [name, task] of Object.entries(SHARED))
  t.test(`${name} that a crashed task frees go to its replacement`, async (t) => {
    const swarm = new Swarm();
    const spec = networkSpec('small', { ipam: [{ subnet: '10.9.0.0/28' }] });
    swarm.apply({ kind: 'network_create', id: network, spec });
    swarm.create(WEB, 1, task);
    swarm.run(100);
    swarm.create(MANY, 30, task);
    swarm.run(100);
    // Any change of the large service puts it into the same pass, before the other.
    const { id, version, spec: same } = swarm.store.service(MANY) ?? (t.fail() as never);
    swarm.apply({ kind: 'service_update', id, version, spec: same, authFrom: 'spec' });
    t.ok(swarm.heals());
  });

t.test("a restart of an agent reads none of its node's tasks, but its loss does", async (t) => {
  const swarm = new Swarm();
  swarm.create(WEB, 3, {});
  swarm.run(1_000);
  const reads = t.capture(swarm.store, 'tasksOfService', swarm.store.tasksOfService);
  const countReadsAfter = (state: 'disconnected' | 'ready' | 'down') => {
    swarm.apply({ kind: 'node_observe', nodeId: nodeOf('a').id, observation: { state } });
    swarm.run(1_000);
    return reads().length;
  };
  t.same([countReadsAfter('disconnected'), countReadsAfter('ready')], [0, 0]);
  t.ok(countReadsAfter('down') > 0);
});
