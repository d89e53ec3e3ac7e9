/** These rules evaluate the runs of scheduled jobs. Only managers know them. */

import type { NodeFacts } from '../../../health/problems/core/facts.ts';
import { exactly, serviceRule } from '../../../health/problems/core/rule.ts';
import { adviseOnTask } from '../../../health/problems/core/task-advice.ts';
import { formatSpan } from '../../../health/problems/core/words.ts';
import { formatUtc } from '../../../model/cron.ts';
import { findNextRunMs } from '../../../model/job-schedule.ts';
import { readLabel } from '../../../model/labels.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { hasRun } from '../../../model/run-spans.ts';
import { isTerminal, type TaskObject } from '../../../model/service-model.ts';
import { isFailedState } from '../../../model/task-predicates.ts';

/** A run may start this long after its due time, for an election. */
const LATE_MS = 10_000;
/** A forced update forgets a due time that is this far ahead. */
const AHEAD_MS = 60_000;
const ERROR_CHARS_MAX = 400;
/** A single run that its successor stops is what `overlap=replace` asks for. */
const REPLACED_RUNS_MIN = 2;

const wasCutShort = ({ status: { state }, desiredState }: TaskObject) =>
  isTerminal(state) ? state !== 'complete' : desiredState === 'shutdown';

type Failed = {
  id: string;
  isRunning: boolean;
  name: string;
  count: number;
  task: TaskObject | undefined;
  node: NodeFacts | undefined;
};
/** `runningMs` is the age of the run that is in the way. */
type Due = { id: string; name: string; dueMs: number; runningMs?: number | undefined };

const failedRun = (
  f: Failed,
  reason: string,
  look = `see 'shoal service ps --no-trunc ${f.name}'`,
) => ({
  text: `the last ${f.count === 1 ? 'run' : `${f.count} runs`} of ${f.name} failed: ${reason}`,
  evidence:
    f.task?.dueMs === undefined
      ? []
      : [`the run of ${formatUtc(f.task.dueMs)} failed${f.node ? ` on ${f.node.name}` : ''}`],
  remedy: `${look}; 'shoal service run ${f.name}' tries again`,
  explains: f.isRunning ? [] : [`service ${f.id}` as const],
});

const overlap = ({ id, name, runningMs }: Due) =>
  runningMs !== undefined && {
    evidence: [`the current run began ${formatSpan(runningMs)} ago`],
    remedy: `see 'shoal service ps --no-trunc ${name}'; give the job more time between its runs, or let a new run stop the old one with the label shoal.schedule.overlap=replace`,
    causes: ['quorum', `service ${id}`] as const,
  };

const createProblem = defineProblems({
  'run_failed/error': (f: Failed & { task: TaskObject; error: string }) =>
    failedRun(f, f.error.slice(0, ERROR_CHARS_MAX), adviseOnTask(f.name, f.task)),
  'run_failed/deadline': (f: Failed) => failedRun(f, 'no node started it within its deadline'),
  'run_failed/stopped': (f: Failed) => failedRun(f, 'a task was stopped, or lost with its node'),
  'run_failed/replaced': (f: { name: string; count: number }) => ({
    text: `the last ${f.count} runs of ${f.name} did not complete: each was stopped by the next one`,
    remedy: `see 'shoal service ps --no-trunc ${f.name}'; give the job more time between its runs, or let each run end with the label shoal.schedule.overlap=wait`,
  }),
  'run_late/clock': (f: Due) => ({
    text: `${f.name} is not scheduled to run before ${formatUtc(f.dueMs)}, because a manager's clock was ahead`,
    remedy: `check the clocks of the managers; if they are right, 'shoal service update --force ${f.name}' ends the pause, and allows the runs that started too early to repeat`,
  }),
  'run_late/skipped': (f: Due & { isRepeated: boolean }) => ({
    text: `the run of ${f.name} at ${formatUtc(f.dueMs)} was skipped`,
    evidence: f.isRepeated ? ["it had already run before a manager's clock changed"] : [],
    remedy: `'shoal service run ${f.name}' runs it now`,
    ...overlap(f),
  }),
  'run_late/waiting': (f: Due) => ({
    text: `the run of ${f.name} at ${formatUtc(f.dueMs)} has not started`,
    remedy: "check the managers' quorum and their clocks",
    causes: ['quorum'],
    ...overlap(f),
  }),
});

export const failedRuns = serviceRule(({ id, name, stored, tasks }, context) => {
  const { iteration = 0, schedule } = stored?.job ?? {};
  if (schedule === undefined) return undefined;
  if (schedule.failedRuns === 0) {
    const count = schedule.replacedRuns ?? 0;
    if (count < REPLACED_RUNS_MIN) return undefined;
    return createProblem('run_failed/replaced', { name, count });
  }
  const [task] = tasks
    .filter((one) => wasCutShort(one) && (one.jobIteration === iteration) !== schedule.isRunning)
    .sort((a, b) => b.createdAtMs - a.createdAtMs);
  const node = context.nodeById.get(task?.nodeId ?? '');
  const deadline = readLabel('shoal.schedule.deadline', stored?.spec.labels ?? {});
  const isUntaken = task === undefined && Number.isFinite(deadline);
  const error = context.quote(task?.status.error ?? task?.status.message ?? '');
  const run = { id, name, isRunning: schedule.isRunning, count: schedule.failedRuns, task, node };
  return {
    ...(task !== undefined && isFailedState(task.status.state)
      ? createProblem('run_failed/error', { ...run, task, error })
      : createProblem(isUntaken ? 'run_failed/deadline' : 'run_failed/stopped', run)),
    nodes: node ? [node] : [],
    since: exactly(context, schedule.endedAtMs),
  };
});

export const lateRuns = serviceRule(({ id, name, stored }, context) => {
  const { atMs } = context;
  const { schedule, lastExecutionMs = 0 } = stored?.job ?? {};
  if (stored === undefined || schedule === undefined) return undefined;
  const { handledMs, skippedMs, isRunning, ranSpans } = schedule;
  if (handledMs - atMs > AHEAD_MS)
    return createProblem('run_late/clock', { id, name, dueMs: handledMs });
  const isRepeated = skippedMs !== undefined && hasRun(ranSpans, skippedMs);
  const isBusy = isRunning && !isRepeated;
  const dueMs = skippedMs ?? findNextRunMs(stored);
  if (dueMs === undefined || (skippedMs === undefined && atMs - dueMs < LATE_MS)) return undefined;
  const due = { id, name, dueMs, runningMs: isBusy ? atMs - lastExecutionMs : undefined };
  return {
    ...(skippedMs === undefined
      ? createProblem('run_late/waiting', due)
      : createProblem('run_late/skipped', { ...due, isRepeated })),
    since: exactly(context, dueMs),
  };
});
