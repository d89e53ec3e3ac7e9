import { setTimeout as delay, setImmediate } from 'node:timers/promises';
import t from 'tap';
import {
  TaskInterfaces,
  type TaskInterfacesDependencies,
} from '../../../src/agent/tasks/task-interfaces.ts';
import { taskObject } from '../../support/tasks.ts';

const NETWORKS = [
  {
    networkId: 'n1',
    attachmentId: 'a1',
    addresses: ['10.0.1.5/24'],
    mac: '02:00:00:00:00:01',
    aliases: [],
  },
];

const CHECKED = `check 10.0.1.5 of ${taskObject({}).serviceId}`;

/** `calls` records the effects in order. */
function interfaces(more: Partial<TaskInterfacesDependencies> = {}) {
  const calls: string[] = [];
  const made = new TaskInterfaces({
    attachments: {
      addAssigned: async () => ({}) as never,
      removeAssigned: async () => undefined,
      setEndpointState: (id, state) => void calls.push(`${id} ${state}`),
      list: () => [],
    },
    checks: {
      add: (_id, { address, serviceId }) => void calls.push(`check ${address} of ${serviceId}`),
      remove: () => undefined,
    },
    hasOthers: () => false,
    acknowledgements: {
      published: async (topics) => {
        calls.push(`published ${topics.join()}`);
        return true;
      },
      drained: async ({ taskId, topics, drainMs }) =>
        void calls.push(`drained ${taskId} on ${topics.join()} within ${drainMs} ms`),
    },
    portsOf: () => [{ protocol: 'tcp', targetPort: 80 }],
    countClients: () => ({ open: 0, closed: 0 }),
    drainMs: () => 7,
    topicOf: (networkId) => networkId,
    usable: async () => undefined,
    ...more,
  });
  return { made, calls };
}

async function wired(more?: Partial<TaskInterfacesDependencies>) {
  const task = taskObject({ networks: NETWORKS as never });
  const { made, calls } = interfaces(more);
  await made.wire(task, '/proc/1/ns/net', 'starting');
  calls.length = 0;
  return { made, calls, id: task.id };
}

t.test('makes a task ready, and starts its checks', async (t) => {
  const { made, calls, id } = await wired();
  await made.announce(id);
  t.strictSame(calls, ['a1 ready', CHECKED, 'published n1']);
});

t.test('does not make a task ready after it was drained', async (t) => {
  const { made, calls, id } = await wired();
  const announced = made.announce(id);
  await made.drain(id);
  await announced;
  t.notMatch(calls, ['a1 ready']);
});

t.test('drains connections after all nodes have stopped sending work', async (t) => {
  const { made, calls, id } = await wired();
  await made.drain(id);
  t.strictSame(calls, ['a1 draining', `drained ${id} on n1 within 7 ms`]);
});

t.test('asks about tasks that drain together after all writes, and before any timer', async (t) => {
  const { made, calls, id } = await wired();
  const other = taskObject({ id: 'other' as never, networks: NETWORKS as never });
  await made.wire(other, '/proc/2/ns/net', 'starting');
  calls.length = 0;
  const turn = setImmediate().then(() => calls.map((call) => call.split(' ')[0]));
  await Promise.all([made.drain(id), made.drain(other.id)]);
  t.strictSame(await turn, ['a1', 'a1', 'drained', 'drained']);
});

t.test("waits for the proxy's connections, at most for the drain time", async (t) => {
  let open = 3;
  const countClients = () => ({ open: --open, closed: 0 });
  const ending = await wired({ isRouted: () => true, countClients, drainMs: () => 60_000 });
  await ending.made.drain(ending.id);
  t.equal(open, 0);
  const lasting = await wired({
    isRouted: () => true,
    countClients: () => ({ open: 1, closed: 0 }),
  });
  await t.resolves(lasting.made.drain(lasting.id));
});

for (const [name, serviceId, isServed, afterMs, isAwaited] of [
  ['waits for its sibling', taskObject({}).serviceId, true, 900, true],
  ['passes another service', 'other', true, 0, false],
  ['that is the first of its service waits a moment', taskObject({}).serviceId, false, 99, true],
  ['that is the first of its service goes on soon', taskObject({}).serviceId, false, 100, false],
] as const)
  t.test(`a ready task ${name}`, async (t) => {
    let nowMs = 10_000;
    t.capture(performance, 'now', () => nowMs);
    const { made, calls, id } = await wired();
    if (isServed) await made.wire(taskObject({ id: 'old' as never }), '/proc/3/ns/net', 'ready');
    const next = taskObject({ id: 'next' as never, serviceId: serviceId as never });
    await made.wire(next, '/proc/2/ns/net', 'starting');
    const announced = made.announce(id);
    nowMs += afterMs;
    await delay(60);
    t.equal(calls.includes('a1 ready'), !isAwaited);
    await Promise.all([announced, made.announce(next.id)]);
    t.ok(calls.includes('a1 ready'));
  });
