import { isBackingOff } from '../../../model/restart-delay.js';
import { compareTaskStates } from '../../../model/service-model.js';
import type { AssignedTask } from '../../wire/task-model.js';
import type { AssignmentTables } from './assignments.js';

const isStopped = (task: AssignedTask) => compareTaskStates(task.desiredState, 'shutdown') >= 0;

/** Returns the keys of the rows that were added, replaced or removed. */
function changedIds<Id>(before: ReadonlyMap<Id, unknown>, after: ReadonlyMap<Id, unknown>): Id[] {
  if (before === after) return [];
  return [...before.keys(), ...after.keys()].filter((id) => before.get(id) !== after.get(id));
}

/**
 * Returns whether a change is only the progress of crash loops, and the removal of stopped tasks. An agent that starts
 * from the tables before such a change repeats an attempt at worst.
 */
export function differsOnlyInRestarts(before: AssignmentTables, after: AssignmentTables): boolean {
  const { version: _, tasks, attachments, ...others } = after;
  const names = Object.keys(others) as (keyof typeof others)[];
  if (names.some((name) => before[name] !== others[name])) return false;
  const attempts = [...before.tasks.values(), ...tasks.values()].filter(isBackingOff);
  const ofAttempts = new Set(
    attempts.flatMap(({ networks }) => networks.map(({ attachmentId }) => attachmentId)),
  );
  return (
    changedIds(before.attachments, attachments).every((id) => ofAttempts.has(id)) &&
    changedIds(before.tasks, tasks).every((id) => {
      const task = tasks.get(id);
      return task === undefined
        ? isStopped(before.tasks.get(id) as AssignedTask)
        : isBackingOff(task);
    })
  );
}

/** Returns whether no attempt of a crash loop is to run. Two such tables that differ only in restarts start the same tasks. */
export const isBetweenAttempts = ({ tasks }: AssignmentTables) =>
  [...tasks.values()].every(
    (task) => !isBackingOff(task) || isStopped(task) || task.desiredState === 'ready',
  );
