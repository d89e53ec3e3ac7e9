import { unreachable } from '../../base/assert.js';
import { nextDelayMs, plannedDelayMs } from '../../model/restart-delay.js';
import { isTerminal, type TaskState } from '../../model/service-model.js';
import type { TaskId } from '../../model/swarm-model.js';
import { readReason, writeReason } from '../../model/task-reasons.js';
import { WIRE_MS_MAX } from './next-step.js';
import { mayRestart } from './restart.js';
import type { RunningTask } from './runtime.js';
import {
  isBefore,
  isEnded,
  mustStop,
  type PendingAction,
  type PendingKind,
  shouldStop,
  type TaskEntry,
} from './task-entry.js';
import type { ActionOutcome, RememberedTask } from './task-input.js';
import type { TaskOutputs } from './task-outputs.js';

/** The exit event has this long to arrive after a successful stop. */
const EXIT_MS_MAX = 1000;
/** The data of a task that waits is checked this often. */
const RECHECK_MS = 2000;
const RETRY_MS = 1000;
const RETRY_MS_MAX = 30_000;

/** Applies results of actions, and the end of a task, to its entry. */
export class TaskTransitions {
  readonly #out: TaskOutputs;
  /** Holds the ended tasks that still have files and logs. The one that ended first comes first. */
  readonly kept = new Set<TaskId>();

  constructor(outputs: TaskOutputs) {
    this.#out = outputs;
  }

  onSuccess(entry: TaskEntry, kind: PendingKind, outcome: ActionOutcome, nowMs: number): void {
    switch (outcome.kind) {
      case 'prepared':
        entry.presence = 'prepared';
        entry.isReleased = false;
        entry.containerId = outcome.containerId;
        entry.netns = outcome.netns;
        return;
      case 'started':
        this.#onStarted(entry, outcome, nowMs);
        return;
      case 'checked':
        this.#onChecked(entry, outcome, nowMs);
        return;
      case 'unready':
        entry.isUnhealthy = true;
        entry.unreadyError = outcome.error;
        return;
      case 'chosen':
        entry.retries = 0;
        entry.error = undefined;
        entry.knownPorts = [...entry.knownPorts, ...outcome.ports];
        if (entry.state === 'running') this.#out.report(entry);
        return;
      default:
        break;
    }
    entry.retries = 0;
    if (kind === 'wire') {
      entry.isWired = true;
      if (entry.presence === 'running' && entry.error !== undefined) {
        entry.error = undefined;
        this.#out.report(entry);
      }
    } else if (kind === 'watch') entry.isWatched = true;
    else if (kind === 'announce') entry.isAnnounced = true;
    else if (kind === 'drain') entry.isDrained = true;
    else if (kind === 'release') entry.isReleased = true;
    else if (kind === 'remove') this.#onRemoved(entry);
    else if (kind === 'stop' && entry.userRestart !== undefined)
      this.#onStoppedForRestart(entry, nowMs);
    else if (kind === 'stop' && entry.presence === 'running')
      this.#out.setPending(entry, 'exit', nowMs + EXIT_MS_MAX);
  }

