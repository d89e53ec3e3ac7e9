import { compareTaskStates, isTerminal, type TaskObject } from '../../../model/service-model.js';
import type { TaskId } from '../../../model/swarm-model.js';
import type { Draft } from './draft.js';
import { isFinished, isWanted, slotRows } from './task-state.js';

/**
 * Removes ended tasks that are marked for removal, and the oldest of each slot beyond the history
 * limit.
 */
export function reap(draft: Draft, kept: ReadonlySet<TaskId>): void {
  for (const task of [...draft.tasks.values()])
    if (task.desiredState === 'remove' && isFinished(task)) draft.remove(task);
  const limit = limitOf(draft);
  if (limit < 0) return;
  for (const rows of slotRows(draft).values()) {
    let beyond = rows.length - limit;
    // Keep the newest task: it shows the state of the slot and whether to restart it.
    for (const task of rows.slice(0, -1)) {
      if (beyond <= 0) break;
      if (!isRemovable(draft, task) || kept.has(task.id)) continue;
      draft.remove(task);
      beyond--;
    }
  }
}

/** The restart policy counts attempts by existing tasks, so these must be kept. */
function limitOf({ service, scope }: Draft): number {
  const { maxAttempts = 0 } = service.spec.task.restart ?? {};
  if (maxAttempts > 0) return maxAttempts + 1;
  return scope.view.isTaskTableFull ? 1 : scope.view.taskHistoryRetentionLimit;
}

function isRemovable({ service }: Draft, task: TaskObject): boolean {
  const { state } = task.status;
  // Completed tasks record the progress of a job.
  if (task.jobIteration !== undefined && state === 'complete')
    return task.jobIteration !== service.job?.iteration;
  const willNeverRun = compareTaskStates(state, 'assigned') < 0 && !isWanted(task);
  return isTerminal(state) || willNeverRun;
}
