import { compareTaskStates, type TaskState } from '../../model/service-model.ts';
import {
  hasCause,
  isBlockedByConstraints,
  listObstacles,
  type TaskError,
} from '../../model/task-causes.ts';
import {
  isImageProgress,
  type ObstacleCode,
  readReason,
  readUnready,
  writeReason,
} from '../../model/task-reasons.ts';
import { describeBehind, isRolledBackAlone, isUnderWay } from '../../model/updates/behind.ts';
import type { ServiceJson, TaskJson } from '../client/docker-json.ts';
import { errorOf } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { readBehind } from '../format/behind.ts';
import { describeNextRun } from '../format/runs.ts';
import { listDownloads } from './download-clock.ts';
import { describeFailedRollback, quoteHold, readShownState, readShownVerdict } from './verdict.ts';

/** These rule out the nodes on which a service is not expected to run anyway. */
const ROUTINE_OBSTACLES: readonly ObstacleCode[] = ['unavailable', 'constraints', 'untrusted'];

/** Success means running tasks of the new spec, a requested rollback, or tasks that exit with 0. */
export type Expected = 'update' | 'rollback' | 'completion';

/**
 * The managers' verdict decides all phases but the last two. `awaits-agent`: the update is paused until a node's agent
 * returns. `still-down`: a rollback has completed without bringing the service back.
 */
type Phase =
  'awaits-agent' | 'paused' | 'rolling-back' | 'rolled-back' | 'still-down' | 'open' | 'converged';

/**
 * Counts the tasks that run or have completed.
 *
 * @param current The tasks of the service's present spec.
 * @param old The errors of these tasks are not quoted.
 */
export function measureProgress(
  service: ServiceJson,
  current: readonly TaskJson[],
  expected: Expected,
  old: ReadonlySet<string> = new Set(),
) {
  const { Spec, JobStatus: job } = service;
  const state = readShownState(service) ?? '';
  const behind = readBehind(service);
  const keptBack = new Set(behind.filter(isRolledBackAlone).map((one) => one.slot || one.nodeId));
  const tasks = current.filter(
    ({ JobIteration, Slot, NodeID = '' }) =>
      JobIteration?.Index === job?.JobIteration?.Index && !keptBack.has(Slot ?? NodeID),
  );
  const mayEnd = expected === 'completion' || mayComplete(service);
  const converged = tasks.filter(
    (task) =>
      (!job && isRunning(task) && task.DesiredState !== 'remove') || (mayEnd && isComplete(task)),
  );
  const offline = new Set(behind.flatMap((one) => (one.reason === 'offline' ? one.nodeId : [])));
  const isPending = (task: TaskJson) =>
    offline.has(task.NodeID ?? '') || (Spec.Mode.Global && hasCause(errorOf(task), 'nodeDown'));
  const wanted = tasks.filter(
    (task) => ['ready', 'running', 'complete'].includes(task.DesiredState) && !isPending(task),
  );
  const alone = keptBack.size;
  const unreached = behind.filter(isUnderWay).map(({ nodeId }) => ({ NodeID: nodeId }));
  // A global service has no tasks until the orchestrator has seen it.
  const desired =
    scaleOf(service) ?? Math.max(1, countSlots([...wanted, ...converged, ...unreached]) + alone);
  const count = countSlots(converged);
  // The update of a cluster completes without a member only if the user has chosen not to wait for its node.
  const isGivenUp = state === 'completed' && Spec.Labels?.['shoal.cluster'] !== undefined;
  const away = behind.filter(({ reason, slot }) => isGivenUp && reason === 'offline' && slot > 0);
  const isShort = count + alone + away.length < desired && !job?.Schedule;
  const recent = isShort ? tasks.filter(({ ID }) => !old.has(ID)) : [];
  const unready = recent.find(({ Status }) => readUnready(Status.State, Status.Message));
  const warning = converged.flatMap(
    ({ Status }) => readReason('startedWithWarning', Status.Message) ?? [],
  )[0]?.warning;
  const verdict = readShownVerdict(service);
  const caveat =
    warning ?? (verdict?.state === 'completed' && !isShort && verdict.finding?.evidence);
  const note = unready ? `: ${unready.Status.Message}` : caveat ? `, but ${caveat}` : '';
  const vacancy = state === 'updating' && describeVacancyWait(findLastError(recent));
  const reason = quoteHold(service) || vacancy || lastError(recent) || note;
  const downloads = listDownloads(wanted);
  const progress =
    describeBehind(behind) || downloads.find((one) => isImageProgress(one.message))?.message;
  const suffix = progress ? `; ${progress}` : '';
  const states = new Set(converged.map(({ Status }) => Status.State));
  const word = job ? 'complete' : [...states].sort().join(' or ') || 'running';
  const text = job?.Schedule
    ? `next run: ${describeNextRun(service, Date.now())}`
    : `${count}/${desired} ${word}${reason}${suffix}`;
  // The update also reaches replicas after it has completed, as on a node that returns.
  const isOpen = isShort || state === 'updating' || behind.some(isUnderWay);
  return {
    name: Spec.Name,
    phase: readPhase(service, expected, isShort) ?? (isOpen ? 'open' : 'converged'),
    isUpdating: state === 'updating',
    tasks,
    converged,
    text: `${Spec.Name}: ${text}`,
    /** A line for each task that has yet to run. */
    waiting: wanted
      .filter(({ Status }) => compareTaskStates(Status.State as TaskState, 'running') < 0)
      .map((task) => describeWaiting(Spec.Name, task)),
    isShort,
    downloads,
    /** Names the outdated replicas or a download, as the end of a line. */
    note: suffix,
    hasBlockers: hasBlockers(findLastError(recent)),
    failed: job?.Schedule
      ? []
      : tasks.filter((task) => wasGivenUp(task) || (!mayEnd && isComplete(task))),
  };
}

