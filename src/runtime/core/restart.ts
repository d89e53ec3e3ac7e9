import type { TaskObject } from '../../base/service-model.js';
import type { RuntimeTask } from './runtime.js';

/** Docker's default. */
const RESTART_DELAY_MS = 5000;

/** A task is stored at most this long after the leader has chosen its start time. */
const COMMIT_MS_MAX = 1000;

/** Restart times kept for policies that limit attempts within a window. */
export const RESTARTS_REMEMBERED_MAX = 100;

/**
 * When a task that ended may be restarted by its own node; `undefined`: never.
 *
 * @param restartsMs Times of earlier restarts, oldest first.
 */
export function restartAtMs(
  task: Pick<TaskObject, 'spec' | 'jobIteration'>,
  hasFailed: boolean,
  restartsMs: readonly number[],
  nowMs: number,
): number | undefined {
  const {
    condition = 'any',
    delayMs = RESTART_DELAY_MS,
    maxAttempts = 0,
    windowMs = 0,
  } = task.spec.restart ?? {};
  const isJob = task.jobIteration !== undefined;
  if (condition === 'none') return undefined;
  if (!hasFailed && (isJob || condition === 'on-failure')) return undefined;
  if (maxAttempts > 0) {
    const counted =
      windowMs > 0 ? restartsMs.filter((atMs) => atMs > nowMs - windowMs) : restartsMs;
    if (counted.length >= Math.min(maxAttempts, RESTARTS_REMEMBERED_MAX)) return undefined;
  }
  return nowMs + delayMs;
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
  const delayMs = spec.restart?.delayMs ?? RESTART_DELAY_MS;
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
