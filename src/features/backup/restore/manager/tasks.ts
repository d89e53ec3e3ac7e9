/** Starts and stops the tasks that a restore involves. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Manager } from '../../../../control/index.js';
import {
  isTerminal,
  type ServiceObject,
  type ServiceSpec,
  slotName,
  type TaskObject,
} from '../../../../model/service-model.js';
import { listMounted, type ReplacedData, STOP_MS_MAX, usesData } from '../core/data-users.js';

const POLL_MS = 200;
/** Includes the pull of an image. */
const START_MS_MAX = 900_000;

export const findService = (manager: Manager, name: string) =>
  manager.services().find(({ spec }) => spec.name === name);

async function awaitStopped(manager: Manager, tasks: readonly TaskObject[]): Promise<void> {
  for (const task of tasks) {
    const endMs = performance.now() + STOP_MS_MAX + (task.spec.container.stopGracePeriodMs ?? 0);
    while (!isTerminal(manager.task(task.id)?.status.state ?? 'shutdown')) {
      if (performance.now() > endMs)
        throw new Error(`task ${slotName(task)} did not stop: see 'shoal status'`);
      await delay(POLL_MS);
    }
  }
}

/** The orchestrator replaces a removed task under any restart policy, and the replacement waits at the fence. */
export async function stopUsers(manager: Manager, nodeId: string, job: ReplacedData) {
  const { state } = manager.group.replica;
  const hasSuccessor = ({ serviceId, slot, createdAtMs }: TaskObject) =>
    manager
      .tasksOfService(serviceId)
      .some(
        (one) =>
          one.slot === slot && (slot > 0 || one.nodeId === nodeId) && one.createdAtMs > createdAtMs,
      );
  const users = [...state.rows('task')].filter((task) => {
    if (task.nodeId !== nodeId) return false;
    // A replica that has used up its restarts on the bad data gets a new start. A finished job does not run again.
    if (isTerminal(task.status.state) && (task.jobIteration !== undefined || hasSuccessor(task)))
      return false;
    return usesData(task, job);
  });
  await removeTasks(manager, users);
  return { users, awaitStopped: () => awaitStopped(manager, users) };
}

/** No fence stops a task with a read-only bind mount. It is replaced after the swap, or it would keep the old files. */
export async function replaceReaders(manager: Manager, nodeId: string, job: ReplacedData) {
  const readers = [...manager.group.replica.state.rows('task')].filter(
    (task) =>
      task.nodeId === nodeId &&
      !isTerminal(task.status.state) &&
      !usesData(task, job) &&
      listMounted(task).some((name) => job.aliases?.includes(name)),
  );
  await removeTasks(manager, readers);
  return readers;
}

async function removeTasks(manager: Manager, tasks: readonly TaskObject[]) {
  for (const { id } of tasks)
    await manager.group
      .propose({ kind: 'task_desired', id, desiredState: 'remove' })
      .catch((error) => {
        if (manager.task(id) !== undefined) throw error;
      });
}

export async function removeLoader(
  manager: Manager,
  loader: ServiceObject | undefined,
): Promise<void> {
  if (loader === undefined) return;
  const tasks = manager.tasksOfService(loader.id);
  await manager.removeService(loader.id);
  await awaitStopped(
    manager,
    tasks.filter(({ nodeId = '' }) => (manager.node(nodeId)?.state ?? 'down') !== 'down'),
  );
}

/** Runs `work` while the loader's task is running, and resolves when that has stopped. */
export async function withLoader<Result>(
  manager: Manager,
  spec: ServiceSpec,
  registryAuth: string | undefined,
  signal: AbortSignal,
  work: (taskId: string) => Promise<Result>,
): Promise<Result> {
  const { id } = await manager.createService(
    spec,
    registryAuth === undefined ? {} : { encoded: registryAuth },
  );
  try {
    const endMs = performance.now() + START_MS_MAX;
    for (;;) {
      const [task] = manager.tasksOfService(id);
      if (task?.status.state === 'running') return await work(task.id);
      if (
        (task && isTerminal(task.status.state)) ||
        !manager.service(id) ||
        performance.now() > endMs
      )
        throw new Error(
          `the task that loads the dump did not start (${task?.status.error ?? task?.status.message ?? 'it was removed'})`,
        );
      await delay(POLL_MS, undefined, { signal });
    }
  } finally {
    await removeLoader(manager, manager.service(id));
  }
}
