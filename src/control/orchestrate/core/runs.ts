/** Starts and ends the runs of scheduled jobs. A run is one iteration of the job. */
import { findLastDueMs, findNextDueMs } from '../../../model/cron.ts';
import { findUnrunMs, readCalendar } from '../../../model/job-schedule.ts';
import { readLabel } from '../../../model/labels.ts';
import { isTerminal, type JobSchedule, type TaskObject } from '../../../model/service-model.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { hasReturnedTask } from './cut-off.ts';
import { lacksDevices } from './devices.ts';
import type { Draft } from './draft.ts';
import { isAllowed } from './outdated.ts';
import { findUnfitNodes } from './runtimes.ts';
import { isInvalid, isOfIteration, isWanted, slotRows } from './task-state.ts';

/** The leader's timers do not follow a step of the wall clock, so it looks at that clock this often. */
const CLOCK_CHECK_MS = 60_000;
/** The clocks of managers may differ by this much without a step. */
const SKEW_MS_MAX = 10_000;

/** @param reconcileJob Creates and replaces the tasks of the present iteration. */
export function reconcileRuns(draft: Draft, schedule: JobSchedule, reconcileJob: () => void): void {
  const { id, job } = draft.service;
  completeRollback(draft);
  if (rewind(draft, schedule)) return;
  if (schedule.isRunning) {
    if (abandonLateRun(draft, schedule)) return;
    withdrawUnstarted(draft);
    reconcileJob();
    const outcome = findOutcome(draft);
    if (outcome !== undefined) {
      const hasFailed = outcome === 'failed';
      // The next pass sees that the run has ended, and handles a due time that has waited.
      draft.push({ kind: 'job_end', id, iteration: job?.iteration ?? 0, hasFailed });
      return;
    }
  }
  handleDueTime(draft, { ...schedule, isRunning: schedule.isRunning || hasReturnedTask(draft) });
}

/** A rollback replaces no task of a scheduled job, so it is complete at once. */
function completeRollback(draft: Draft): void {
  const status = draft.service.updateStatus;
  if (status?.state !== 'rollback_started') return;
  draft.setUpdateStatus({
    ...status,
    state: 'rollback_completed',
    completedAtMs: draft.nowMs,
    message: writeReason('rolledBack'),
    verdict: { ...status.verdict, state: 'completed' },
  });
}

/** Follows a clock that has gone back behind due times without a run. @returns Whether it has done so. */
function rewind(draft: Draft, schedule: JobSchedule): boolean {
  const { id, job, spec, specVersion } = draft.service;
  const { wallMs } = draft.scope;
  const aheadMs = schedule.handledMs - wallMs;
  if (aheadMs <= SKEW_MS_MAX) return false;
  // A due time may have passed since the step.
  const afterMs = wallMs - Math.min(aheadMs, CLOCK_CHECK_MS);
  const calendar = readCalendar(spec.labels);
  const dueMs = findUnrunMs(calendar, schedule, afterMs);
  if (dueMs === undefined || dueMs > schedule.handledMs) return false;
  const handledMs = findLastDueMs(calendar, afterMs, dueMs - 1) ?? afterMs;
  draft.push({ kind: 'job_rewind', id, iteration: job?.iteration ?? 0, specVersion, handledMs });
  return true;
}

/** Ends a run as failed if none of its tasks has found a node within the deadline. @returns Whether it has done so. */
function abandonLateRun(draft: Draft, { dueMs }: JobSchedule): boolean {
  const { id, job, spec } = draft.service;
  const deadlineMs = readLabel('shoal.schedule.deadline', spec.labels);
  if (dueMs === undefined || !Number.isFinite(deadlineMs)) return false;
  const tasks = draft.tasks
    .values()
    .filter((task) => isOfIteration(draft, task))
    .toArray();
  if (tasks.some(({ status: { state } }) => state !== 'new' && state !== 'pending')) return false;
  const leftMs = dueMs + deadlineMs - draft.scope.wallMs;
  if (leftMs > 0) {
    draft.wakeAt(draft.nowMs + Math.min(leftMs, CLOCK_CHECK_MS));
    return false;
  }
  draft.atomically(() => {
    for (const task of tasks) draft.desire(task, 'remove');
    draft.push({ kind: 'job_end', id, iteration: job?.iteration ?? 0, hasFailed: true });
  });
  return true;
}

