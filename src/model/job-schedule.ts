import { type Calendar, findNextDueMs, NEVER } from './cron.ts';
import { readLabel } from './labels.ts';
import type { JobSchedule, ServiceObject, ServiceSpec } from './service-model.ts';
import type { Labels } from './swarm-model.ts';

/** Ignores the value: a job with an invalid schedule never runs, instead of running at each update. */
export const hasSchedule = ({ labels }: Pick<ServiceSpec, 'labels'>) =>
  labels['shoal.schedule'] !== undefined;

export function readCalendar(labels: Labels): Calendar {
  return {
    pattern: readLabel('shoal.schedule', labels) ?? NEVER,
    timezone: readLabel('shoal.schedule.timezone', labels),
  };
}

/** Returns the first due time that has been neither run nor skipped. It is in the past while that run has to wait. */
export function findNextRunMs({ spec, job }: ServiceObject): number | undefined {
  const schedule = job?.schedule;
  return schedule && findUnrunMs(readCalendar(spec.labels), schedule, schedule.handledMs);
}

/** Returns the first due time after `afterMs` that has not had its run. */
export function findUnrunMs(
  calendar: Calendar,
  { ranSpans }: JobSchedule,
  afterMs: number,
): number | undefined {
  let dueMs = findNextDueMs(calendar, afterMs);
  for (const [fromMs, toMs] of ranSpans)
    if (dueMs !== undefined && fromMs <= dueMs && dueMs <= toMs)
      dueMs = findNextDueMs(calendar, toMs);
  return dueMs;
}

/** A job whose schedule is removed must not run for that reason, so it is paused. */
export const keepSchedule = (before: ServiceSpec, spec: ServiceSpec): ServiceSpec =>
  hasSchedule(before) && !hasSchedule(spec) && spec.mode.kind.endsWith('-job')
    ? { ...spec, labels: { ...spec.labels, 'shoal.schedule': NEVER } }
    : spec;
