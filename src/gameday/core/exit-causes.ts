/** Decides whether the scenario ended a task, or the task ended by itself. */
import { placesOf } from '../../lab/core/history.ts';
import { type EndedTask, SIGKILL_EXIT_CODE } from './members.ts';
import type {
  CheckRecord,
  ExitRecord,
  FaultRecord,
  Recording,
  StepRecord,
  Window,
} from './recording.ts';

/** A task may end, or its node notice that, this long after the cause. */
const LAG_MS = 5_000;
/** What a program returns when it is asked to stop: success, or the status of SIGINT or SIGTERM. */
const ORDERLY_EXIT_CODES = [0, 130, 143];
/** As in `redis-cli shutdown`, `db.shutdownServer()`, `pkill`, `pg_ctl stop` and `debug segfault`. */
const ENDS_PROCESS = /(?<![a-z_])(?:shutdown|p?kill|stop|terminate|halt|restart|segfault)/i;

const wasTold = ({ exitCode = -1 }: Pick<ExitRecord, 'exitCode'>) =>
  exitCode === SIGKILL_EXIT_CODE || ORDERLY_EXIT_CODES.includes(exitCode);

/** A node's clock may be behind, so the time at which the end was seen decides whether it came too early. */
const endedIn = ({ startMs, endMs, seenMs }: EndedTask, { fromMs, toMs }: Window) =>
  startMs <= toMs && seenMs >= fromMs && endMs <= toMs + LAG_MS;

/** A crash during a partition is the application's, and so is one while it recovers from a kill. */
function isLethal({ fault, tasks }: FaultRecord, step: StepRecord, task: EndedTask): boolean {
  const fromMs = step.startMs + fault.afterMs;
  const { kind } = fault.effect;
  // The nodes start their timers before the step does.
  if (task.seenMs < step.fromMs + fault.afterMs) return false;
  if (kind === 'reboot') return fault.subjects.includes(task.nodeId) && task.startMs < fromMs;
  if (fault.between === undefined || !tasks?.includes(task.name)) return false;
  // Stopping is a correct response to a failing disk.
  if (kind.startsWith('disk-')) return kind !== 'disk-slow';
  return kind === 'kill' && task.exitCode === SIGKILL_EXIT_CODE;
}

/**
 * Most commands only look or send load, and must not hide a crash that happens meanwhile. A step's `run` is an action, so
 * it explains a task that ended as if told to. A check must also read like an order to stop.
 */
function couldEnd({ kind, command, place }: CheckRecord, task: EndedTask): boolean {
  const isOrder = kind !== 'read' && ENDS_PROCESS.test(command);
  if (kind === 'run') return isOrder || wasTold(task) || task.ending !== 'exited';
  return isOrder && (wasTold(task) || Object.values(placesOf(task.name)).includes(place));
}

/** Whether the scenario ended the task, or may have: what its scripts do is unknown. */
export const mayBeIntended = ({ checks }: Recording, exit: ExitRecord): boolean =>
  exit.cause !== undefined ||
  checks.some(({ kind, fromMs, toMs }) => {
    const isPossible = kind === 'run' || (kind !== 'read' && wasTold(exit));
    return isPossible && exit.atMs >= fromMs - LAG_MS && exit.atMs <= toMs + LAG_MS;
  });

/**
 * Whether no fault has hit the service of a task, and no command has run in it. It may then be a helper that ends by
 * design, such as a worker with a limit on its jobs.
 *
 * @param hit The tasks of faults that are not recorded yet.
 */
export function isBystander(
  { faults, writes, requests, checks }: Recording,
  task: string,
  hit: readonly string[] = [],
): boolean {
  const prefix = `${task.split('.')[0]}.`;
  const isOwn = (name = '') => name.startsWith(prefix);
  const places = Object.values(placesOf(prefix));
  return !(
    [...hit, ...faults.flatMap(({ tasks = [] }) => tasks)].some((name) => isOwn(name)) ||
    [writes, requests].some((samples) => samples.some((one) => isOwn(one.task))) ||
    checks.some(
      ({ kind, place }) => kind !== 'setup' && places.some((one) => place.startsWith(one)),
    )
  );
}

/** Whether a fault of tasks has hit the service of a task, or writes have run in it. A fault of nodes hits any service. */
export const isTested = (recording: Recording, task: string): boolean =>
  !isBystander(
    {
      ...recording,
      faults: recording.faults.filter(({ fault }) => fault.between),
      requests: [],
      checks: [],
    },
    task,
  );

/** Only such an exit fails a scenario that asserts nothing about members. */
export const isCrash = (recording: Recording, exit: ExitRecord): boolean =>
  !mayBeIntended(recording, exit) &&
  !isBystander(recording, exit.task) &&
  !ORDERLY_EXIT_CODES.includes(exit.exitCode ?? -1);

const listRecent = ({ steps, faults }: Recording, task: EndedTask) =>
  faults.filter(({ step }) => steps[step] && endedIn(task, steps[step]));

const findLethal = (recording: Recording, task: EndedTask) =>
  listRecent(recording, task).findLast((fault) =>
    isLethal(fault, recording.steps[fault.step] as StepRecord, task),
  );

/** A rebooted node reports the end of its tasks only when it is back. */
export function findExitMs(recording: Recording, task: EndedTask): number {
  const lethal = findLethal(recording, task);
  return lethal?.fault.effect.kind === 'reboot' ? Math.min(task.endMs, lethal.fromMs) : task.endMs;
}

/** Returns the fault or the command that ended a task, or nothing if the exit is unexplained. */
export function findExitCause(recording: Recording, task: EndedTask): string | undefined {
  const { checks } = recording;
  const recent = listRecent(recording, task);
  const lethal = findLethal(recording, task);
  if (lethal) return lethal.fault.text;
  // What a step's command does is unknown, but it can end only tasks that were there before it.
  const command = checks.findLast(
    (one) => couldEnd(one, task) && task.startMs < one.fromMs && endedIn(task, one),
  );
  if (command) return `${command.kind} ${command.command}`;
  if (task.ending === 'exited') return undefined;
  const fault = recent.findLast(({ tasks }) => tasks?.includes(task.name)) ?? recent.at(-1);
  return fault?.fault.text ?? (task.ending === 'stopped' ? 'the swarm' : undefined);
}