  #onChecked(
    entry: TaskEntry,
    { data, error }: Extract<ActionOutcome, { readonly kind: 'checked' }>,
    nowMs: number,
  ): void {
    const { wait: waited, ...earlier } = entry.data ?? {};
    const hasWaited = waited !== undefined;
    const merged = { ...earlier, ...data };
    entry.data = Object.keys(merged).length > 0 ? merged : undefined;
    if (error === undefined) {
      entry.dataCheck = entry.dataCheck === 'none' ? 'passed' : 'claimed';
      if (hasWaited || entry.presence !== 'running') entry.error = undefined;
      // The report `starting` follows a claim at once.
      if (entry.dataCheck === 'passed' || entry.presence === 'running') this.#out.report(entry);
      return;
    }
    entry.dataCheck = 'none';
    // The managers take such a task for started, and would not see that it waits. Its replacement does the waiting.
    if (entry.restartsMs.length > 0 || !isBefore(entry, 'starting'))
      return void this.finish(entry, 'failed', nowMs, error);
    entry.error = error;
    entry.retryAtMs = nowMs + RECHECK_MS;
    this.#out.report(entry);
  }

  /** A stopped task is like a prepared one: it has its container and its interfaces. */
  #onStoppedForRestart(entry: TaskEntry, nowMs: number): void {
    const { earlyExit } = entry;
    entry.earlyExit = undefined;
    entry.hasStopTimedOut = false;
    if (mustStop(entry)) this.onEnded(entry, earlyExit?.exitCode, earlyExit?.error, nowMs);
    else entry.presence = 'prepared';
  }

  /** The stop failed, perhaps for an unknown signal: the task goes on unless it has exited. */
  #abandonRestart(entry: TaskEntry, nowMs: number): void {
    const { earlyExit } = entry;
    entry.earlyExit = undefined;
    entry.userRestart = undefined;
    if (earlyExit !== undefined) this.onEnded(entry, earlyExit.exitCode, earlyExit.error, nowMs);
  }

  #onStarted(entry: TaskEntry, outcome: RunningTask, nowMs: number): void {
    entry.presence = 'running';
    entry.containerId = outcome.containerId;
    entry.pid = outcome.pid;
    entry.userRestart = undefined;
    // A health event that arrived during the start is newer than the outcome.
    if (entry.health === 'none') entry.health = outcome.health;
    const { earlyExit } = entry;
    entry.earlyExit = undefined;
    if (earlyExit !== undefined) this.onEnded(entry, earlyExit.exitCode, earlyExit.error, nowMs);
    else this.#out.report(entry);
  }

  /** @param failure Without `error`: the action timed out. */
  onFailed(
    entry: TaskEntry,
    kind: PendingKind,
    failure: Partial<Omit<Extract<ActionOutcome, { readonly kind: 'failed' }>, 'kind'>>,
    nowMs: number,
  ): void {
    const { error, exitCode, isGone = false, isUnavailable = false } = failure;
    switch (kind) {
      case 'prepare':
        entry.presence = 'partial';
        if (!isUnavailable || shouldStop(entry)) this.#fail(entry, error, nowMs);
        return;
      case 'wire':
        if (entry.presence !== 'running') this.#fail(entry, error, nowMs);
        else this.#retryLater(entry, writeReason('notAttached', { why: `: ${error}` }), nowMs);
        return;
      case 'start':
        entry.earlyExit = undefined;
        if (isUnavailable) {
          // The process may run: a task that is to stop is stopped as if it did.
          entry.presence = shouldStop(entry) ? 'running' : 'prepared';
          entry.isFirstStart = false;
          return;
        }
        // A prune removes containers that have not started, and leaves their sandboxes.
        entry.presence = isGone ? 'partial' : 'exited';
        if (!isGone) this.kept.add(entry.id);
        if (isGone && mayPrepareAgain(entry)) this.#prepareAgain(entry);
        else this.#fail(entry, `starting container failed: ${error}`, nowMs, exitCode);
        return;
      case 'check':
        if (entry.presence === 'running') return;
        entry.dataCheck = 'none';
        this.#retryLater(entry, error, nowMs);
        return;
      case 'choose':
        this.#retryLater(entry, error, nowMs);
        return;
      case 'watch':
        // The namespace could not be read, so the task has probably ended.
        this.#retryLater(entry, undefined, nowMs);
        return;
      case 'announce':
        entry.isAnnounced = true;
        return;
      case 'drain':
        entry.isDrained = true;
        return;
      case 'stop':
        if (isGone) this.onEnded(entry, undefined, undefined, nowMs);
        else if (entry.userRestart !== undefined) this.#abandonRestart(entry, nowMs);
        else this.#retryLater(entry, `stop failed: ${error}`, nowMs);
        return;
      case 'release':
      case 'remove':
        if (isGone) this.#onRemoved(entry);
        else this.#retryLater(entry, undefined, nowMs);
        return;
      case 'exit':
        return;
      default:
        unreachable(kind);
    }
  }

  /** The same prune may have removed the task's volumes, so they are checked again too. */
  #prepareAgain(entry: TaskEntry): void {
    entry.isFirstStart = false;
    entry.dataCheck = 'none';
    this.#out.unwire(entry);
    this.#out.setState(entry, 'preparing', 'preparing');
  }

  #retryLater(entry: TaskEntry, error: string | undefined, nowMs: number): void {
    entry.retryAtMs = nowMs + Math.min(RETRY_MS * 2 ** entry.retries, RETRY_MS_MAX);
    entry.retries = Math.min(entry.retries + 1, 10);
    if (error === undefined || entry.error === error || isEnded(entry)) return;
    entry.error = error;
    this.#out.report(entry);
  }

  onOverdue(entry: TaskEntry, { kind, action }: PendingAction, nowMs: number): void {
    switch (kind) {
      case 'prepare':
        entry.presence = 'partial';
        entry.abandonedAction = action;
        return;
      case 'start':
        // The task is to stop, and its process may or may not exist: stop it as if it did.
        entry.presence = 'running';
        entry.abandonedAction = action;
        return;
      case 'stop':
        entry.hasStopTimedOut = true;
        return;
      case 'exit':
        this.onEnded(entry, undefined, undefined, nowMs);
        return;
      case 'wire': {
        const error = writeReason('notAttached', { why: ` within ${WIRE_MS_MAX / 1000} s` });
        this.onFailed(entry, kind, { error }, nowMs);
        return;
      }
      default:
        this.onFailed(entry, kind, {}, nowMs);
    }
  }

  /** The process has exited, or its start failed. */
  onEnded(
    entry: TaskEntry,
    exitCode: number | undefined,
    error: string | undefined,
    nowMs: number,
  ): void {
    if (entry.userRestart !== undefined && entry.pending?.kind === 'stop') {
      entry.earlyExit = { exitCode, error };
      return;
    }
    entry.userRestart = undefined;
    entry.earlyExit = undefined;
    const hasRun = entry.presence === 'running' || !isBefore(entry, 'starting');
    const mayBeStopped = readReason('engineStopped', error) ?? readReason('endedUnseen', error);
    entry.presence = 'exited';
    entry.pid = 0;
    entry.pending = undefined;
    entry.retryAtMs = undefined;
    entry.exitCode = exitCode;
    if (isEnded(entry)) this.#out.unwire(entry);
    else if (shouldStop(entry)) this.finish(entry, 'shutdown', nowMs);
    else if (
      exitCode === 0 &&
      hasRun &&
      !entry.isUnhealthy &&
      !readReason('engineRestarted', error)
    )
      this.finish(entry, 'complete', nowMs, mayBeStopped && error);
    else {
      const reason = entry.unreadyError ?? exitMessage(exitCode, entry.isUnhealthy, error);
      this.#fail(entry, reason, nowMs, exitCode);
    }
    this.kept.add(entry.id);
  }

  /** A task that fails before its start is `rejected`, as in Docker. */
  #fail(entry: TaskEntry, error: string | undefined, nowMs: number, exitCode?: number): void {
    if (exitCode !== undefined) entry.exitCode = exitCode;
    const failure = isBefore(entry, 'starting') ? 'rejected' : 'failed';
    this.finish(entry, shouldStop(entry) ? 'shutdown' : failure, nowMs, error);
  }

  finish(entry: TaskEntry, state: TaskState, nowMs: number, error?: string): void {
    entry.userRestart = undefined;
    if (isEnded(entry)) return;
    this.#out.unwire(entry);
    // A task that an earlier agent has started may have run for long.
    const ranMs = entry.state === 'running' ? nowMs - (entry.runningAtMs ?? -Infinity) : 0;
    entry.state = state;
    entry.error = error;
    if (entry.data?.wait !== undefined) {
      const { versions } = entry.data;
      entry.data = versions && { versions };
      entry.retryAtMs = undefined;
    }
    entry.pid = 0;
    entry.knownPorts = [];
    if (state === 'complete') entry.message = 'finished';
    if (state === 'shutdown') entry.message = 'shutdown';
    entry.isAcknowledged = false;
    planRestart(entry, nowMs, ranMs);
    this.#out.report(entry);
  }

  #onRemoved(entry: TaskEntry): void {
    entry.presence = 'absent';
    entry.retries = 0;
    this.kept.delete(entry.id);
  }
}

