import { isAttempt } from '../../../model/restart-delay.ts';
import { compareTaskStates } from '../../../model/service-model.ts';
import type { AssignedTask } from '../../wire/task-model.ts';
import type { AssignmentTables } from './assignments.ts';

const isStopped = (task: AssignedTask) => compareTaskStates(task.desiredState, 'shutdown') >= 0;
const isToRun = (task: AssignedTask) => task.desiredState !== 'ready' && !isStopped(task);

/** Returns the keys of the rows that were added, replaced or removed. */
function changedIds<Id>(before: ReadonlyMap<Id, unknown>, after: ReadonlyMap<Id, unknown>): Id[] {
  if (before === after) return [];
  return [...before.keys(), ...after.keys()].filter((id) => before.get(id) !== after.get(id));
}

/**
 * Returns when new tables must replace the saved ones. Only the attempts of crash loops and the removal of stopped tasks
 * can wait: `late` while such an attempt is to run, since it may stay up, and else `never`.
 *
 * Any change of a task that is saved as one to run is urgent. So the saved tables start no task that the new ones would
 * not start, nor any with older claims on its data, and an attempt that has stayed up counts as an ordinary task.
 */
export function chooseSaveTime(
  saved: AssignmentTables,
  after: AssignmentTables,
): 'now' | 'late' | 'never' {
  const { version: _, tasks, attachments, grantLists: __, ...others } = after;
  const names = Object.keys(others) as (keyof typeof others)[];
  if (names.some((name) => saved[name] !== others[name])) return 'now';
  // Lists change whenever a task ends anywhere. The agent asks for a save when one makes it reject a record.
  const ids = changedIds(saved.tasks, tasks);
  const old = ids.flatMap((id) => saved.tasks.get(id) ?? []);
  const current = ids.flatMap((id) => tasks.get(id) ?? []);
  const attachmentIds = new Set(
    [...old, ...current].flatMap(({ networks }) => networks.map((one) => one.attachmentId)),
  );
  const canWait =
    old.every((task) => isStopped(task) || (isAttempt(task) && !isToRun(task))) &&
    current.every((task) => isAttempt(task) && task.switchover === undefined) &&
    changedIds(saved.attachments, attachments).every((id) => attachmentIds.has(id));
  if (!canWait) return 'now';
  return current.some(isToRun) ? 'late' : 'never';
}
