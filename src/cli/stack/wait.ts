import { setTimeout as delay } from 'node:timers/promises';
import { groupBy } from '../../base/collections.js';
import { printable } from '../../base/printable.js';
import { compareTaskStates, isTerminal, type TaskState } from '../../model/service-model.js';
import {
  type CauseCode,
  findCauses,
  isBlockedByConstraints,
  isImageProgress,
  readReason,
  readUnready,
  writeReason,
} from '../../model/task-reasons.js';
import { describeBehind, isRolledBackAlone, isUnderWay } from '../../model/updates/behind.js';
import { isAgentUnreachable } from '../client/agent-client.js';
import type { ServiceJson, TaskJson } from '../client/docker-json.js';
import type { SwarmApi } from '../client/swarm-api.js';
import type { Dependency } from '../compose/convert.js';
import { specError } from '../error.js';
import { readBehind } from '../format/behind.js';
import { describeNextRun } from '../format/runs.js';
import { type Download, DownloadClock, listDownloads } from './download-clock.js';
import {
  describeFailedRollback,
  describeRolledBackAlone,
  quoteHold,
  readShownState,
  readShownVerdict,
} from './verdict.js';

const POLL_MS = 200;
/** This leaves an agent time to restart, and the managers to elect a leader. */
const UNREACHABLE_MS_MAX = 60_000;
const STALLED_MS = 15_000;
/** A task with a long grace period, or on a node that is unreachable, must not fail a deployment that works. */
const REPLACED_MS_MAX = 30_000;
/** One failed health check may be a slow first start. */
const UNHEALTHY_TASKS_MIN = 2;
export const CONTINUES = "see 'shoal service ps'; the deployment continues in the background";
const SPEC_ERRORS: readonly CauseCode[] = [
  'commandNotFound',
  'notExecutable',
  'noCommand',
  'noUser',
  'noGroup',
];

/** Success means running tasks of the new spec, a requested rollback, or tasks that exit with 0. */
type Expected = 'update' | 'rollback' | 'completion';

export interface WaitOptions {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly print: (line: string) => void;
  /** Prints what the user must see even without progress output. */
  readonly notify?: (line: string) => void;
  /** Gets a text of progress that has not changed for a while. */
  readonly onStalled?: ((line: string) => void) | undefined;
  /** Runs before each look, and throws if waiting has become pointless. */
  readonly guard?: () => Promise<unknown>;
  /** Runs before the error of a timeout is thrown, and may throw a more specific one. */
  readonly onTimeout?: () => void;
  /** The wait goes on while the agent restarts. */
  readonly awaitsAgent?: boolean;
  /** The error of a timeout ends with this. */
  readonly remedy?: string;
}

/** Returns the options of a wait that prints its progress on standard error, and that only its timeout ends. */
export const waitingFor = (timeoutMs: number, isQuiet = false): WaitOptions => ({
  timeoutMs,
  signal: new AbortController().signal,
  print: isQuiet ? () => {} : console.error,
});

interface Look<Result> {
  readonly result?: Result;
  readonly text: string;
  readonly downloads?: readonly Download[];
}

/**
 * Calls `look` until it has a result, printing each change of its text. `isLast` is set once the timeout has passed.
 * The time in which a download advances does not count.
 *
 * @throws CliError if that call has no result either.
 */
export async function poll<Result>(
  options: WaitOptions,
  look: (isLast: boolean) => Promise<Look<Result>>,
): Promise<Result> {
  const { timeoutMs, signal, print, onStalled, remedy = "see 'shoal service ps'" } = options;
  let deadlineMs = performance.now() + timeoutMs;
  const downloads = new DownloadClock();
  let answeredAtMs = performance.now();
  let stalledAtMs = Infinity;
  for (let shown = ''; ; await delay(POLL_MS, undefined, { signal })) {
    const isLast = performance.now() >= deadlineMs;
    const guarded = options.guard?.() ?? Promise.resolve();
    const seen = await guarded
      .then(() => look(isLast))
      .catch((error) => {
        const isAwaited =
          performance.now() < Math.min(deadlineMs, answeredAtMs + UNREACHABLE_MS_MAX);
        if (!(options.awaitsAgent && isAwaited && isAgentUnreachable(error))) throw error;
      });
    if (seen === undefined) continue;
    answeredAtMs = performance.now();
    const { result, text } = seen;
    if (text !== shown && text !== '') print(printable(text));
    if (text !== shown) stalledAtMs = performance.now() + STALLED_MS;
    shown = text;
    if (result !== undefined) return result;
    if (performance.now() > stalledAtMs) {
      onStalled?.(printable(text));
      stalledAtMs = Infinity;
    }
    const creditMs = downloads.observe(seen.downloads ?? [], performance.now());
    deadlineMs += creditMs;
    if (!isLast || creditMs > 0) continue;
    options.onTimeout?.();
    throw specError('', `timeout after ${timeoutMs / 1000} s: ${text}: ${remedy}`);
  }
}

