/** The delay before a task that has ended runs again. The leader and a node without managers use the same rule. */
import {
  NAMESPACE_LABEL,
  type RestartPolicy,
  type TaskObject,
  type TaskSpec,
} from './service-model.ts';

/** Docker's default. */
export const RESTART_DELAY_MS = 5_000;
const DELAY_MS_MAX = 60_000;
/** A run of this length ends a crash loop. */
export const RECOVERED_MS = 60_000;
const BACKOFF_MS = [RESTART_DELAY_MS, 10_000, 20_000, 40_000, DELAY_MS_MAX];

export interface EndedRun {
  /** The restart delay that preceded the run; 0 if it had none. */
  readonly delayMs: number;
  /** How long the task was `running`. */
  readonly ranMs: number;
  /** The program exited with 0. */
  readonly isComplete: boolean;
}

export const firstDelayMs = (policy: RestartPolicy | undefined) =>
  policy?.delayMs ?? RESTART_DELAY_MS;

/**
 * Returns whether the user has chosen the delay. Exactly 5 s is ambiguous, because the docker CLI sends it with any
 * restart flag. The deployment of a stack sends only what its file says.
 */
export const hasExplicitDelay = ({ restart, container }: TaskSpec): boolean =>
  restart?.delayMs !== undefined &&
  (restart.delayMs !== RESTART_DELAY_MS || container.labels?.[NAMESPACE_LABEL] !== undefined);

/**
 * Returns the delay after a run. The default grows while tasks keep failing within a minute, so a crash loop starts at
 * most one task a minute. An exit with 0 is not a crash: many workers exit after each batch.
 *
 * A policy that limits the attempts within a window does not back off, because it would never reach its limit.
 */
export function nextDelayMs(spec: TaskSpec, run: EndedRun): number {
  const policy = spec.restart;
  const firstMs = firstDelayMs(policy);
  const hasWindow = (policy?.maxAttempts ?? 0) > 0 && (policy?.windowMs ?? 0) > 0;
  if (hasExplicitDelay(spec) || hasWindow || run.isComplete || run.ranMs >= RECOVERED_MS)
    return firstMs;
  // The factor leaves room for the error of `plannedDelayMs`.
  return BACKOFF_MS.find((ms) => ms >= 1.5 * run.delayMs) ?? DELAY_MS_MAX;
}

/** Returns the restart delay that the leader gave a task, less the moment that it took to propose the task. */
export function plannedDelayMs(task: Pick<TaskObject, 'startsAtMs' | 'createdAtMs'>): number {
  return Math.max(0, (task.startsAtMs ?? 0) - task.createdAtMs);
}

/**
 * Returns whether a task began as an attempt of a crash loop: it replaces one that ended, after more than the default
 * delay. Its node saves its progress late, to spare the disk, until the task has stayed up.
 */
export const isAttempt = (task: Pick<TaskObject, 'startsAtMs' | 'createdAtMs'>) =>
  plannedDelayMs(task) > RESTART_DELAY_MS;

/** Returns the end of the restart delay for which the task's slot waits, if it does. */
export function nextAttemptAtMs(
  task: Pick<TaskObject, 'startsAtMs' | 'createdAtMs' | 'desiredState'>,
): number | undefined {
  return task.desiredState === 'ready' && plannedDelayMs(task) > 0 ? task.startsAtMs : undefined;
}
