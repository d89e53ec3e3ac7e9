// Lists show the runs of scheduled jobs in the time zone of each job.

import { attempt } from '../../base/attempt.ts';
import type { ServiceJson } from '../client/docker-json.ts';
import type { ListView } from './list.ts';

export const timezoneOf = ({ Spec }: ServiceJson) =>
  Spec.Labels?.['shoal.schedule.timezone']?.trim();

/** Returns a time such as `2027-03-28 03:00 +02:00`. The offset tells the two passes of a repeated hour apart. */
export function formatDueTime(iso: string, timeZone = 'UTC'): string {
  const parts = new Map(
    findFormat(timeZone)
      .formatToParts(new Date(iso))
      .map(({ type, value }) => [type, value]),
  );
  const join = (between: string, ...types: Intl.DateTimeFormatPartTypes[]) =>
    types.map((type) => parts.get(type)).join(between);
  const time = join(':', 'hour', 'minute', 'second').replace(/:00$/, '');
  const offset = parts.get('timeZoneName')?.replace(/^GMT(\+00:00)?/, '') || 'UTC';
  return `${join('-', 'year', 'month', 'day')} ${time} ${offset}`;
}

function findFormat(timeZone: string): Intl.DateTimeFormat {
  const options = {
    ...({ year: 'numeric', month: '2-digit', day: '2-digit', timeZoneName: 'longOffset' } as const),
    ...({ hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23' } as const),
  };
  // The managers may know a zone that this Node.js does not.
  return (
    attempt(() => new Intl.DateTimeFormat('en', { ...options, timeZone })) ?? findFormat('UTC')
  );
}

export function describeNextRun(service: ServiceJson, nowMs: number): string {
  const schedule = service.JobStatus?.Schedule;
  if (schedule === undefined) return '';
  if (schedule.NextRun === undefined) return 'never';
  const isWaiting = schedule.Running && Date.parse(schedule.NextRun) < nowMs;
  return isWaiting ? 'after this run' : formatDueTime(schedule.NextRun, timezoneOf(service));
}

/** The field `NextRun` and its column exist only if a job has a schedule, or if `format` names it. */
export function withNextRuns(
  view: ListView<ServiceJson>,
  services: readonly ServiceJson[],
  format = '',
): ListView<ServiceJson> {
  if (!format.includes('.NextRun') && !services.some(({ JobStatus }) => JobStatus?.Schedule))
    return view;
  const nowMs = Date.now();
  return {
    ...view,
    columns: { ...view.columns, NextRun: ['NEXT RUN', (one) => describeNextRun(one, nowMs)] },
    table: `${view.table}\t{{.NextRun}}`,
  };
}
