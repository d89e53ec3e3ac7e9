import { execFile } from 'node:child_process';
import { realpath } from 'node:fs/promises';
import { promisify } from 'node:util';
import { errorMessage } from '../../../base/error.js';
import { buildChconArgs, hasSelinux, SHARED_LEVEL } from '../../../base/io/selinux.js';
import type { Logger } from '../../../base/logger.js';
import { isSystemPath } from '../../../model/relabel.js';
import type { RuntimeTask } from '../../core/runtime.js';
import { engineInfoJson } from '../wire/inspect-json.js';
import type { EngineClient } from './engine-client.js';
import { createBindSources } from './old-engine.js';
import { planRelabelling } from './relabel-plan.js';

/** chcon reports each file that it cannot label. */
const ERROR_CHARS_MAX = 500;

/**
 * Applies `:z` and `:Z` to a task's bind mounts, if the engine confines containers. A failure is only logged, because
 * the policy may allow the access anyway, as it can for /etc or NFS.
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
  for (const { path, level = SHARED_LEVEL } of plan.sources)
    try {
      const real = await realpath(path);
      if (isSystemPath(real)) throw new Error(`${real} belongs to the system`);
      await promisify(execFile)('chcon', buildChconArgs(real, level), { signal });
    } catch (cause) {
      signal.throwIfAborted();
      const error = errorMessage(cause).slice(0, ERROR_CHARS_MAX);
      log.warn({ task: task.id, path, error }, 'bind mount not relabelled');
    }
  return plan.task;
}
