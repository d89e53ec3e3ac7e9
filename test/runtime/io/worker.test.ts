import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import { type TaskObject, taskName } from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import { chooseRuntime } from '../../../src/runtime/core/choose-runtime.ts';
import { RuntimeError } from '../../../src/runtime/core/runtime-error.ts';
import {
  TaskWorker,
  WORKER_CONFIG,
  type WorkerTaskReport,
} from '../../../src/runtime/io/worker.ts';
import { itemsOf } from '../../support/blocks.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { FakeRuntime } from '../../support/fake-runtime.ts';
import { MESH, taskId, taskObject } from '../../support/tasks.ts';
import { until } from '../../support/until.ts';

const ID = taskId('task');

/** A worker with a fake network, whose reports can be awaited. */
class Agent {
  readonly worker: TaskWorker;
  readonly network: string[] = [];
  readonly warnings: unknown[] = [];
  /** Resolves at the first `wire`. */
  readonly wired: Promise<void>;
  #onWire: () => void = () => undefined;
  /** What the node finds when it checks itself after a failure. */
  fault: string | undefined;
  readonly #reports: WorkerTaskReport[] = [];
  readonly #waiting = new Set<() => void>();

  constructor(
    folder: string,
    runtime: FakeRuntime,
    isolatedMs = 10_000,
    pause?: (ms: number) => Promise<void>,
  ) {
    this.wired = new Promise((resolve) => {
      this.#onWire = resolve;
    });
    this.worker = TaskWorker.open(
      { ...WORKER_CONFIG, isolatedMs, journalPath: join(folder, 'tasks.json') },
      {
        runtimes: [runtime],
        ...(pause && { pause }),
        suspectNode: async () => this.worker.setFault('host', this.fault),
        log: { ...silentLogger, warn: (...line: unknown[]) => void this.warnings.push(line) },
        networks: {
          wire: async (task, _netns, endpoint) => {
            this.#record(`wire ${task.serviceName} ${endpoint}`);
            this.#onWire();
          },
          unwire: () => this.#record('unwire'),
          announce: async () => this.#record('announce'),
          drain: async () => this.#record('drain'),
        },
        runtimeTask: (task) => ({
          id: task.id,
          name: taskName(task),
          container: task.spec.container,
          labels: {},
          secrets: new Map(),
          configs: new Map(),
          network: 'resolver',
          hosts: [],
        }),
        report: (reports) => {
          this.#reports.push(...reports);
          for (const look of this.#waiting) look();
        },
      },
    );
  }

  #record(call: string): void {
    this.network.push(call);
  }

  assign(...tasks: TaskObject[]): void {
    this.worker.assign(
      tasks.map((task) => ({ task, runtime: 'host' })),
      true,
    );
    this.worker.setManagersReachable(true);
  }

  /** Resolves with the next past or future report of this state. */
  reported(state: string, id: TaskId = ID): Promise<WorkerTaskReport['status']> {
    return new Promise((resolve) => {
      const look = () => {
        const at = this.#reports.findIndex((r) => r.taskId === id && r.status.state === state);
        if (at < 0) return;
        this.#waiting.delete(look);
        const [found] = this.#reports.splice(0, at + 1).slice(-1);
        if (found !== undefined) resolve(found.status);
      };
      this.#waiting.add(look);
      look();
    });
  }
}

function world(t: Test): { readonly folder: string; readonly runtime: FakeRuntime } {
  const folder = makeTempDir('worker-');
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return { folder, runtime: new FakeRuntime() };
}

for (const step of ['prepare', 'start'] as const)
  t.test(`a failure to ${step} ends the task only if the node has no fault`, async (t) => {
    const { folder, runtime } = world(t);
    const agent = new Agent(folder, runtime);
    t.teardown(() => agent.worker.close());
    runtime.fail(step, new Error('EROFS'));
    agent.fault = 'its disk cannot be written';
    agent.assign(taskObject());
    await until(() => agent.worker.status(ID)?.error !== undefined);
    t.has(agent.worker.status(ID), {
      state: step === 'prepare' ? 'preparing' : 'starting',
      error: 'its node cannot start tasks: its disk cannot be written',
      causes: ['startFault'],
    });
    runtime.fail(step, undefined);
    agent.fault = undefined;
    agent.worker.setFault('host', undefined);
    await until(() => agent.worker.status(ID)?.state === 'running');
    t.equal(agent.worker.status(ID)?.error, undefined);

    const id = taskId('other');
    runtime.fail(step, new Error('of the task'));
    agent.assign(taskObject({ id }));
    t.match(await agent.reported(step === 'prepare' ? 'rejected' : 'failed', id), {
      error: /of the task/,
    });
  });