/** A task that may have run is not run twice, unless this node restarts it anyway. */
const mayPrepareAgain = ({ isFirstStart, userRestart, restartsMs }: TaskEntry) =>
  restartsMs.length > 0 || (isFirstStart && userRestart === undefined);

/** Sets the time at which this node restarts an ended task if no manager is reachable. */
export function planRestart(entry: TaskEntry, nowMs: number, ranMs = Infinity): void {
  const { assigned, state } = entry;
  const wasStopped = shouldStop(entry) || state === 'shutdown' || state === 'orphaned';
  entry.restart = undefined;
  if (assigned === undefined || assigned.refusal !== undefined || wasStopped) return;
  const { task } = assigned;
  if (!mayRestart(task, state !== 'complete', entry.restartsMs, nowMs)) return;
  const run = { delayMs: entry.lastDelayMs ?? plannedDelayMs(task), ranMs };
  const delayMs = nextDelayMs(task.spec, { ...run, isComplete: state === 'complete' });
  entry.restart = { atMs: nowMs + delayMs, delayMs };
}

export function restoreStatus(
  entry: TaskEntry,
  { state, message, error, container, ports = [], serving }: RememberedTask,
): void {
  entry.state = state;
  entry.message = message;
  entry.error = error;
  entry.serving = serving;
  entry.knownPorts = isTerminal(state) ? [] : ports;
  if (container === undefined) return;
  entry.containerId = container.id;
  entry.pid = container.pid;
  entry.exitCode = container.exitCode;
}

/** Builds the error of an exit. The first and the last form are Docker's. */
function exitMessage(
  exitCode: number | undefined,
  isUnhealthy: boolean,
  error: string | undefined,
): string {
  const cause = isUnhealthy ? writeReason('unhealthy') : error;
  if (exitCode === undefined) return cause ?? 'task: exited, exit code unknown';
  if (exitCode === 0) return cause ?? 'task: exited before it was started';
  return writeReason('exit', { exitCode, cause: cause === undefined ? '' : `: ${cause}` });
}
