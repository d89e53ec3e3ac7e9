import t from 'tap';
import { gatherEvidence } from '../../../src/agent/readiness/gather-evidence.ts';
import { TaskSamples } from '../../../src/agent/readiness/task-samples.ts';
import { isTaskWorking } from '../../../src/agent/tasks/task-activity.ts';
import type { TaskObject, TaskState } from '../../../src/model/service-model.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { MESH, type TaskOverrides, taskId, taskObject } from '../../support/tasks.ts';

/** A task's number is also its creation time, and the only port of its sample. */
const numbered = (number: number, slot: number, state: TaskState, more: TaskOverrides = {}) =>
  taskObject({
    ...{ id: `t${number}x`, createdAtMs: number, slot, status: { state, atMs: 0, message: '' } },
    ...(state !== 'starting' && { runningAtMs: 0 }),
    ...more,
  });
const sample = async ({ createdAtMs }: TaskObject) => ({
  tcp: [createdAtMs],
  udp: [],
  connected: [],
  responses: [],
});

t.test(
  'a new task is compared with the one that it replaces, and with running replicas',
  async (t) => {
    const updated = numbered(99, 1, 'starting', { specVersion: 2 });
    const elsewhere = { nodeId: 'other' as NodeId };
    const rows: [string, TaskObject, TaskObject[], number | undefined, number[]][] = [
      [
        'start-first, second attempt',
        updated,
        [numbered(1, 1, 'running'), numbered(2, 1, 'failed')],
        1,
        [],
      ],
      [
        'stop-first',
        updated,
        [numbered(2, 1, 'shutdown'), numbered(1, 1, 'shutdown'), numbered(3, 2, 'running')],
        2,
        [3],
      ],
      [
        'restart',
        numbered(99, 1, 'starting'),
        [numbered(1, 1, 'failed'), numbered(2, 2, 'starting')],
        undefined,
        [],
      ],
      [
        'global',
        numbered(99, 0, 'starting'),
        [numbered(1, 0, 'running', elsewhere), numbered(2, 0, 'running')],
        2,
        [1],
      ],
      [
        'a stopping replica',
        updated,
        [numbered(1, 2, 'running', { desiredState: 'shutdown' })],
        undefined,
        [],
      ],
      [
        'many',
        updated,
        [2, 3, 4, 5, 6].map((slot) => numbered(slot, slot, 'running')),
        undefined,
        [2, 3, 4, 5],
      ],
    ];
    for (const [name, task, others, ...expected] of rows) {
      const { previous, peers } = await gatherEvidence(task, [task, ...others], { sample });
      t.strictSame(
        [previous?.sample?.tcp[0], peers.map((one) => one.sample?.tcp[0])],
        expected,
        name,
      );
    }
  },
);

t.test('a port is in recent use if it is on any node', async (t) => {
  const use = (isRecent: boolean) => ({ ports: [{ protocol: 'tcp', port: 80, isRecent }] });
  const vipUsage = async () => [use(false), use(true), use(false)];
  t.strictSame((await gatherEvidence(taskObject(), [], { sample, vipUsage })).vipUsage, use(true));
});

t.test('a task is sampled now while it runs, and as of its drain after that', async (t) => {
  let answer = 500;
  const visitor = { host: 'shop.test', scheme: 'https' } as const;
  const samples = new TaskSamples({
    listeningPorts: (_netns, protocol) => new Set(protocol === 'tcp' ? [80] : []),
    connectedPorts: () => [80, 80],
    probesOf: () =>
      [80, 81].map((port) => ({ kind: 'http', port, path: '/', visitor, timeoutMs: 1 })),
    ask: async () => answer,
  });
  const nothing = async () => {};
  const networks = samples.extend({
    wire: nothing,
    unwire: nothing,
    announce: nothing,
    drain: nothing,
  });
  const task = taskObject({ networks: MESH });
  const expected = (status: number, passes: boolean) => ({
    ...{ tcp: [80], udp: [], connected: [80] },
    responses: [{ route: 'shop.test', answer: status, passes }],
  });
  await networks.wire(task, 'netns', 'ready');
  t.strictSame(await samples.take(task.id), expected(500, false));
  answer = 200;
  await networks.drain(task.id);
  answer = 503;
  networks.unwire(task.id);
  t.strictSame(await samples.take(task.id), expected(200, true));
  await networks.wire(task, 'netns', 'ready');
  networks.unwire(task.id);
  t.equal(await samples.take(task.id), undefined, 'a crashed task has no sample');
});

t.test('a task is working if it computes or logs', async (t) => {
  const observe = (cpuMs: number | undefined, logAgeMs: number) => {
    let readings = 0;
    const atNs = BigInt(Date.now() - logAgeMs) * 1_000_000n;
    const runtime = {
      async stats() {
        if (cpuMs === undefined) throw new Error('the engine is down');
        return { atMs: 0, cpuNs: BigInt(++readings * cpuMs * 1e6) };
      },
      async *logs() {
        yield [{ stream: 'stdout', atNs, data: Buffer.from('migrating\n') } as const];
      },
    };
    return isTaskWorking(runtime, taskId('task'), 0, 30_000);
  };
  t.strictSame(
    await Promise.all([
      observe(500, 60_000),
      observe(0, 5000),
      observe(20, 60_000),
      observe(undefined, 60_000),
    ]),
    [true, true, false, false],
  );
});
