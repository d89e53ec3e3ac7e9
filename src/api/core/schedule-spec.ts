/** These checks keep a job from running at other times than its author meant. */
import { hasSchedule } from '../../model/job-schedule.ts';
import { firstDelayMs } from '../../model/restart-delay.ts';
import type { ServiceSpec } from '../../model/service-model.ts';

const isJob = ({ mode }: ServiceSpec) => mode.kind.endsWith('-job');

/** Docker's default restarts a failed job for ever, and a due time must not run twice unless the user says so. */
export function withScheduleDefaults(spec: ServiceSpec): ServiceSpec {
  if (!hasSchedule(spec) || !isJob(spec) || spec.task.restart !== undefined) return spec;
  return { ...spec, task: { ...spec.task, restart: { condition: 'none' } } };
}

export function scheduleWarnings(spec: ServiceSpec): string[] {
  if (!isJob(spec) || !hasSchedule(spec) || !restartsWithoutEnd(spec)) return [];
  return [
    "the restart policy retries a failing run forever: limit it with '--restart-max-attempts', or with 'deploy.restart_policy.max_attempts' in a compose file",
  ];
}

/** See `keepSchedule`. */
export function lostScheduleWarnings(before: ServiceSpec, after: ServiceSpec): string[] {
  const isLost = isJob(after) && hasSchedule(before) && !hasSchedule(after);
  if (!isLost) return [];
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
