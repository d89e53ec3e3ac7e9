/** These checks keep a job from running at other times than its author meant. */
import { CRON_PATTERN, NEVER } from '../../model/cron.ts';
import { hasSchedule } from '../../model/job-schedule.ts';
import { findMeantLabel, quote } from '../../model/label-problems.ts';
import { isLabelName } from '../../model/labels.ts';
import { firstDelayMs } from '../../model/restart-delay.ts';
import type { ServiceSpec } from '../../model/service-model.ts';

/** Comparing a key with all names and parsing a pattern are slow, so only this many labels are looked at. */
const CANDIDATES_MAX = 32;

const isJob = ({ mode }: ServiceSpec) => mode.kind.endsWith('-job');

/** Docker's default restarts a failed job for ever, and a due time must not run twice unless the user says so. */
export function withScheduleDefaults(spec: ServiceSpec): ServiceSpec {
  if (!hasSchedule(spec) || !isJob(spec) || spec.task.restart !== undefined) return spec;
  return { ...spec, task: { ...spec.task, restart: { condition: 'none' } } };
}

/** @param stored The spec that an update replaces. A label that it has is no reason for a refusal. */
export function scheduleRefusal(spec: ServiceSpec, stored?: ServiceSpec): string | undefined {
  if (hasSchedule(spec) && !isJob(spec) && !(stored && hasSchedule(stored)))
    return "label shoal.schedule needs a job: create the service with '--mode replicated-job' or global-job, or set 'deploy.mode' in a compose file";
  const isKept = (key: string) =>
    stored?.task.container.labels?.[key] !== undefined ||
    (stored?.labels[key] !== undefined && !isLabelName(key));
  // Other prefixes are not reserved, and get only the warning.
  const stray = listStrayLabels(spec).find(
    ({ key, isSchedule }) => isSchedule && key.startsWith('shoal.') && !isKept(key),
  );
  if (stray === undefined) return undefined;
  const mistake = isLabelName(stray.key) ? 'has no effect on a container' : 'is unknown';
  return `label ${quote(stray.key)} ${mistake}, so the job would run immediately: set shoal.schedule on the service, with '--label' or under 'deploy.labels' in a compose file`;
}

export function scheduleWarnings(spec: ServiceSpec): string[] {
  if (listStrayLabels(spec).length > 0)
    return ['the job runs immediately, because the service has no label shoal.schedule'];
  if (!isJob(spec) || !hasSchedule(spec) || !restartsWithoutEnd(spec)) return [];
  return [
    "the restart policy retries a failing run forever: limit it with '--restart-max-attempts', or with 'deploy.restart_policy.max_attempts' in a compose file",
  ];
}

/** See `keepSchedule`. `scheduleWarnings` covers a stray label. */
export function lostScheduleWarnings(before: ServiceSpec, after: ServiceSpec): string[] {
  const isLost = isJob(after) && hasSchedule(before) && !hasSchedule(after);
  if (!isLost || listStrayLabels(after).length > 0) return [];
  return [
    `service ${after.name}: without the label shoal.schedule the job is paused: start a run with 'shoal service run ${after.name}'`,
  ];
}

function restartsWithoutEnd({ task: { restart } }: ServiceSpec): boolean {
  const { condition, maxAttempts = 0, windowMs = 0 } = restart ?? {};
  // Attempts count only within the window, and a short one never holds them all.
  const isOutpaced = windowMs > 0 && windowMs <= (maxAttempts - 1) * firstDelayMs(restart);
  return condition !== 'none' && (maxAttempts === 0 || isOutpaced);
}

/** Returns the labels of a job without a schedule that show that it was meant to have one. */
function listStrayLabels(spec: ServiceSpec): { key: string; isSchedule: boolean }[] {
  if (!isJob(spec) || hasSchedule(spec)) return [];
  return Object.entries({ ...spec.labels, ...spec.task.container.labels })
    .filter(([key]) =>
      isLabelName(key) ? key.startsWith('shoal.schedule') : /^shoal|schedule/i.test(key),
    )
    .slice(0, CANDIDATES_MAX)
    .flatMap(([key, value]) => {
      const meant = findMeantLabel(key);
      const pattern = CRON_PATTERN.parse(value.trim());
      const isSchedule =
        pattern !== undefined &&
        (meant === 'shoal.schedule' ||
          (pattern !== NEVER && key.startsWith('shoal.') && !isLabelName(key)));
      return isSchedule || meant?.startsWith('shoal.schedule') ? [{ key, isSchedule }] : [];
    });
}
