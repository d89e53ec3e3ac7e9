import { readDevices } from '../../../model/devices.ts';
import { graceOf } from '../../../model/lasting-data.ts';
import { firstDelayMs, nextDelayMs, plannedDelayMs } from '../../../model/restart-delay.ts';
import { isTerminal, type TaskObject } from '../../../model/service-model.ts';
import { lacksDevices } from './devices.ts';
import type { Draft } from './draft.ts';
import { keepAfterExit, keepAfterMove, wasServing } from './kept-versions.ts';
import { Outdated } from './outdated.ts';
import { findPredecessor } from './serving.ts';
import { findStoppingWriter } from './single-writers.ts';
import { awaitsOrder, awaitsWithdrawal, repeatSwitchover } from './switchovers.ts';
import { isDown, isFinished, isInvalid, isWanted, keyOf, placeOf, slotRows } from './task-state.ts';

/**
 * A replacement waits at most this long for the previous task to stop, or its stop grace period if
 * that is longer.
 */
const PREDECESSOR_MS_MAX = 60_000;
/** Added to the grace period for the kill and its report. */
const STOP_MARGIN_MS = 10_000;

/**
 * Stops a task that has ended or whose node is unavailable, and creates its replacement if the
 * restart policy allows it.
 */
export function restart(draft: Draft, task: TaskObject, rows: readonly TaskObject[]): void {
  const { nowMs } = draft;
  if (awaitsWithdrawal(draft, task)) return;
  if (task.desiredState === 'ready' && isTerminal(task.status.state)) {
    // The task failed before its start time: wait for the restart delay.
    const startsAtMs = startTimeMs(draft, task);
    if (startsAtMs > nowMs) {
      draft.wakeAt(startsAtMs);
      return;
    }
  }
  draft.atomically(() => {
    draft.desire(task, 'shutdown');
    // Stopping one task of a switchover can stop the other.
    const others = rows.flatMap(({ id }) => (id !== task.id && draft.tasks.get(id)) || []);
    if (isReplaced(draft, task, others) || !shouldRestart(draft, task, rows)) return;
    const node = draft.nodeOf(task);
    const isOutdated = new Outdated(draft).has(task);
    // The restart delay applies to failed tasks, not to tasks moved from their node.
    const isHeld = !isDown(node) && draft.cluster?.findHeldNode(draft, keyOf(task)) === node?.id;
    const isMoved = (isInvalid(node) && !isHeld) || draft.isNoncompliant(task);
    const delayMs = isMoved ? 0 : delayAfterMs(draft, task);
    draft.create({
      ...placeOf(task),
      desiredState: 'ready',
      startsAtMs: nowMs + delayMs,
      predecessor: findPredecessor(draft, others),
      switchover: repeatSwitchover(draft, task),
      like: (isMoved ? keepAfterMove : keepAfterExit)(draft, task),
      // A worker that has finished its run has no clients to serve meanwhile.
      hasServed: task.status.state !== 'complete' && !isOutdated && wasServing(draft, task),
      standsInFor: draft.standby.has(keyOf(task)) ? task.standsInFor : undefined,
    });
  });
}

/** Each task carries its own delay, so the back-off needs no history and survives an election. */
function delayAfterMs(draft: Draft, task: TaskObject): number {
  const { endedAtMs = draft.nowMs, runningAtMs = endedAtMs } = task;
  const delayMs = isUpdated(draft, task) ? 0 : plannedDelayMs(task);
  const isComplete = task.status.state === 'complete';
  return nextDelayMs(task.spec, { delayMs, ranMs: endedAtMs - runningAtMs, isComplete });
}

/** Any update of the service ends the back-off, also one that replaces no task. */
const isUpdated = ({ service }: Draft, { specVersion, keptAt = specVersion }: TaskObject) =>
  keptAt !== service.specVersion;

/**
 * Returns whether the slot has another active task. During a start-first update, the outdated task that
 * still serves does not replace the new one.
 */
function isReplaced({ service }: Draft, task: TaskObject, others: readonly TaskObject[]): boolean {
  const isCurrent = task.specVersion === service.specVersion;
  return others.some(
    (other) =>
      other.jobIteration === task.jobIteration &&
      isWanted(other) &&
      (!isCurrent || other.specVersion === service.specVersion),
  );
}

