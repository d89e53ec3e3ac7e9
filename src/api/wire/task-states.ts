import type { TaskObject } from '../../model/service-model.ts';
import { isWanted } from '../../model/task-predicates.ts';
import { isSuspended } from '../../model/updates/switchover.ts';

/** Docker has no suspended task. Its clients see one as the stopped task of a stop-first update. */
export function readShownStates(task: TaskObject) {
  const { desiredState, status } = task;
  if (!isSuspended(status)) return { state: status.state, desiredState };
  return { state: 'shutdown', desiredState: isWanted(task) ? 'shutdown' : desiredState } as const;
}
