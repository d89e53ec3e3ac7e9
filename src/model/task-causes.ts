/** The typed causes of a task's error. The node or leader that writes an error stores its causes with it. */
import {
  CAUSES,
  type CauseCode,
  DATA_WAITS,
  type DataWaitCode,
  findCauses,
  OBSTACLES,
  type ObstacleCode,
  readReason,
  readUnplaced,
} from './task-reasons.ts';

/** `noNode`: the scheduler has found no node. Each `obstacle:…` is one of its reasons. `exit`: the exit code was not 0. */
export type TaskCause = CauseCode | DataWaitCode | 'noNode' | 'exit' | `obstacle:${ObstacleCode}`;

/** A task's status, or anything else that quotes its error. */
export interface TaskError {
  readonly error?: string | undefined;
  readonly causes?: readonly string[] | undefined;
}

const OBSTACLE_CODES = Object.keys(OBSTACLES) as ObstacleCode[];
const KNOWN: ReadonlySet<string> = new Set([
  ...Object.keys({ ...CAUSES, ...DATA_WAITS, noNode: 0, exit: 0 }),
  ...OBSTACLE_CODES.map((code) => `obstacle:${code}`),
]);

/** Finds the causes in an error's text, including the words of an engine or the kernel. */
export function classifyError(error: string): TaskCause[] {
  const unplaced = readUnplaced(error);
  return [
    ...(unplaced === undefined || unplaced.code === 'ownNode' ? [] : [unplaced.code]),
    ...(unplaced?.obstacles ?? []).map(({ code }) => `obstacle:${code}` as const),
    ...findCauses(error),
    ...(readReason('exit', error) ? (['exit'] as const) : []),
  ];
}

/** Returns the causes of an error, without those that only a newer release knows. */
export function readCauses({ error, causes = [] }: TaskError): readonly TaskCause[] {
  return error === undefined ? [] : causes.filter((one): one is TaskCause => KNOWN.has(one));
}

/**
 * Returns a status with the causes of its error, for the node or leader that writes it. An error that `before` had
 * already keeps its causes, because another release may have worded it.
 */
export function withCauses<Status extends TaskError>(status: Status, before?: TaskError): Status {
  const { causes: _, ...rest } = status;
  const { error } = status;
  if (error === undefined) return rest as Status;
  return { ...status, causes: (before?.error === error && before.causes) || classifyError(error) };
}

export const hasCause = (status: TaskError, ...wanted: readonly TaskCause[]): boolean =>
  readCauses(status).some((cause) => wanted.includes(cause));

/** Returns why the scheduler has ruled out nodes. */
export function listObstacles(status: TaskError): ObstacleCode[] {
  const causes = readCauses(status);
  return OBSTACLE_CODES.filter((code) => causes.includes(`obstacle:${code}`));
}

export const readDataWait = (status: TaskError): DataWaitCode | undefined =>
  readCauses(status).find((cause): cause is DataWaitCode => Object.hasOwn(DATA_WAITS, cause));

/** The scheduler tests these after the constraints, so a node that has one of them satisfies the constraints. */
const AFTER_CONSTRAINTS: readonly ObstacleCode[] = [
  'untrusted',
  'share',
  'device',
  'units',
  'platform',
  'hostPort',
  'portLimit',
  'maxReplicas',
];

/** Whether the constraints excluded a node, and no node is known to satisfy them. */
export const isBlockedByConstraints = (status: TaskError): boolean =>
  blamesConstraints(listObstacles(status));

export function blamesConstraints(obstacles: readonly ObstacleCode[]): boolean {
  return (
    obstacles.includes('constraints') && !AFTER_CONSTRAINTS.some((one) => obstacles.includes(one))
  );
}

/** The container's engine has ended the task, or may have. */
export const isEndedByEngine = (status: TaskError): boolean =>
  hasCause(status, 'engineStopped', 'engineRestarted', 'endedUnseen');

/** Returns whether a task's error blames its host, its engine or an operator, instead of its program. */
export const isInterruption = (status: TaskError): boolean =>
  isEndedByEngine(status) || hasCause(status, 'hostShutDown', 'supervisorKilled', 'unplugged');
