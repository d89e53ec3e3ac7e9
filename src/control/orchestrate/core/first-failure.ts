import type { TaskObject } from '../../../model/service-model.ts';
import { isFailedState } from '../../../model/task-predicates.ts';

/** A run of this length ends a crash loop. A database can spend minutes on recovery before it fails again. */
const STABLE_MS = 600_000;

const wasStable = ({ status, endedAtMs = 0, runningAtMs = endedAtMs }: TaskObject) =>
  status.state === 'complete' || endedAtMs - runningAtMs >= STABLE_MS;

/** Scaling and forced updates change `specVersion`, but not the program. */
const isSameProgram = (a: TaskObject, b: TaskObject) =>
  a.specVersion === b.specVersion ||
  JSON.stringify(a.spec.container) === JSON.stringify(b.spec.container);

/**
 * Returns the task that began the slot's most recent crash loop. Its log usually has the cause, while its successors
 * fail on what it left behind. The result depends on the history alone, so it survives an election, and it expires
 * when the rest of the loop has left the history.
 *
 * @param rows The tasks of one slot, oldest first.
 */
export function findFirstFailure(rows: readonly TaskObject[]): TaskObject | undefined {
  let found: TaskObject | undefined;
  let candidate: TaskObject | undefined;
  for (const task of rows) {
    const { state } = task.status;
    if (candidate && (wasStable(task) || !isSameProgram(candidate, task))) candidate = undefined;
    if (candidate && isFailedState(state)) found = candidate;
    // A rejected task has no log.
    if (state === 'failed') candidate ??= task;
  }
  return found;
}
