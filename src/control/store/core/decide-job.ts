/** These rules keep the runs of scheduled jobs. They know no calendar: the leader names each due time. */
import { hasSchedule } from '../../../model/job-schedule.ts';
import { addSpan, cutSpans, hasRun } from '../../../model/run-spans.ts';
import {
  compareTaskStates,
  isTerminal,
  type JobSchedule,
  type JobStatus,
  type ServiceObject,
  type ServiceSpec,
  type TaskObject,
} from '../../../model/service-model.ts';
import { canonicalJson } from '../../../model/spec-changes.ts';
import { type CommandOf, change, type Decision, touched } from './decision.ts';
import { notFound, precondition } from './refuse.ts';
import type { ReadonlyState } from './state.ts';

/** A forced update forgets the due times that are further ahead than this. Less may be the skew between managers. */
const SKEW_MS_MAX = 60_000;

/**
 * Returns the status of a job's last run, if that had this spec and no later run has reached a node. A stack's rollback
 * restores it, because an old migration must not run again only because its successor was withdrawn.
 */
export function withdrawRun(
  state: ReadonlyState,
  { id, job }: ServiceObject,
  spec: ServiceSpec,
): JobStatus | undefined {
  if (!job || job.schedule || hasSchedule(spec)) return undefined;
  const reached = state
    .pick('task', state.tasksOfService(id))
    .filter(({ status }) => compareTaskStates(status.state, 'assigned') >= 0);
  const iteration = reached.reduce((last, task) => Math.max(last, task.jobIteration ?? 0), -1);
  const run = reached.filter(({ jobIteration }) => jobIteration === iteration);
  const isOver = (task: TaskObject) =>
    isTerminal(task.status.state) &&
    task.desiredState !== 'remove' &&
    canonicalJson(task.spec) === canonicalJson(spec.task);
  if (run.length === 0 || iteration >= job.iteration || !run.every(isOver)) return undefined;
  const lastExecutionMs = run.reduce((ms, task) => Math.min(ms, task.createdAtMs), Infinity);
  return { iteration, lastExecutionMs };
}

/** Returns the status of a job that gets this spec. Each new spec runs a job, unless it has a schedule. */
export function respecifyJob(
  state: ReadonlyState,
  spec: ServiceSpec,
  before: ServiceObject | undefined,
  atMs: number,
): JobStatus {
  const job = before?.job;
  if (!hasSchedule(spec))
    return { iteration: job === undefined ? 0 : job.iteration + 1, lastExecutionMs: atMs };
  if (before === undefined || job?.schedule === undefined) {
    const isRunning = before !== undefined && hasUnfinishedTask(state, before);
    const schedule = {
      handledMs: atMs,
      isRunning,
      failedRuns: 0,
      ranSpans: [],
    };
    return { iteration: 0, lastExecutionMs: atMs, ...job, schedule };
  }
  const isForced = (spec.task.forceUpdate ?? 0) > (before.spec.task.forceUpdate ?? 0);
  const schedule = isForced ? forgetFuture(job.schedule, atMs) : job.schedule;
  const isSameCalendar = ['shoal.schedule', 'shoal.schedule.timezone'].every(
    (name) => spec.labels[name] === before.spec.labels[name],
  );
  if (isSameCalendar) return { ...job, schedule };
  // The past times of a new calendar were never due, and those that the old one skipped no longer matter.
  const { skippedMs: _, ...rest } = schedule;
  return { ...job, schedule: { ...rest, handledMs: Math.max(schedule.handledMs, atMs) } };
}

/** Lets the due times that ran early, under a clock that was ahead, run again. */
function forgetFuture(schedule: JobSchedule, atMs: number): JobSchedule {
  const { handledMs, ranSpans } = schedule;
  if (Math.max(handledMs, ranSpans.at(-1)?.[1] ?? 0) - atMs <= SKEW_MS_MAX) return schedule;
  return {
    ...schedule,
    handledMs: Math.min(handledMs, atMs),
    ranSpans: cutSpans(ranSpans, atMs),
  };
}