t.test('runs a task with its networks and reports its states', async (t) => {
  const { folder, runtime } = world(t);
  const agent = new Agent(folder, runtime);
  t.teardown(() => agent.worker.close());
  agent.assign(taskObject({ networks: MESH }));
  const { container, message } = await agent.reported('running');
  t.strictSame(container, { id: `c-${ID}`, pid: 101 });
  t.equal(message, 'started');
  t.strictSame(agent.network, ['wire web starting', 'announce']);
  t.strictSame(runtime.calls, ['list', `prepare ${ID}`, `start ${ID}`]);

  agent.assign(taskObject({ networks: MESH, desiredState: 'shutdown' }));
  t.match(await agent.reported('shutdown'), { container: { exitCode: 143 } });
  t.strictSame(agent.network.slice(2), ['drain', 'unwire']);
  t.strictSame([...agent.worker.stats().tasks], [['shutdown', 1]]);
});

t.test('takes over a running task after a restart of the agent', async (t) => {
  const { folder, runtime } = world(t);
  const first = new Agent(folder, runtime);
  first.assign(taskObject({ networks: MESH }));
  await first.reported('running');
  await first.worker.close();
  t.strictSame(runtime.running(), [ID]);

  const second = new Agent(folder, runtime);
  t.teardown(() => second.worker.close());
  second.assign(taskObject({ networks: MESH }));
  await second.wired;
  runtime.exit(ID, 3, true);
  const { error, container } = await second.reported('failed');
  t.equal(error, 'task: non-zero exit (3): out of memory');
  t.strictSame(container, { id: `c-${ID}`, pid: 0, exitCode: 3 });
  t.equal(runtime.calls.filter((call) => call.startsWith('start')).length, 1);
  t.strictSame(second.network, ['wire web ready', 'unwire'], 'its interfaces were recreated');
});

t.test('chooses free host ports, which survive a restart of the agent', async (t) => {
  const { folder, runtime } = world(t);
  const first = new Agent(folder, runtime);
  const port = (protocol: 'tcp' | 'udp') =>
    ({ protocol, targetPort: 80, publishedPort: 0, publishMode: 'host' }) as const;
  const ports = [port('tcp'), port('tcp'), port('udp')];
  const tasks = ['task', 'other'].map((id) => taskObject({ id, ports }));
  first.assign(...tasks);
  const ids = tasks.map(({ id }) => id);
  const [a, b] = await Promise.all(
    ids.map(async (id) => (await first.reported('running', id)).ports),
  );
  const keys = [...(a ?? []), ...(b ?? [])].map((p) => `${p.protocol}/${p.publishedPort}`);
  t.equal(new Set(keys).size, 6, keys.join());
  for (const { publishedPort } of a ?? []) t.ok(publishedPort >= 32_768 && publishedPort <= 60_999);
  await first.worker.close();
  const second = new Agent(folder, runtime);
  t.teardown(() => second.worker.close());
  second.assign(...tasks, taskObject({ id: 'third' }));
  await second.reported('running', taskId('third'));
  for (const [at, ports] of [a, b].entries())
    t.match(second.worker.status(taskId(at === 0 ? 'task' : 'other')), { state: 'running', ports });
});

t.test('remembers ended tasks after a restart, even if the runtime does not', async (t) => {
  const { folder, runtime } = world(t);
  const first = new Agent(folder, runtime);
  first.assign(taskObject());
  await first.reported('running');
  runtime.exit(ID, 0);
  await first.reported('complete');
  await first.worker.close();
  runtime.tasks.clear();

  const second = new Agent(folder, runtime);
  t.teardown(() => second.worker.close());
  second.assign(taskObject(), taskObject({ id: 'other' }));
  await second.reported('running', taskId('other'));
  t.strictSame(runtime.running(), [taskId('other')]);
  t.match(second.worker.status(ID), { state: /^complete$/, message: 'finished' });
});

t.test('a completion is in the journal when it is reported', async (t) => {
  const { folder, runtime } = world(t);
  const agent = new Agent(folder, runtime);
  t.teardown(() => agent.worker.close());
  agent.assign(taskObject());
  await agent.reported('running');
  runtime.exit(ID, 0);
  await agent.reported('complete');
  const { tasks } = JSON.parse(readFileSync(join(folder, 'tasks.json'), 'utf8'));
  t.match(tasks[ID], { state: /^complete$/ });
});

