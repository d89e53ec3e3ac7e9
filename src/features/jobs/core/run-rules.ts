/** These rules judge the runs of scheduled jobs. Only managers know them. */
import { formatUtc } from '../../../model/cron.js';
import { findNextRunMs } from '../../../model/job-schedule.js';
import { readLabel } from '../../../model/labels.js';
import { hasRun } from '../../../model/run-spans.js';
import { isTerminal, type JobSchedule, type TaskObject } from '../../../model/service-model.js';
import type { ServiceFacts } from '../../../tools/health/problems/core/facts.js';
import {
  exactly,
  type Rule,
  type RuleContext,
  type RuleResult,
} from '../../../tools/health/problems/core/rule.js';
import { adviseOnTask } from '../../../tools/health/problems/core/task-advice.js';
import { formatSpan, listNodes } from '../../../tools/health/problems/core/words.js';

/** A run may start this long after its due time, for an election. */
const LATE_MS = 10_000;
/** A forced update forgets a due time that is this far ahead. */
const AHEAD_MS = 60_000;
const ERROR_CHARS_MAX = 400;
/** A single run that its successor stops is what `overlap=replace` asks for. */
const REPLACED_RUNS_MIN = 2;

const hasFailed = ({ status: { state }, desiredState }: TaskObject) =>
  isTerminal(state) ? state !== 'complete' : desiredState === 'shutdown';

export const failedRuns: Rule = (context) =>
  context.services.flatMap(({ id, name, stored, tasks }): RuleResult[] => {
    const { iteration = 0, schedule } = stored?.job ?? {};
    if (schedule === undefined) return [];
    if (schedule.failedRuns === 0) return findReplacedRuns(name, schedule);
    const [task] = tasks
      .filter((one) => hasFailed(one) && (one.jobIteration === iteration) !== schedule.isRunning)
      .sort((a, b) => b.createdAtMs - a.createdAtMs);
    const node = context.nodeById.get(task?.nodeId ?? '');
    const hasOwnError = task?.status.state === 'failed' || task?.status.state === 'rejected';
    const hasDeadline = Number.isFinite(
      readLabel('shoal.schedule.deadline', stored?.spec.labels ?? {}),
    );
    const reason = hasOwnError
      ? context.quote(task.status.error ?? task.status.message).slice(0, ERROR_CHARS_MAX)
      : task === undefined && hasDeadline
        ? 'no node took it within its deadline'
        : 'a task was stopped, or lost with its node';
    const runs = schedule.failedRuns === 1 ? 'run' : `${schedule.failedRuns} runs`;
    const look = hasOwnError
      ? adviseOnTask(name, task)
      : `see 'shoal service ps --no-trunc ${name}'`;
    return [
      {
        object: { kind: 'service', name },
        summary: `the last ${runs} of ${name} failed: ${reason}`,
        evidence:
          task?.dueMs === undefined
            ? []
            : [
                `the run of ${formatUtc(task.dueMs)} failed${node ? ` on ${listNodes([node])}` : ''}`,
              ],
        remedy: `${look}; 'shoal service run ${name}' tries again`,
        nodes: node ? [node] : [],
        since: exactly(schedule.endedAtMs),
        explains: schedule.isRunning ? [] : [`service ${id}`],
      },
    ];
  });

function findReplacedRuns(name: string, { replacedRuns = 0 }: JobSchedule): RuleResult[] {
  if (replacedRuns < REPLACED_RUNS_MIN) return [];
  return [
    {
      object: { kind: 'service', name },
      summary: `the last ${replacedRuns} runs of ${name} did not complete: each was stopped by the next one`,
      remedy: `see 'shoal service ps --no-trunc ${name}'; give the job more time between its runs, or let each run end with the label shoal.schedule.overlap=wait`,
    },
  ];
}

export const lateRuns: Rule = (context) =>
  context.services.flatMap((service): RuleResult[] => {
    const found = findDelay(context, service);
    return found ? [{ object: { kind: 'service', name: service.name }, ...found }] : [];
  });

function findDelay(
  { atMs }: RuleContext,
  { id, name, stored }: ServiceFacts,
): Omit<RuleResult, 'object'> | undefined {
  const { schedule, lastExecutionMs = 0 } = stored?.job ?? {};
  if (stored === undefined || schedule === undefined) return undefined;
  const { handledMs, skippedMs, isRunning, ranSpans } = schedule;
  if (handledMs - atMs > AHEAD_MS)
    return {
      summary: `${name} has no run before ${formatUtc(handledMs)}, because a manager's clock was ahead`,
      remedy: `check the clocks of the managers; if they are right, 'shoal service update --force ${name}' ends the pause, and lets the times that ran early run again`,
    };
  const busy = {
    evidence: [`the present run began ${formatSpan(atMs - lastExecutionMs)} ago`],
    remedy: `see 'shoal service ps --no-trunc ${name}'; give the job more time between its runs, or let a new run stop the old one with the label shoal.schedule.overlap=replace`,
    causes: ['quorum', `service ${id}`],
  } as const;
  const isRepeated = skippedMs !== undefined && hasRun(ranSpans, skippedMs);
  if (skippedMs !== undefined)
    return {
      summary: `the run of ${name} at ${formatUtc(skippedMs)} was skipped`,
      since: exactly(skippedMs),
      ...(isRunning && !isRepeated
        ? busy
        : {
            evidence: isRepeated ? ["that time had its run before a manager's clock changed"] : [],
            remedy: `'shoal service run ${name}' makes up for it`,
          }),
    };
  const dueMs = findNextRunMs(stored);
  if (dueMs === undefined || atMs - dueMs < LATE_MS) return undefined;
  return {
    summary: `the run of ${name} at ${formatUtc(dueMs)} has not started`,
    since: exactly(dueMs),
    ...(isRunning
      ? busy
      : { remedy: "check the managers' quorum and their clocks", causes: ['quorum'] }),
  };
}