/**
 * Waits until the tasks of the service's spec run, or have completed.
 *
 * @throws CliError after the timeout, or if the update is paused or rolled back, even on one replica.
 */
export async function waitConverged(
  api: SwarmApi,
  ref: string,
  options: WaitOptions,
  expected: Expected,
): Promise<void> {
  let constraints: Promise<string> | undefined;
  let waiting: readonly string[] = [];
  const onTimeout = () => {
    for (const line of waiting) (options.notify ?? options.print)(printable(line));
  };
  const updated = await poll({ remedy: CONTINUES, ...options, onTimeout }, async () => {
    const progress = await readProgress(api, ref, expected);
    waiting = progress.waiting;
    const { service, name, state, text, isShort, isConstrained, downloads } = progress;
    if (state === 'rollback_started')
      return { text: `${name}: rolling back${quoteHold(service)}${progress.note}`, downloads };
    const stillDown = !isShort && describeFailedRollback(service);
    if (stillDown) throw specError('', `${name} ${stillDown}`);
    if (isConstrained) {
      constraints ??= nameConstraints(api, name);
      return { text: `${text}${await constraints}`, downloads };
    }
    return progress.isOpen ? { text, downloads } : { text, result: service };
  });
  await awaitReplaced(api, [updated], () => api.tasks({ service: [updated.ID] }), options);
  const alone = describeRolledBackAlone(updated);
  if (alone) throw specError('', `${updated.Spec.Name} ${alone}`);
}

/**
 * An update that starts first completes while the last task of the former version still runs, and may get requests.
 * After a scale to 0 the next command may need the volumes.
 */
export async function awaitReplaced(
  api: SwarmApi,
  services: readonly ServiceJson[],
  listTasks: () => Promise<readonly TaskJson[]>,
  options: WaitOptions,
): Promise<void> {
  const names = new Map(
    services
      .filter((service) => service.UpdateStatus?.StartedAt || scaleOf(service) === 0)
      .map(({ ID, Spec }) => [ID, Spec.Name]),
  );
  if (names.size === 0) return;
  const isReplaced = ({ ServiceID, DesiredState, Status }: TaskJson) =>
    names.has(ServiceID) &&
    ['shutdown', 'remove'].includes(DesiredState) &&
    Status.State === 'running';
  const endMs = performance.now() + Math.min(REPLACED_MS_MAX, options.timeoutMs);
  const silent = { ...options, timeoutMs: Infinity, print: () => {}, onStalled: undefined };
  const left = await poll(silent, async () => {
    const replaced = (await listTasks()).filter(isReplaced);
    // The tasks of a node that is down count as running for a day.
    const nodes = replaced.length > 0 ? await api.client.get('/nodes') : [];
    const down = new Set(nodes.flatMap(({ ID, Status }) => (Status.State === 'down' ? ID : [])));
    const result = replaced.find(({ NodeID = '' }) => !down.has(NodeID)) ?? null;
    return result && performance.now() < endMs ? { text: '' } : { text: '', result };
  });
  const name = names.get(left?.ServiceID ?? '');
  if (name === undefined) return;
  (options.notify ?? options.print)(
    printable(`${name}: an old task is still running: see 'shoal service ps ${name}'`),
  );
}

