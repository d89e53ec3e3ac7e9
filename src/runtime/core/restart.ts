import {
  firstDelayMs,
  isAttempt,
  plannedDelayMs,
  RECOVERED_MS,
} from '../../model/restart-delay.ts';
import { compareTaskStates, type TaskObject, type TaskStatus } from '../../model/service-model.ts';
import type { RuntimeTask } from './runtime.ts';

/** A task is stored at most this long after the leader has chosen its start time. */
const COMMIT_MS_MAX = 1000;

/** Restart times kept for policies that limit attempts within a window. */
export const RESTARTS_REMEMBERED_MAX = 100;

/**
 * Returns whether a task that ended may be restarted by its own node.
 *
 * @param restartsMs Times of earlier restarts, oldest first.
 */
export function mayRestart(
  task: Pick<TaskObject, 'spec' | 'jobIteration'>,
  hasFailed: boolean,
  restartsMs: readonly number[],
  nowMs: number,
): boolean {
  const { condition = 'any', maxAttempts = 0, windowMs = 0 } = task.spec.restart ?? {};
  const isJob = task.jobIteration !== undefined;
  if (condition === 'none') return false;
  if (!hasFailed && (isJob || condition === 'on-failure')) return false;
  const counted = windowMs > 0 ? restartsMs.filter((atMs) => atMs > nowMs - windowMs) : restartsMs;
  return maxAttempts === 0 || counted.length < Math.min(maxAttempts, RESTARTS_REMEMBERED_MAX);
}

export const describeAttempt = (task: TaskObject): RuntimeTask['attempt'] =>
  isAttempt(task) ? { mayComplete: !mayRestart(task, false, [], 0) } : undefined;

/**
 * Returns whether a task is the current attempt of a crash loop that goes on.
 *
 * @param status The task's status on this node.
 */
export function isBackingOff(
  task: TaskObject,
  status: TaskStatus | undefined,
  wallMs: number,
): boolean {
  const hasRecovered = status?.state === 'running' && wallMs - status.atMs >= RECOVERED_MS;
  return isAttempt(task) && !hasRecovered && compareTaskStates(task.desiredState, 'shutdown') < 0;
}

/**
 * Describes a task that replaces a crashed one; `undefined` for others. Managers give a start time to replacements only,
 * and apply the restart delay unless the task was moved from a node that is drained or down.
 *
 * @param assigned All tasks of this node.
 * @param wallMs This node's time, which may differ from the leader's.
 */
export function restartOf(
  task: TaskObject,
  assigned: readonly TaskObject[],
  wallMs: number,
): RuntimeTask['restart'] {
  const { startsAtMs, createdAtMs, spec } = task;
  const delayMs = Math.max(firstDelayMs(spec.restart), plannedDelayMs(task));
  if (startsAtMs === undefined || startsAtMs - createdAtMs <= delayMs - COMMIT_MS_MAX)
    return undefined;
  const isDue = task.desiredState !== 'ready';
  // Scaling changes `specVersion` too, so the specs are compared.
  const text = JSON.stringify(spec);
  return {
    dueInMs: isDue ? 0 : Math.max(0, Math.min(delayMs, startsAtMs - wallMs)),
    hasRunHere: assigned.some(
      (other) =>
        other.serviceId === task.serviceId &&
        other.status.container !== undefined &&
        (other.specVersion === task.specVersion || JSON.stringify(other.spec) === text),
    ),
  };
}
