import { mkdir, stat } from 'node:fs/promises';
import type { Logger } from '../../../base/logger.ts';
import { isEngineTooOld } from '../../../model/host-minimums.ts';
import { createProblem, formatProblem } from '../../../model/problem-texts.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { failed, rejected } from '../../core/runtime-error.ts';
import { missingFields } from '../wire/api-versions.ts';
import { engineVersionJson } from '../wire/inspect-json.ts';
import type { EngineClient } from './engine-client.ts';

/**
 * Handles the fields of a task that its engine is too old for.
 *
 * @throws RuntimeError RUNTIME_REJECTED if the task must not run without one of them, or the engine is below the minimum.
 */
export async function handleMissingFields(
  client: EngineClient,
  task: RuntimeTask,
  log: Logger,
): Promise<void> {
  const apiVersion = await client.apiVersion();
  if (isEngineTooOld(apiVersion, await client.isPodman()))
    throw rejected(formatProblem(createProblem('engine_old', { apiVersion })));
  const missing = missingFields(task, apiVersion);
  // The newest one comes last, so one upgrade is enough.
  const needed = missing.findLast(([, , , otherwise]) => otherwise === 'reject');
  if (needed !== undefined) {
    const [option, api, docker] = needed;
    const { Version: version } = await client.call(engineVersionJson, { path: '/version' });
    throw rejected(
      writeReason('oldEngine', {
        option,
        needed: `${docker} (API ${api})`,
        found: `${version} (API ${apiVersion})`,
      }),
    );
  }
  for (const [field, api, , otherwise] of missing) {
    if (otherwise === 'emulate') await createBindSources(task);
    else
      log.warn({ task: task.id, field, needs: api, apiVersion }, 'engine is too old for a field');
  }
}

export async function createBindSources({ container }: RuntimeTask): Promise<void> {
  for (const { type, source = '', bind } of container.mounts ?? []) {
    if (type !== 'bind' || bind?.createMountpoint !== true || !source.startsWith('/')) continue;
    // An existing source may be a file.
    await stat(source)
      .catch(() => mkdir(source, { recursive: true, mode: 0o755 }))
      .catch((error: Error) => {
        throw failed(`the source of a bind mount cannot be created: ${error.message}`);
      });
  }
}