function hasUnfinishedTask(state: ReadonlyState, { id }: ServiceObject): boolean {
  return state.pick('task', state.tasksOfService(id)).some((one) => !isTerminal(one.status.state));
}

/** Starts or skips the run of a due time. None is run twice, whichever leader names it. */
export function handleDueTime(state: ReadonlyState, command: CommandOf<'job_due'>): Decision {
  const { id, dueMs, isSkipped, isNext, atMs } = command;
  const found = findCurrent(state, command);
  if (found === undefined || !(dueMs > found.before.handledMs)) return { id, changes: [] };
  const { row, job, before } = found;
  const schedule = { ...before, handledMs: dueMs };
  if (isSkipped || hasRun(before.ranSpans, dueMs))
    return withJob(state, row, { ...job, schedule: { ...schedule, skippedMs: dueMs } });
  const { handledMs, isRunning, replacedRuns = 0 } = before;
  const recorded = {
    ...schedule,
    ranSpans: addSpan(before.ranSpans, [isNext ? handledMs : dueMs, dueMs]),
    ...(isRunning && { replacedRuns: replacedRuns + 1 }),
  };
  return withJob(state, row, startRun(job, recorded, dueMs, atMs));
}

export function rewindSchedule(state: ReadonlyState, command: CommandOf<'job_rewind'>): Decision {
  const { id, handledMs } = command;
  const found = findCurrent(state, command);
  if (found === undefined || !(handledMs < found.before.handledMs)) return { id, changes: [] };
  const { row, job, before } = found;
  const { skippedMs: _, ...rest } = before;
  return withJob(state, row, { ...job, schedule: { ...rest, handledMs } });
}

/** Returns the job of a leader's command, unless a run has begun or the spec has changed since. */
function findCurrent(state: ReadonlyState, command: CommandOf<'job_due' | 'job_rewind'>) {
  const row = state.row('service', command.id);
  const job = row?.job;
  const isCurrent =
    row?.specVersion === command.specVersion && job?.iteration === command.iteration;
  return isCurrent && job.schedule ? { row, job, before: job.schedule } : undefined;
}

export function runJob(state: ReadonlyState, { id, atMs }: CommandOf<'job_run'>): Decision {
  const row = state.row('service', id);
  if (row === undefined || row.pendingDelete === true) throw notFound('service', id);
  const { job, spec } = row;
  if (job?.schedule === undefined)
    throw precondition(
      `service ${spec.name} is no job with a schedule: use 'shoal service update --force ${spec.name}'`,
    );
  if (job.schedule.isRunning)
    throw precondition(`the last run of ${spec.name} has not ended: try again when it has`);
  return withJob(state, touched(state, row, atMs), startRun(job, job.schedule, atMs, atMs));
}

function startRun(job: JobStatus, before: JobSchedule, dueMs: number, atMs: number): JobStatus {
  const { skippedMs: _, ...rest } = before;
  const schedule = { ...rest, isRunning: true, dueMs };
  return { iteration: job.iteration + 1, lastExecutionMs: atMs, schedule };
}

export function endRun(state: ReadonlyState, command: CommandOf<'job_end'>): Decision {
  const { id, iteration, hasFailed, atMs } = command;
  const row = state.row('service', id);
  const job = row?.job;
  if (row === undefined || job?.iteration !== iteration || job.schedule?.isRunning !== true)
    return { id, changes: [] };
  const failedRuns = hasFailed ? job.schedule.failedRuns + 1 : 0;
  const { replacedRuns: _, ...completed } = job.schedule;
  const kept = hasFailed ? job.schedule : completed;
  const schedule = { ...kept, isRunning: false, endedAtMs: atMs, failedRuns };
  return withJob(state, row, { ...job, schedule });
}

/** The leader's commands keep the service's version, so that a concurrent update is not out of sequence. */
function withJob(state: ReadonlyState, row: ServiceObject, job: JobStatus): Decision {
  return { id: row.id, changes: [change(state, 'service', row.id, { ...row, job })] };
}