function readPhase(service: ServiceJson, expected: Expected, isShort: boolean): Phase | undefined {
  const state = readShownState(service);
  if (readShownVerdict(service)?.isPausedForAgent) return 'awaits-agent';
  if (state?.endsWith('paused')) return 'paused';
  if (state === 'rollback_started') return 'rolling-back';
  // Each update clears the status, so a rollback is that of the latest update.
  if (state === 'rollback_completed' && expected !== 'rollback') return 'rolled-back';
  return !isShort && describeFailedRollback(service) ? 'still-down' : undefined;
}

/**
 * In a start-first update, a new task may have to wait until an old one has left its node. The scheduler's error for that
 * reads like a failure, so the progress describes the wait instead. A timeout still prints the error.
 */
function describeVacancyWait(error: TaskError): string {
  const obstacles = listObstacles(error).filter((one) => !ROUTINE_OBSTACLES.includes(one));
  if (obstacles.length !== 1) return '';
  if (obstacles[0] === 'hostPort') return ': waiting for a node whose host port is free';
  return obstacles[0] === 'maxReplicas' ? ': waiting for a node with room for a replica' : '';
}

function describeWaiting(service: string, { Slot, NodeID, Status, NextAttemptAt }: TaskJson) {
  const name = `${service}.${Slot ?? NodeID ?? 0}`;
  if (NextAttemptAt) return `${name} is waiting for its restart delay`;
  const reason = Status.Err || Status.Message;
  return `${name} is ${Status.State}${reason && reason !== Status.State ? `: ${reason}` : ''}`;
}

const hasBlockers = (error: TaskError): boolean =>
  isBlockedByConstraints(error) || listObstacles(error).includes('hostPort');

/** A task's error only counts the nodes. The agent's status names the constraints or the holder of a host port. */
export async function nameBlockers(api: SwarmApi, service: string): Promise<string> {
  const status = await api.client.call('GET', '/shoal/v1/status').catch(() => undefined);
  const blocked = readReason('blocked', status?.serviceProblems?.[service]);
  return blocked ? writeReason('blocked', { ...blocked, error: '' }) : '';
}

/** Whether a task that exits with 0 is done, and not restarted. */
function mayComplete({ JobStatus, Spec }: ServiceJson): boolean {
  return JobStatus !== undefined || (Spec.TaskTemplate.RestartPolicy?.Condition ?? 'any') !== 'any';
}

export function allComplete(service: ServiceJson, tasks: readonly TaskJson[]): boolean {
  return (
    countSlots(tasks.filter(isComplete)) >= (scaleOf(service) ?? Math.max(1, countSlots(tasks)))
  );
}

export const isRunning = (task: TaskJson) =>
  task.Status.State === 'running' && ['running', 'complete'].includes(task.DesiredState);
export const isComplete = (task: TaskJson) => task.Status.State === 'complete';
const countSlots = (tasks: readonly Pick<TaskJson, 'Slot' | 'NodeID'>[]) =>
  new Set(tasks.map(({ Slot, NodeID }) => Slot ?? NodeID)).size;

/** `undefined` for global services. */
export function scaleOf({ Spec }: ServiceJson): number | undefined {
  const { Replicated, ReplicatedJob } = Spec.Mode;
  return Replicated?.Replicas ?? ReplicatedJob?.TotalCompletions;
}

export const newestFirst = (tasks: readonly TaskJson[]) =>
  tasks.toSorted((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt));

function findLastError(tasks: readonly TaskJson[]): TaskError {
  const task = newestFirst(tasks).find(({ Status }) => Status.Err);
  return task ? errorOf(task) : {};
}

/** The newest error, as the end of a message. */
export function lastError(tasks: readonly TaskJson[]): string {
  const { error } = findLastError(tasks);
  return error === undefined ? '' : `: ${error}`;
}

const hasEnded = (states: readonly string[]) => (task: TaskJson) =>
  task.DesiredState === 'shutdown' && states.includes(task.Status.State);
export const wasGivenUp = hasEnded(['failed', 'rejected']);
export const wasStopped = hasEnded(['shutdown', 'orphaned']);