/** Waits until all tasks of the stack have ended, or only the tasks of service `id`. */
export async function awaitStopped(api: SwarmApi, name: string, options: WaitOptions, id?: string) {
  await poll({ ...options, remedy: `see 'shoal stack ps ${name}'` }, async () => {
    const tasks = (await api.stackTasks(name)).filter((one) => !id || one.ServiceID === id);
    const { length } = tasks.filter(({ Status }) => !isTerminal(Status.State as TaskState));
    return length === 0 ? { text: '', result: true } : { text: `${name}: ${length} still to stop` };
  });
}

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
  const tasks = current.filter(
    ({ JobIteration }) => JobIteration?.Index === job?.JobIteration?.Index,
  );
  const mayEnd = expected === 'completion' || mayComplete(service);
  const converged = tasks.filter(
    (task) =>
      (!job && isRunning(task) && task.DesiredState !== 'remove') || (mayEnd && isComplete(task)),
  );
  const offline = new Set(behind.flatMap((one) => (one.reason === 'offline' ? one.nodeId : [])));
  const wanted = tasks.filter(
    ({ DesiredState, NodeID = '' }) =>
      ['ready', 'running', 'complete'].includes(DesiredState) && !offline.has(NodeID),
  );
  const alone = behind.filter(isRolledBackAlone).length;
  // A global service has no tasks until the orchestrator has seen it.
  const desired = scaleOf(service) ?? Math.max(1, countSlots([...wanted, ...converged]) + alone);
  const count = countSlots(converged);
  const isShort = count + alone < desired && !job?.Schedule;
  const recent = isShort ? tasks.filter(({ ID }) => !old.has(ID)) : [];
  const unready = recent.find(({ Status }) => readUnready(Status.State, Status.Message));
  const warning = converged.flatMap(
    ({ Status }) => readReason('startedWithWarning', Status.Message) ?? [],
  )[0]?.warning;
  const verdict = readShownVerdict(service);
  const caveat =
    warning ?? (verdict?.state === 'completed' && !isShort && verdict.finding?.evidence);
  const note = unready ? `: ${unready.Status.Message}` : caveat ? `, but ${caveat}` : '';
  const reason = quoteHold(service) || lastError(recent) || note;
  const downloads = listDownloads(wanted);
  const progress =
    describeBehind(behind) || downloads.find((one) => isImageProgress(one.message))?.message;
  const suffix = progress ? `; ${progress}` : '';
  const states = new Set(converged.map(({ Status }) => Status.State));
  const word = job ? 'complete' : [...states].sort().join(' or ') || 'running';
  const text = job?.Schedule
    ? `next run: ${describeNextRun(service, Date.now())}`
    : `${count}/${desired} ${word}${reason}${suffix}`;
  return {
    name: Spec.Name,
    state,
    tasks,
    converged,
    text: `${Spec.Name}: ${text}`,
    /** A line for each task that has yet to run. */
    waiting: wanted
      .filter(({ Status }) => compareTaskStates(Status.State as TaskState, 'running') < 0)
      .map((task) => describeWaiting(Spec.Name, task)),
    isShort,
    /** The wait must go on. The update also reaches replicas after it has completed, as on a node that returns. */
    isOpen: isShort || state === 'updating' || behind.some(isUnderWay),
    downloads,
    /** Names the outdated replicas or a download, as the end of a line. */
    note: suffix,
    isConstrained: isBlockedByConstraints(findLastError(recent)),
    // Before feature level 12, the verdict too is `paused` when a task ends early that is meant to complete.
    isPaused: state.endsWith('paused') && !(mayEnd && allComplete(service, tasks)),
    failed: job?.Schedule
      ? []
      : tasks.filter((task) => hasFailed(task) || (!mayEnd && isComplete(task))),
  };
}

function describeWaiting(service: string, { Slot, NodeID, Status, NextAttemptAt }: TaskJson) {
  const name = `${service}.${Slot ?? NodeID ?? 0}`;
  if (NextAttemptAt) return `${name} is waiting for its restart delay`;
  const reason = Status.Err || Status.Message;
  return `${name} is ${Status.State}${reason && reason !== Status.State ? `: ${reason}` : ''}`;
}

/** The task's program was never executed. A shell reports that with the exit codes 126 and 127. */
export const couldNotStart = ({ Status }: TaskJson): boolean =>
  Status.State === 'rejected' ||
  [126, 127].includes(Status.ContainerStatus?.ExitCode ?? 0) ||
  findCauses(Status.Err).some((cause) => SPEC_ERRORS.includes(cause));

/** Returns the end of an error if `failed` exited while the task that it was to replace kept running. */
export function suggestStopFirst(failed: TaskJson | undefined, all: readonly TaskJson[]): string {
  // A cause after the exit code, such as the OOM killer, already explains the exit.
  const hasExited =
    failed && (isComplete(failed) || readReason('exit', failed.Status.Err)?.cause === '');
  if (!hasExited || couldNotStart(failed)) return '';
  const isPredecessor = (task: TaskJson) =>
    (task.Slot ?? task.NodeID) === (failed.Slot ?? failed.NodeID) &&
    Date.parse(task.CreatedAt) < Date.parse(failed.CreatedAt);
  return all.filter(isRunning).some(isPredecessor)
    ? "; check the task's log first, and if it shows a conflict with the previous task, such as a held lock, set 'order: stop-first' under deploy.update_config, or use '--update-order stop-first'"
    : '';
}

