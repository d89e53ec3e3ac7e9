// Services whose tasks fit nowhere are left alone until something changes that could place them.

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import t from 'tap';
import { commandOf } from '../../../src/control/manager/orchestrate-store.ts';
import { ParkedServices } from '../../../src/control/orchestrate/core/parked-services.ts';
import { NODE_TASKS_MAX, type TaskSpec } from '../../../src/model/service-model.ts';
import type { ServiceId } from '../../../src/model/swarm-model.ts';
import { fc } from '../../support/properties.ts';
import { Leader } from './leader.ts';
import { nodeOf } from './objects.ts';
import {
  buildService,
  PAUSED,
  PINNED,
  pin,
  type ServiceSketch,
  type Sketch,
  task,
} from './sketches.ts';
import { VirtualSwarm } from './virtual-swarm.ts';

const NOWHERE = { placement: { constraints: ['node.hostname==b'] } };
const UNSATISFIED = 'no suitable node (scheduling constraints not satisfied on 1 node)';
const INSUFFICIENT = 'no suitable node (insufficient resources on 1 node)';
const reserving = (memoryBytes: number) => ({ resources: { reservations: { memoryBytes } } });
const { memoryBytes: NODE_BYTES } = nodeOf('a').description;

const blocked = (name: string, taskSpec: Partial<TaskSpec>, error: string): ServiceSketch => ({
  name,
  taskSpec,
  tasks: [task(`${name} pending`, { error })],
});

/** Changes the spec of `web`, which asks for scheduling. */
const touch = (leader: Leader, sketch: ServiceSketch = {}) =>
  leader.setService('web', { spec: buildService(sketch).spec });

/** Returns a leader that has tried the other services' tasks again once. */
function park(sketch: Sketch): Leader {
  const leader = Leader.start({ nodes: { a: {} }, tasks: ['t@a running'], ...sketch });
  touch(leader, sketch).pass();
  return leader;
}

t.test('an unrelated change reads no service with unplaceable tasks', async (t) => {
  const others = Array.from({ length: 50 }, (_, i) =>
    i % 2 === 0
      ? blocked(`s${i}`, NOWHERE, UNSATISFIED)
      : blocked(`s${i}`, reserving(2 * NODE_BYTES), INSUFFICIENT),
  );
  const empty = { taskSpec: { resources: { reservations: {} } } };
  const leader = park({ ...empty, others });
  t.equal(touch(leader, { ...empty, replicas: 2 }).visit(), 'web');
  t.equal(leader.groups.length, 1, 'its own task is placed');
  t.equal(leader.setTask('t@a failed').visit(), 'web');
});

t.test('reservations concern only the services that have some', async (t) => {
  const others = [
    blocked('picky', NOWHERE, UNSATISFIED),
    blocked('big', reserving(NODE_BYTES), INSUFFICIENT),
  ];
  const leader = park({ taskSpec: reserving(1), others, service: { pendingDelete: true } });
  leader.deleteTask('t');
  t.equal(leader.visit(), 'big,web');
  t.match(leader.groups.flat(), [{ kind: 'service_purge' }, { kind: 'task_assign', id: 'big' }]);
});

t.test('a new node takes a parked task', async (t) => {
  const leader = park({ others: [blocked('picky', NOWHERE, UNSATISFIED)] });
  t.equal(leader.setNode('b', nodeOf('b')).pass(), 'assign picky@b');
});

t.test('the reason follows a placement earlier in the same pass', async (t) => {
  const leader = park({ others: [blocked('picky', { ...NOWHERE, ...reserving(1) }, UNSATISFIED)] });
  touch(leader, { taskSpec: reserving(NODE_BYTES) })
    .setTask('u.1 pending')
    .deleteTask('t');
  t.equal(leader.pass(), `assign u.1@a, picky pending: ${INSUFFICIENT}`);
});

