/** Stops the tasks of an outdated node, so that the agent starts them again in place. */
import { join } from 'node:path';
import * as z from 'zod';
import { taskJournalPath } from '../agent/tasks/node-tasks.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import { parseJson } from '../base/json.ts';
import type { Logger } from '../base/logger.ts';
import { ASSIGNMENTS_NAME } from '../control/dispatch/index.ts';
import { savedTasks } from '../control/index.ts';
import { type Runtime, stopForShutdown } from '../runtime/index.ts';
import { keepOriginal } from './node-originals.ts';

const assignmentsSchema = z.object({
  tasks: z.object({
    put: z.array(
      z.object({
        id: z.string(),
        jobIteration: z.unknown().optional(),
        spec: z.object({ restart: z.object({ condition: z.string().optional() }).optional() }),
      }),
    ),
  }),
});

/**
 * Stops each task with its signal and grace period, and ends its supervisor or sandbox.
 *
 * A task that failed would be replaced, perhaps on another node and so without its data. It is therefore saved as
 * suspended: the agent resumes it with the same ID, container and volumes, and needs no manager for that. Only a job, or a
 * task with the restart condition `none`, must not run twice. It fails, as in a reboot.
 */
export async function suspendTasks(
  dataDir: string,
  runtimes: readonly Runtime[],
  log: Logger,
): Promise<void> {
  const runOnce = listRunOnce(dataDir);
  keepOriginal(dataDir, 'tasks.json');
  await stopForShutdown({
    runtimes,
    tasks: await savedTasks(dataDir),
    journalPath: taskJournalPath(dataDir),
    resumes: (id) => !runOnce.has(id),
    log,
  });
  for (const runtime of runtimes)
    for (const { id, state, isReleased } of await runtime.list())
      if (state !== 'running' && !isReleased) await runtime.releaseTask(id);
}

/** A manager with autolock has encrypted these fields, so all its tasks resume. */
function listRunOnce(dataDir: string): ReadonlySet<string> {
  const file = parseJson(readOrEmpty(join(dataDir, ASSIGNMENTS_NAME)));
  const tasks = assignmentsSchema.safeParse(file).data?.tasks.put ?? [];
  return new Set(
    tasks.flatMap(({ id, jobIteration, spec }) =>
      jobIteration !== undefined || spec.restart?.condition === 'none' ? id : [],
    ),
  );
}