/** Starts ready tasks when their delay has passed and the previous task has stopped. */
export function startReady(draft: Draft): void {
  const slots = slotRows(draft);
  for (const task of draft.tasks.values()) {
    if (task.desiredState !== 'ready' || isTerminal(task.status.state)) continue;
    if ((draft.isScheduled && task.status.state !== 'ready') || awaitsOrder(draft, task)) continue;
    if (findStoppingWriter(draft, task) !== undefined) continue;
    const startsAtMs = Math.max(
      startTimeMs(draft, task),
      predecessorsDeadlineMs(draft, task, slots),
      draft.cluster?.findStartMs(task) ?? 0,
    );
    if (startsAtMs > draft.nowMs) draft.wakeAt(startsAtMs);
    else draft.desire(task, draft.isJob ? 'complete' : 'running');
  }
}

/** Limits the wait to the intended delay even if the previous leader's clock was ahead. */
export function startTimeMs(draft: Draft, task: TaskObject): number {
  const limitMs = isUpdated(draft, task) ? firstDelayMs(task.spec.restart) : Infinity;
  const sinceMs = Math.min(task.createdAtMs, draft.scope.firstSeenMs(task));
  return sinceMs + Math.min(plannedDelayMs(task), limitMs);
}

/** Returns how long other tasks wait for this one to stop. */
export const stopLimitMs = (task: TaskObject): number =>
  Math.max(PREDECESSOR_MS_MAX, graceOf(task).graceMs + STOP_MARGIN_MS);

/** Deadline of the wait for stopping tasks in the slot. */
function predecessorsDeadlineMs(
  draft: Draft,
  task: TaskObject,
  slots: ReadonlyMap<unknown, readonly TaskObject[]>,
): number {
  let endMs = 0;
  for (const other of slots.get(keyOf(task)) ?? []) {
    if (isWanted(other) || isFinished(other) || isDown(draft.nodeOf(other))) continue;
    // A task on standby does not stop before its replacement starts.
    if (draft.standby.get(keyOf(other))?.id === other.id) continue;
    const limitMs = stopLimitMs(other);
    // A successor may have been created long before its predecessor was told to stop.
    const seenMs = draft.scope.firstSeenMs(task.switchover ? other : task);
    // A task that seems far overdue to a new leader predates a step of the clock, or a time without any leader.
    const isDated = !task.switchover && seenMs - task.createdAtMs < 2 * limitMs;
    const sinceMs = isDated ? Math.min(task.createdAtMs, seenMs) : seenMs;
    endMs = Math.max(endMs, sinceMs + limitMs);
  }
  return endMs;
}

/**
 * Returns whether the restart policy allows a replacement.
 * @param rows All tasks of its slot.
 */
export function shouldRestart(
  draft: Draft,
  task: TaskObject,
  rows: readonly TaskObject[],
): boolean {
  const { condition = 'any', maxAttempts = 0, windowMs = 0 } = task.spec.restart ?? {};
  if (condition === 'none') return false;
  const isComplete = task.status.state === 'complete';
  if (isComplete && (condition === 'on-failure' || draft.isJob)) return false;
  const node = draft.nodeOf(task);
  // The loss of a device is no failure of the task, and uses up no attempt.
  if (maxAttempts === 0 || (node !== undefined && lacksDevices(node, task.spec))) return true;
  const hasDevices = readDevices(task.spec).names.length > 0;
  // The reaper keeps the tasks that this count needs, so every leader gets the same result.
  const attempts = rows.filter(
    (row) => row.specVersion === task.specVersion && row.jobIteration === task.jobIteration,
  );
  const restarts = attempts
    .slice(1)
    .filter((_, i) => !hasDevices || attempts[i]?.status.state !== 'shutdown')
    .filter(({ movedFrom }) => movedFrom === undefined);
  if (windowMs === 0) return restarts.length < maxAttempts;
  const endedAtMs = task.endedAtMs ?? draft.nowMs;
  const recent = restarts.filter(
    ({ createdAtMs }) => createdAtMs > endedAtMs - windowMs && createdAtMs <= endedAtMs,
  );
  return recent.length < maxAttempts;
}
