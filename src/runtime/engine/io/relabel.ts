import { execFile } from 'node:child_process';
import { realpath } from 'node:fs/promises';
import { promisify } from 'node:util';
import { errorMessage } from '../../../base/error.ts';
import { buildChconArgs, hasSelinux, SHARED_LEVEL } from '../../../base/io/selinux.ts';
import type { Logger } from '../../../base/logger.ts';
import { isSystemPath } from '../../../model/relabel.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { confinementJson, engineInfoJson } from '../wire/inspect-json.ts';
import { type EngineClient, ignoreMissing } from './engine-client.ts';
import { createBindSources } from './old-engine.ts';
import { listPrivateSources, planRelabelling } from './relabel-plan.ts';

/** chcon reports each file that it cannot label. */
const ERROR_CHARS_MAX = 500;

/**
 * Applies `:z` to a task's bind mounts, if the engine confines containers. `:Z` waits for `relabelPrivateMounts`.
 *
 * @returns The task from which to create the container.
 */
export async function relabelMounts(
  client: EngineClient,
  task: RuntimeTask,
  signal: AbortSignal,
  log: Logger,
): Promise<RuntimeTask> {
  const plan = planRelabelling(task);
  if (plan.sources.length === 0 || !hasSelinux()) return task;
  const { SecurityOptions } = await client.call(engineInfoJson, { path: '/info', signal });
  if (!SecurityOptions?.includes('name=selinux')) return task;
  await createBindSources(task);
  for (const { path, level } of plan.sources)
    if (level === undefined) await relabel(task.id, path, SHARED_LEVEL, log, signal);
  return plan.task;
}

/**
 * Applies `:Z` just before a container starts. At its creation, a predecessor with another level may still be using
 * the files. The container itself tells what to do, because another agent may have created it.
 */
export async function relabelPrivateMounts(
  client: EngineClient,
  taskId: string,
  containerId: string,
  log: Logger,
): Promise<void> {
  if (!hasSelinux()) return;
  const call = { path: `/containers/${containerId}/json` };
  const container = await client.call(confinementJson, call).catch(ignoreMissing);
  for (const { path, level } of container ? listPrivateSources(container) : [])
    await relabel(taskId, path, level, log);
}

/** A failure is only logged, because the policy may allow the access anyway, as it can for /etc or NFS. */
async function relabel(
  taskId: string,
  path: string,
  level: string,
  log: Logger,
  signal?: AbortSignal,
): Promise<void> {
  try {
    const real = await realpath(path);
    if (isSystemPath(real)) throw new Error(`${real} belongs to the system`);
    await promisify(execFile)('chcon', buildChconArgs(real, level), { signal });
  } catch (cause) {
    signal?.throwIfAborted();
    const error = errorMessage(cause).slice(0, ERROR_CHARS_MAX);
    log.warn({ task: taskId, path, error }, 'bind mount not relabelled');
  }
}