t.test('a node that is no longer full takes a parked task', async (t) => {
  const tasks = Array.from({ length: NODE_TASKS_MAX }, (_, i) => `t.${i + 1}@a running`);
  const sketch = { nodes: { a: {} }, replicas: NODE_TASKS_MAX, tasks };
  const { groups } = Leader.start({ ...sketch, others: [{ name: 'late', tasks: ['l pending'] }] });
  const [command] = groups.flat();
  const error = (command?.kind === 'task_status' && command.status.error) || '';
  t.match(error, String(NODE_TASKS_MAX));
  const leader = park({ ...sketch, others: [blocked('late', {}, error)] });
  touch(leader, { replicas: NODE_TASKS_MAX - 1 }).deleteTask(`t.${NODE_TASKS_MAX}`);
  t.equal(leader.pass(), 'assign late@a');
});

t.test('services that depend on other services are not parked', async (t) => {
  const error = 'no suitable node (1 node not available for new tasks)';
  const port = { protocol: 'tcp', publishMode: 'host', targetPort: 80, publishedPort: 80 } as const;
  const container = {
    image: 'web',
    mounts: [{ type: 'bind', source: '/x', target: '/x' }],
  } as const;
  const dependent: Record<string, ServiceSketch> = {
    ordered: { labels: { 'shoal.stack.after': 'gone' } },
    port: { ports: [port] },
    mount: { taskSpec: { container } },
  };
  for (const [name, sketch] of Object.entries(dependent)) {
    const others = [{ ...blocked(name, {}, error), ...sketch }];
    t.match(touch(park({ nodes: { a: PAUSED }, others })).visit(), name);
  }
});

t.test('a task takes the place that a pinned replica no longer holds', async (t) => {
  const db = { ...PINNED, name: 'db', taskSpec: reserving(NODE_BYTES), pins: [pin(1, 'a')] };
  const error = 'no suitable node (resources are held for the pinned service db on 1 node)';
  const leader = park({ others: [db, blocked('big', reserving(1), error)] });
  t.strictSame(leader.groups, []);
  t.equal(leader.setService('db', undefined).pass(), 'assign big@a');
});

const SHAPES: readonly Partial<TaskSpec>[] = [
  {},
  NOWHERE,
  { placement: { maxReplicas: 1 } },
  reserving(NODE_BYTES / 2),
  reserving(NODE_BYTES),
  { ...NOWHERE, ...reserving(NODE_BYTES / 2) },
];

const action = fc.record({
  kind: fc.constantFrom('create', 'create', 'create', 'remove', 'node', 'run', 'fail'),
  pick: fc.nat(1000),
  replicas: fc.integer({ min: 1, max: 3 }),
});
type Action = typeof action extends fc.Arbitrary<infer Value> ? Value : never;

/** Returns all tasks after each action. */
function play(actions: readonly Action[]): string[][] {
  const swarm = new VirtualSwarm();
  const choose = <Row>(rows: Iterable<Row>, pick: number) => {
    const all = [...rows];
    return all[pick % all.length];
  };
  return actions.map(({ kind, pick, replicas }, index) => {
    const { id: serviceId } = choose(swarm.store.services(), pick) ?? {};
    const placed = [...swarm.store.tasks()].filter(({ nodeId }) => nodeId !== undefined);
    const { id } = choose(placed, pick) ?? {};
    const status = {
      state: kind === 'run' ? 'running' : 'failed',
      atMs: swarm.nowMs,
      message: '',
    } as const;
    if (kind === 'create')
      swarm.create(`s${index}` as ServiceId, replicas, choose(SHAPES, pick) ?? {});
    else if (kind === 'node')
      swarm.apply({ kind: 'node_create', node: nodeOf(pick % 2 ? 'b' : 'c') });
    else if (kind === 'remove' && serviceId) swarm.apply({ kind: 'service_remove', id: serviceId });
    else if (id) swarm.apply(commandOf({ kind: 'task_status', id, status }));
    swarm.run(500);
    return Array.from(swarm.store.tasks(), (one) =>
      [one.id, one.version, one.nodeId, one.desiredState, one.status.error].join(),
    );
  });
}

t.test('parking changes no decision', async (t) => {
  await fc.assert(
    fc.property(fc.array(action, { minLength: 10, maxLength: 25 }), (actions) => {
      const offer = mock.method(ParkedServices.prototype, 'offer', () => {});
      const expected = play(actions);
      offer.mock.restore();
      assert.deepEqual(play(actions), expected);
    }),
  );
  t.pass();
});