t.test('replaces a corrupt journal', async (t) => {
  const { folder, runtime } = world(t);
  writeFileSync(join(folder, 'tasks.json'), '{"schema":1,"tasks":{"a":1}}');
  const agent = new Agent(folder, runtime);
  agent.assign(taskObject());
  await agent.reported('running');
  await agent.worker.close();
  const { tasks } = JSON.parse(readFileSync(join(folder, 'tasks.json'), 'utf8'));
  t.match(tasks[ID], { state: 'running', container: { pid: 101 } });
});

t.test('reports error messages of the runtime', async (t) => {
  const { folder, runtime } = world(t);
  runtime.fail('prepare', new RuntimeError({ code: 'RUNTIME_FAILED' }, 'No such image: nope'));
  const agent = new Agent(folder, runtime);
  t.teardown(() => agent.worker.close());
  agent.assign(taskObject());
  t.match(await agent.reported('rejected'), { error: 'No such image: nope', message: 'preparing' });

  runtime.fail('prepare', undefined);
  const detail = { code: 'RUNTIME_FAILED', exitCode: 127 } as const;
  runtime.fail('start', new RuntimeError(detail, 'no such program'));
  agent.assign(taskObject({ id: 'second' }));
  const failed = await agent.reported('failed', taskId('second'));
  t.match(failed, { error: 'starting container failed: no such program' });
  t.equal(failed.container?.exitCode, 127);
});

t.test('cancels a preparation that hangs without delaying other tasks', async (t) => {
  const { folder, runtime } = world(t);
  runtime.hang('prepare');
  const agent = new Agent(folder, runtime);
  t.teardown(() => agent.worker.close());
  agent.assign(taskObject());
  await agent.reported('preparing');
  runtime.hang('prepare', false);
  agent.assign(taskObject(), taskObject({ id: 'other' }));
  await agent.reported('running', taskId('other'));
  agent.assign(taskObject({ desiredState: 'shutdown' }), taskObject({ id: 'other' }));
  await agent.reported('shutdown');
  await runtime.called(`remove ${ID}`);
  t.strictSame(agent.warnings, [], 'a cancellation is no failure');
});

t.test('restarts a task itself while no manager is reachable', async (t) => {
  const { folder, runtime } = world(t);
  const agent = new Agent(folder, runtime, 20);
  t.teardown(() => agent.worker.close());
  const restart = { delayMs: 10 };
  agent.assign(taskObject({ spec: { restart } }));
  await agent.reported('running');
  agent.worker.setManagersReachable(false);
  runtime.exit(ID, 1);
  await agent.reported('failed');
  const { message, container } = await agent.reported('running');
  t.equal(message, 'started (restarted once while no manager was reachable)');
  t.equal(container?.pid, 102);
});

t.test('does not restart a task whose end a manager has acknowledged', async (t) => {
  const { folder, runtime } = world(t);
  const agent = new Agent(folder, runtime, 0);
  t.teardown(() => agent.worker.close());
  agent.assign(taskObject({ spec: { restart: { delayMs: 0 } } }));
  const status = await agent.reported('running');
  agent.worker.acknowledged([{ taskId: ID, status }]);
  runtime.exit(ID, 1);
  const ended = await agent.reported('failed');
  agent.worker.acknowledged([{ taskId: ID, status: ended }]);
  agent.worker.setManagersReachable(false);
  const other = taskObject({ id: 'other' });
  agent.worker.assign([{ task: other, runtime: 'host' }], false);
  await agent.reported('running', other.id);
  t.strictSame(runtime.running(), [other.id]);
});

t.test('reads logs from the runtime of the task', async (t) => {
  const { folder, runtime } = world(t);
  const agent = new Agent(folder, runtime);
  t.teardown(() => agent.worker.close());
  agent.assign(taskObject());
  await agent.reported('running');
  const query = { stdout: true, stderr: true, follow: false };
  const lines: string[] = [];
  for await (const { data } of itemsOf(agent.worker.logs(ID, query, AbortSignal.timeout(1000))))
    lines.push(Buffer.from(data).toString());
  t.strictSame(lines, [`web.1.${ID}\n`]);
  const missing = itemsOf(agent.worker.logs(taskId('nobody'), query, AbortSignal.timeout(1000)));
  await t.rejects(missing.next(), { message: /this node has no log of task nobody/ });
});

t.test('removes all tasks when the node leaves the swarm', async (t) => {
  const { folder, runtime } = world(t);
  const agent = new Agent(folder, runtime);
  agent.assign(taskObject({ networks: MESH }), taskObject({ id: 'other' }));
  await agent.reported('running');
  await agent.worker.leave(5000);
  t.strictSame([...runtime.tasks], []);
  t.throws(() => readFileSync(join(folder, 'tasks.json')), { code: 'ENOENT' });
});

