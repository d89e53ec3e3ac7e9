import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import { type Runtime, stopForShutdown } from '../../../src/runtime/index.ts';
import { newTaskId } from '../../conformance/runtime.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { EVENT_TIMEOUT_MS } from '../../e2e/support/process.ts';
import { hostRuntimeBed } from '../../support/host-runtime-bed.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { taskObject } from '../../support/tasks.ts';
import { until } from '../../support/until.ts';

const hasExited = (pid: number) => !existsSync(`/proc/${pid}/ns/net`);
const untilExited = (pid: number) =>
  until(`process ${pid} has exited`, EVENT_TIMEOUT_MS, () => hasExited(pid));
const known = async (runtime: Runtime, id: TaskId) =>
  (await runtime.list()).find((task) => task.id === id);

/** Starts a shell that has set `trap`. @returns Also the process that holds the task's namespaces. */
async function startTask(t: Test, runtime: Runtime, trap: string) {
  const id = newTaskId();
  const folder = scratch(t);
  const script = `${trap}; touch /mnt/ready; while :; do sleep 1000 & wait; done`;
  const mounts = [{ type: 'bind', source: folder, target: '/mnt' }] as const;
  const { netns = '' } = await runtime.prepare(
    {
      id,
      name: 'task',
      labels: {},
      network: 'isolated',
      hosts: [],
      resources: {},
      secrets: new Map(),
      configs: new Map(),
      container: { image: 'host', args: ['sh', '-c', script], stopSignal: 'USR1', mounts },
    },
    new AbortController().signal,
  );
  const { pid } = await runtime.start(id);
  await until('the trap is set', EVENT_TIMEOUT_MS, () => existsSync(join(folder, 'ready')));
  return { id, pid, holder: Number(netns.split('/')[2]) };
}

const skip = skipUnless('root', 'native');
const bed = hostRuntimeBed();

t.test('a shutdown stops tasks and records them as failed', { skip }, async (t) => {
  const runtime = await bed.open(t);
  const polite = await startTask(t, runtime, "trap 'exit 0' USR1");
  const stubborn = await startTask(t, runtime, "trap '' USR1");
  const done = await startTask(t, runtime, "trap 'exit 0' USR1");
  await runtime.stop(done.id, { graceMs: EVENT_TIMEOUT_MS });
  const journalPath = join(scratch(t), 'tasks.json');
  const saved = () => JSON.parse(readFileSync(journalPath, 'utf8')).tasks;
  const steps = new Map([polite, stubborn].map(({ id }) => [id, [] as string[]]));
  await stopForShutdown({
    runtimes: [runtime],
    tasks: [taskObject({ container: { stopGracePeriodMs: 50 } })].map(({ spec }) => ({
      id: stubborn.id,
      spec,
    })),
    journalPath,
    log: silentLogger,
    networks: {
      drain: async (id) => void steps.get(id)?.push(`drained as ${saved()[id].state}`),
      unwire: (id) => steps.get(id)?.push('unwired'),
    },
    report: (reports) => {
      for (const { taskId, status } of reports) steps.get(taskId)?.push(`reported ${status.state}`);
    },
  });
  for (const taken of steps.values())
    t.strictSame(taken, ['drained as failed', 'unwired', 'reported failed']);
  t.equal((await known(runtime, polite.id))?.exitCode, 0);
  t.equal((await known(runtime, stubborn.id))?.exitCode, 137);
  t.equal(saved()[done.id], undefined, 'a task that has completed keeps its result');
  await runtime.release?.();
  for (const { holder } of [polite, stubborn, done]) await untilExited(holder);
});

t.test('after SIGTERM a supervisor exits with its task', { skip }, async (t) => {
  const runtime = await bed.open(t);
  const busy = await startTask(t, runtime, "trap 'exit 0' USR1");
  const idle = await startTask(t, runtime, "trap 'exit 0' USR1");
  await runtime.stop(idle.id, { graceMs: EVENT_TIMEOUT_MS });
  for (const { holder } of [busy, idle]) process.kill(holder, 'SIGTERM');
  await untilExited(idle.holder);
  t.equal((await known(runtime, idle.id))?.exitCode, 0);
  t.notOk(hasExited(busy.pid), 'the task has time to end');
  await runtime.stop(busy.id, { graceMs: EVENT_TIMEOUT_MS });
  await untilExited(busy.holder);
  t.equal((await known(runtime, busy.id))?.exitCode, 143, 'it has not completed');
});
