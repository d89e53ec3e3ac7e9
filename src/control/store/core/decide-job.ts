/** These rules keep the runs of scheduled jobs. They know no calendar: the leader names each due time. */
import { hasSchedule, SCHEDULE_LEVEL } from '../../../base/job-schedule.js';
import {
  isTerminal,
  type JobSchedule,
  type JobStatus,
  type ServiceObject,
  type ServiceSpec,
} from '../../../base/service-model.js';
import { type CommandOf, change, type Decision, touched } from './decision.js';
import { clusterLevel } from './level.js';
import { notFound, precondition } from './refuse.js';
import type { ReadonlyState } from './state.js';

/** A due time that is further ahead than this was handled by a leader with a wrong clock. */
const maxSkewMs = (state: ReadonlyState) => (clusterLevel(state) < 9 ? 3_600_000 : 60_000);

/** Returns the status of a job that gets this spec. Each new spec runs a job, unless it has a schedule. */
export function respecifyJob(
  state: ReadonlyState,
  spec: ServiceSpec,
  before: ServiceObject | undefined,
  atMs: number,
): JobStatus {
  const job = before?.job;
  if (!hasSchedule(spec) || clusterLevel(state) < SCHEDULE_LEVEL)
    return { iteration: job === undefined ? 0 : job.iteration + 1, lastExecutionMs: atMs };
  if (before === undefined || job?.schedule === undefined) {
    const isRunning = before !== undefined && hasUnfinishedTask(state, before);
    const schedule = { handledMs: atMs, isRunning, failedRuns: 0 };
    return { iteration: 0, lastExecutionMs: atMs, ...job, schedule };
  }
  const { handledMs } = job.schedule;
  if (handledMs - atMs > maxSkewMs(state))
    return { ...job, schedule: { ...job.schedule, handledMs: atMs } };
  const isSameCalendar = ['shoal.schedule', 'shoal.schedule.timezone'].every(
    (name) => spec.labels[name] === before.spec.labels[name],
  );
  if (isSameCalendar) return job;
  // The past times of a new calendar were never due, and those that the old one skipped no longer matter.
  const { skippedMs: _, ...rest } = job.schedule;
  return { ...job, schedule: { ...rest, handledMs: Math.max(handledMs, atMs) } };
}

function hasUnfinishedTask(state: ReadonlyState, { id }: ServiceObject): boolean {
  return [...state.tasksOfService(id)].some(
    (taskId) => !isTerminal(state.row('task', taskId)?.status.state ?? 'remove'),
  );
}

/** Starts or skips the run of a due time. Due times only advance, so none is run twice, whichever leader names it. */
export function handleDueTime(state: ReadonlyState, command: CommandOf<'job_due'>): Decision {
  const { id, iteration, specVersion, dueMs, isSkipped, atMs } = command;
  const row = state.row('service', id);
  const job = row?.job;
  const isCurrent = row?.specVersion === specVersion && job?.iteration === iteration;
  if (!isCurrent || job.schedule === undefined || !(dueMs > job.schedule.handledMs))
    return { id, changes: [] };
  const schedule = { ...job.schedule, handledMs: dueMs };
  return withJob(
    state,
    row,
    isSkipped
      ? { ...job, schedule: { ...schedule, skippedMs: dueMs } }
      : startRun(job, schedule, dueMs, atMs),
  );
}

/** Starts a run that a user has asked for. */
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
  const schedule = { ...job.schedule, isRunning: false, endedAtMs: atMs, failedRuns };
  return withJob(state, row, { ...job, schedule });
}

/** The leader's commands keep the service's version, so that a concurrent update is not out of sequence. */
function withJob(state: ReadonlyState, row: ServiceObject, job: JobStatus): Decision {
  return { id: row.id, changes: [change(state, 'service', row.id, { ...row, job })] };
}