/** A task's error only counts the nodes. The agent's status names the constraints, unless it is of an older release. */
export async function nameConstraints(api: SwarmApi, service: string): Promise<string> {
  const status = await api.status().catch(() => undefined);
  const blocked = readReason('blocked', status?.serviceProblems?.[service]);
  return blocked ? writeReason('blocked', { ...blocked, error: '' }) : '';
}

export interface UnmetDependency {
  readonly text: string;
  /**
   * `blocked`: a start is not enough, because of the condition or a rollback. `unhealthy`: it starts, but keeps
   * failing its health check, so waiting will not help.
   */
  readonly progress: 'blocked' | 'pending' | 'started' | 'unhealthy';
  readonly downloads?: readonly Download[];
}

/** Why a dependency is not ready; `undefined` if it is. @throws CliError if its update has failed. */
export async function readDependency(
  api: SwarmApi,
  { service: name, condition }: Dependency,
): Promise<UnmetDependency | undefined> {
  const mustComplete = condition === 'service_completed_successfully';
  const { service, tasks, state, downloads, note, isOpen } = await readProgress(
    api,
    name,
    mustComplete ? 'completion' : 'update',
  );
  if (scaleOf(service) === 0 || service.JobStatus?.Schedule) return undefined;
  if (state === 'rollback_started')
    return { text: `${name} (rolling back)`, progress: 'blocked', downloads };
  // A task with a health check stays `starting` until it is healthy.
  const isMet = mustComplete
    ? allComplete(service, tasks)
    : tasks.some((task) => isRunning(task) || isComplete(task));
  if (isMet) return undefined;
  const alone = !isOpen && describeRolledBackAlone(service);
  if (alone) throw specError('', `${name} ${alone}`);
  const reason = tasks.length === 0 ? ': no task on any node' : lastError(tasks);
  const progress = condition === 'service_started' ? measureStart(tasks) : 'blocked';
  const what =
    progress === 'started' ? 'started, but not ready yet' : condition.replace('service_', '');
  return { text: `${name} (${what}${reason}${note})`, progress, downloads };
}

function measureStart(tasks: readonly TaskJson[]): UnmetDependency['progress'] {
  const unhealthy = tasks.filter(({ Status }) => findCauses(Status.Err).includes('unhealthy'));
  const slots = groupBy(unhealthy, ({ Slot, NodeID }) => Slot ?? NodeID);
  if ([...slots.values()].some(({ length }) => length >= UNHEALTHY_TASKS_MIN)) return 'unhealthy';
  // A node reports `starting` before it starts the process, and again with the process ID.
  const hasStarted = ({ Status, DesiredState }: TaskJson) =>
    Status.State === 'starting' &&
    !!Status.ContainerStatus?.PID &&
    ['running', 'complete'].includes(DesiredState);
  return tasks.some(hasStarted) ? 'started' : 'pending';
}

/** The service, the state of its update, and the tasks of its current spec and job run. */
async function readProgress(api: SwarmApi, ref: string, expected: Expected) {
  // Read the tasks first: the status of an update is written before its first task runs.
  const current = await api.tasks({ service: [ref], '_up-to-date': ['true'] });
  const service = await api.service(ref);
  const progress = measureProgress(service, current, expected);
  const { name, tasks, state, isPaused } = progress;
  const { Message: message = '' } = service.UpdateStatus ?? {};
  // Each update clears the status, so a rollback is that of the latest update.
  const isRolledBack = state === 'rollback_completed' && expected !== 'rollback';
  const isAwaited = expected === 'completion' && !service.JobStatus?.Schedule;
  const failure = isAwaited ? await findFinalFailure(api, service) : undefined;
  if (failure !== undefined && tasks.some(({ ID }) => ID === failure.ID))
    throw specError(
      '',
      `${name} did not complete${lastError([failure])}: see 'shoal service logs ${name}'; the next deployment runs it again`,
    );
  const verdict = readShownVerdict(service);
  if (verdict?.isPausedForAgent) throw specError('', `${name}${quoteHold(service)}`);
  if (isRolledBack || isPaused) {
    const all = await api.tasks({ service: [service.ID] });
    const { cause, task } = readFailure(service, all);
    const remedy =
      verdict?.remedy ?? `correct the service, or run 'shoal service rollback ${name}'`;
    const reason =
      [cause !== message && cause, state === 'paused' && remedy]
        .map((part) => (part ? `: ${part}` : ''))
        .join('') + suggestStopFirst(task, all);
    throw specError(
      '',
      `${name}: ${isRolledBack ? 'update failed and was rolled back' : await api.client.withNames(message)}${reason}`,
    );
  }
  return { service, ...progress };
}