function handleDueTime(draft: Draft, { handledMs, isRunning }: JobSchedule): void {
  const { id, job, spec, specVersion } = draft.service;
  const overlap = readLabel('shoal.schedule.overlap', spec.labels);
  if (isRunning && overlap === 'wait') return;
  if (readLabel('shoal.rebuilt', draft.scope.view.clusterLabels)) return;
  const calendar = readCalendar(spec.labels);
  const { wallMs, recoveredAtMs } = draft.scope;
  const dueMs = findLastDueMs(calendar, handledMs, wallMs);
  const nextMs = findNextDueMs(calendar, handledMs);
  if (dueMs === undefined) {
    if (nextMs !== undefined) draft.wakeAt(draft.nowMs + Math.min(nextMs - wallMs, CLOCK_CHECK_MS));
    return;
  }
  const isSkipped =
    (isRunning && overlap === 'skip') ||
    // A recovery with a time in the future had a wrong clock.
    (dueMs < recoveredAtMs && recoveredAtMs <= wallMs) ||
    wallMs - dueMs > readLabel('shoal.schedule.deadline', spec.labels);
  draft.push({
    kind: 'job_due',
    id,
    iteration: job?.iteration ?? 0,
    specVersion,
    dueMs,
    isSkipped,
    ...(dueMs === nextMs && { isNext: true }),
  });
}

/**
 * A task of a run may start only after its node has reported it ready. Until then it certainly has not run, so another
 * one takes its place without a restart policy if its node is lost or the service is corrected.
 */
function withdrawUnstarted(draft: Draft): void {
  for (const task of [...draft.tasks.values()]) {
    if (task.desiredState !== 'ready' || isTerminal(task.status.state)) continue;
    const isOutdated = task.specVersion !== draft.service.specVersion;
    const isLost =
      task.nodeId !== undefined && (isInvalid(draft.nodeOf(task)) || draft.isNoncompliant(task));
    const isRetry = task.startsAtMs !== undefined;
    // A withdrawn retry ends its slot, so one that can still start stays.
    if (isRetry ? isOutdated && task.status.state === 'pending' : isOutdated || isLost)
      draft.desire(task, 'remove');
  }
}

/** Returns `undefined` while the run goes on. */
function findOutcome(draft: Draft): 'complete' | 'failed' | undefined {
  const { mode } = draft.service.spec;
  const slots = slotRows(draft)
    .values()
    .map((rows) => rows.filter((task) => isOfIteration(draft, task)))
    .filter((rows) => rows.length > 0)
    .toArray();
  const isComplete = ({ status }: TaskObject) => status.state === 'complete';
  if (slots.flat().some((task) => isWanted(task) && !isComplete(task))) return undefined;
  const isIncomplete =
    mode.kind === 'replicated-job'
      ? slots.length < mode.totalCompletions
      : slots.length === 0 || awaitsNode(draft, slots.flat());
  if (isIncomplete) return undefined;
  return slots.every((rows) => rows.some(isComplete)) ? 'complete' : 'failed';
}

/** Returns whether a node without a task may get one soon: after an election, or a restart of its agent. */
function awaitsNode(draft: Draft, tasks: readonly TaskObject[]): boolean {
  const isUnfit = findUnfitNodes(draft);
  const served = new Set(tasks.map(({ nodeId }) => nodeId));
  return [...draft.scope.view.nodes()].some(
    (node) =>
      !served.has(node.id) &&
      node.state !== 'down' &&
      node.spec.availability === 'active' &&
      isAllowed(draft, node) &&
      !isUnfit(node) &&
      !lacksDevices(node, draft.service.spec.task),
  );
}
