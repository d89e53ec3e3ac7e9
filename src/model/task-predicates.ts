/** The questions that many parts ask about a task. */
import { isTerminal, type TaskObject } from './service-model.ts';
import { isSuspended } from './updates/switchover.ts';

type Task = Pick<TaskObject, 'desiredState' | 'status'>;

/** The managers have not told the task to stop. It may have ended all the same. A job's task is meant to `complete`. */
export const isWanted = ({ desiredState }: Pick<Task, 'desiredState'>): boolean =>
  !isTerminal(desiredState) || desiredState === 'complete';

/** The task is wanted and has not ended. */
export const isLive = (task: Task): boolean => isWanted(task) && !isTerminal(task.status.state);

/** The task is running, and has not been told to stop. */
export const isServing = (task: Task): boolean => isWanted(task) && task.status.state === 'running';

/** As `isServing`, but only for a task that is meant to keep running: not a job's, and not one that waits to be started. */
export const isSteady = ({
  status,
  desiredState,
}: {
  readonly status: { readonly state: string };
  readonly desiredState: string;
}): boolean => status.state === 'running' && desiredState === 'running';

/** The task is being prepared, and its predecessor has not been asked to give way. */
export const awaitsSwitch = ({ switchover }: Pick<TaskObject, 'switchover'>): boolean =>
  switchover !== undefined && switchover.stage !== 'switch';

/** The task is live, and is the one of a switchover that should be serving now. */
export const isOnDuty = (task: Task & Pick<TaskObject, 'switchover'>): boolean =>
  isLive(task) &&
  !isSuspended(task.status) &&
  !(task.desiredState === 'ready' && awaitsSwitch(task));

/** The task's program has failed, or could not be started. It takes the state, so that it serves Docker's JSON too. */
export const isFailedState = (state: string): boolean => state === 'failed' || state === 'rejected';