/**
 * Returns why an update was paused or rolled back, and the task that failed. Managers without verdicts forget the
 * cause when the rollback completes, so the `recent` tasks stand in.
 */
export function readFailure(
  service: ServiceJson,
  all: readonly TaskJson[],
  recent = all,
): { readonly cause: string | undefined; readonly task: TaskJson | undefined } {
  const { state, finding, rolledBackFor } = readShownVerdict(service) ?? {};
  const failure = state === 'paused' ? finding : rolledBackFor;
  const named = all.find(({ ID }) => ID === failure?.task);
  if (service.UpdateStatus?.Verdict) return { cause: failure?.evidence, task: named };
  const startedMs = Date.parse(service.UpdateStatus?.StartedAt ?? '');
  const isOfUpdate = ({ Status, UpdatedAt = '' }: TaskJson) =>
    ['failed', 'rejected'].includes(Status.State) && !(Date.parse(UpdatedAt) < startedMs);
  const task = named ?? newestFirst(recent).findLast(isOfUpdate);
  return { cause: task ? describeEnd(task) : failure?.evidence, task };
}

export const describeEnd = ({ Status }: TaskJson): string =>
  Status.Err || 'the task has exited with 0';

/** A task that has ended without completing and has no successor, since the restart policy allows none. */
export async function findFinalFailure(
  api: SwarmApi,
  service: ServiceJson,
): Promise<TaskJson | undefined> {
  const isGlobal = scaleOf(service) === undefined;
  const oldestFirst = (await api.tasks({ service: [service.ID] }))
    .filter(({ JobIteration }) => JobIteration?.Index === service.JobStatus?.JobIteration?.Index)
    .toSorted((a, b) => Date.parse(a.CreatedAt) - Date.parse(b.CreatedAt));
  const newest = new Map(oldestFirst.map((task) => [isGlobal ? task.NodeID : task.Slot, task]));
  // A global service owes no run to a node that has left.
  return [...newest.values()].find((task) => hasFailed(task) || (!isGlobal && isStopped(task)));
}

const hasEnded = (states: readonly string[]) => (task: TaskJson) =>
  task.DesiredState === 'shutdown' && states.includes(task.Status.State);
const hasFailed = hasEnded(['failed', 'rejected']);
const isStopped = hasEnded(['shutdown', 'orphaned']);

/** Whether a task that exits with 0 is done, and not restarted. */
function mayComplete({ JobStatus, Spec }: ServiceJson): boolean {
  return JobStatus !== undefined || (Spec.TaskTemplate.RestartPolicy?.Condition ?? 'any') !== 'any';
}

export function allComplete(service: ServiceJson, tasks: readonly TaskJson[]): boolean {
  return (
    countSlots(tasks.filter(isComplete)) >= (scaleOf(service) ?? Math.max(1, countSlots(tasks)))
  );
}

const isRunning = (task: TaskJson) =>
  task.Status.State === 'running' && ['running', 'complete'].includes(task.DesiredState);
const isComplete = (task: TaskJson) => task.Status.State === 'complete';
const countSlots = (tasks: readonly TaskJson[]) =>
  new Set(tasks.map(({ Slot, NodeID }) => Slot ?? NodeID)).size;

/** `undefined` for global services. */
function scaleOf({ Spec }: ServiceJson): number | undefined {
  const { Replicated, ReplicatedJob } = Spec.Mode;
  return Replicated?.Replicas ?? ReplicatedJob?.TotalCompletions;
}

export const newestFirst = (tasks: readonly TaskJson[]) =>
  tasks.toSorted((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt));

function findLastError(tasks: readonly TaskJson[]): string | undefined {
  return newestFirst(tasks).find(({ Status }) => Status.Err)?.Status.Err;
}

/** The newest error, as the end of a message. */
export function lastError(tasks: readonly TaskJson[]): string {
  const error = findLastError(tasks);
  return error === undefined ? '' : `: ${error}`;
}