t.test('waits with the tasks of a runtime that cannot be listed', async (t) => {
  const { folder, runtime } = world(t);
  runtime.fail('list', new Error('no answer'));
  const agent = new Agent(folder, runtime);
  t.teardown(() => agent.worker.close());
  agent.assign(taskObject());
  await agent.reported('accepted');
  t.strictSame(runtime.running(), []);
});

/** Returns an agent with a running task, whose pauses between listings end only when the test says so. */
async function openPaused(t: Test) {
  const { folder, runtime } = world(t);
  const pauses: { readonly ms: number; resolve(): void }[] = [];
  const pause = (ms: number) => new Promise<void>((resolve) => pauses.push({ ms, resolve }));
  const agent = new Agent(folder, runtime, undefined, pause);
  t.teardown(() => agent.worker.close());
  agent.assign(taskObject());
  await agent.reported('running');
  /** Ends the current pause. Returns the number of listings before the next one, and that one's length. */
  const next = async () => {
    runtime.calls.length = 0;
    pauses.shift()?.resolve();
    while (pauses.length === 0) await setImmediate();
    return [runtime.calls.filter((call) => call === 'list').length, pauses[0]?.ms];
  };
  return { agent, runtime, next, change: () => runtime.setHealth(ID, 'healthy') };
}

t.test('a routine listing waits until the tasks stop changing', async (t) => {
  const { next, change } = await openPaused(t);
  t.strictSame(await next(), [0, 2000]);
  change();
  t.strictSame(await next(), [0, 2000]);
  t.strictSame(await next(), [1, 60_000]);
  t.strictSame(await next(), [1, 60_000], 'an idle node does not wait');
});

t.test('a routine listing waits for a minute at most', async (t) => {
  const { next, change } = await openPaused(t);
  for (let waitedMs = 0; waitedMs < 60_000; waitedMs += 2000) {
    t.strictSame(await next(), [0, 2000]);
    change();
  }
  t.strictSame(await next(), [1, 60_000]);
});

t.test('a listing that a change has voided waits again', async (t) => {
  const { runtime, next, change } = await openPaused(t);
  await next();
  const list = runtime.list.bind(runtime);
  runtime.list = () => list().finally(change);
  t.strictSame(await next(), [4, 2000]);
  change();
  t.strictSame(await next(), [0, 2000]);
});

t.test('a listing does not wait if the runtime has failed', async (t) => {
  const unavailable = new RuntimeError({ code: 'RUNTIME_UNAVAILABLE' }, 'no engine');
  const { agent, runtime, next, change } = await openPaused(t);
  runtime.fail('prepare', unavailable);
  const id = taskId('second');
  agent.assign(taskObject(), taskObject({ id, slot: 2 }));
  await agent.reported('preparing', id);
  await setImmediate();
  runtime.fail('list', unavailable);
  t.strictSame(await next(), [1, 2000], 'in an action');
  change();
  t.strictSame(await next(), [1, 2000], 'in a listing');
});

t.test('chooses the runtime by image', async (t) => {
  const both = new Set(['host', 'engine'] as const);
  const hostOnly = new Set(['host'] as const);
  for (const image of ['host', 'host:1', 'host@sha256:12', 'docker.io/library/host:latest'])
    t.strictSame(chooseRuntime(image, both), { runtime: 'host' }, image);
  for (const image of ['hosts', 'me/host', 'nginx', 'hostile:1'])
    t.strictSame(chooseRuntime(image, both), { runtime: 'engine' }, image);
  t.match(chooseRuntime('nginx:1', hostOnly), {
    runtime: 'engine',
    refusal: /^image nginx:1 needs a container engine, and this node has none/,
  });
});

t.test('rejects the task of a missing runtime, although no other one answers', async (t) => {
  const { folder, runtime } = world(t);
  runtime.list = () => new Promise(() => {});
  const agent = new Agent(folder, runtime);
  t.teardown(() => agent.worker.close());
  agent.worker.assign([{ task: taskObject(), ...chooseRuntime('nginx', new Set(['host'])) }], true);
  t.match(await agent.reported('rejected'), { error: /needs a container engine/ });
});

t.test('repeats the last report of the previous agent, which may have been lost', async (t) => {
  for (const state of ['running', 'complete', 'failed']) {
    const { folder, runtime } = world(t);
    const first = new Agent(folder, runtime);
    first.assign(taskObject());
    let last = await first.reported('running');
    if (state !== 'running') {
      runtime.exit(ID, state === 'complete' ? 0 : 1);
      last = await first.reported(state);
    }
    await first.worker.close();
    const second = new Agent(folder, runtime);
    t.teardown(() => second.worker.close());
    second.assign(taskObject());
    t.strictSame(await second.reported(state), last);
  }
});
