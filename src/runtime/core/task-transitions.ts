import { unreachable } from '../../base/assert.ts';
import { backoffMs } from '../../base/backoff.ts';
import { nextDelayMs, plannedDelayMs } from '../../model/restart-delay.ts';
import { isTerminal, type TaskState } from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import { readReason, writeReason } from '../../model/task-reasons.ts';
import { isSuspended } from '../../model/updates/switchover.ts';
import { WIRE_MS_MAX } from './next-step.ts';
import { mayRestart } from './restart.ts';
import type { RunningTask } from './runtime.ts';
import { isMonitored } from './switchover.ts';
import {
  isBefore,
  isEnded,
  isHeld,
  isUnhealthy,
  mustStop,
  type PendingAction,
  type PendingKind,
  shouldRun,
  shouldStop,
  type TaskEntry,
} from './task-entry.ts';
import type { ActionDraft, ActionOutcome, RememberedTask } from './task-input.ts';
import type { TaskOutputs } from './task-outputs.ts';

/** After a successful stop, wait this long for the runtime's exit event before ending the task without an exit code. */
const EXIT_MS_MAX = 1000;
/**
 * How often to check again when a task cannot start because a volume is missing, outdated or in use by another writer.
 */
const RECHECK_MS = 2000;
/** How often to ask a peer whether a predecessor has stopped. */
const CONFIRM_MS = 2000;
/** 128 plus the number of SIGKILL. */
const KILLED_EXIT_CODE = 137;
const RETRY_MS = 1000;
const RETRY_MS_MAX = 30_000;

/**
 * Updates a task's entry when an action succeeds, fails or times out, or when the process exits. What to do next is
 * decided separately, by `nextStep`.
 *
 * A failure is handled according to what is at stake:
 * - A failed `prepare` or `start`, or a failed `wire` before the start, ends the task, so that the managers replace it.
 *   If the runtime is merely unreachable, or the node has a start fault, the task waits instead.
 * - `announce` and `drain` are best effort and count as done, so that an unreachable peer cannot block an update.
 * - Other actions are retried with exponential backoff.
 *
 * If it is unknown whether a `start` took effect, a task that must stop is assumed to be running: a redundant stop is
 * harmless, but a leaked process is not. `finish` is idempotent, so each run reports only one terminal state.
 */
export class TaskTransitions {
  readonly #out: TaskOutputs;
  /** The ended tasks that still have files and logs, oldest first, which is the order of eviction. */
  readonly kept = new Set<TaskId>();

  constructor(outputs: TaskOutputs) {
    this.#out = outputs;
  }

  onSuccess(entry: TaskEntry, kind: PendingKind, outcome: ActionOutcome, nowMs: number): void {
    switch (outcome.kind) {
      case 'prepared':
        entry.presence = 'prepared';
        if (entry.retention === 'files') entry.retention = 'all';
        entry.containerId = outcome.containerId;
        entry.netns = outcome.netns;
        if (entry.retries > 0) entry.error = undefined;
        entry.retries = 0;
        return;
      case 'started':
        this.#onStarted(entry, outcome, nowMs);
        return;
      case 'checked':
        this.#onChecked(entry, outcome, nowMs);
        return;
      case 'unready':
        entry.readiness = { kind: 'failed', error: outcome.error };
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
      entry.network = 'attached';
      if (entry.presence === 'running' && entry.error !== undefined) {
        entry.error = undefined;
        this.#out.report(entry);
      }
    } else if (kind === 'watch') entry.readiness = { kind: 'verified' };
    else if (kind === 'confirm') entry.desired = shouldStop(entry) ? entry.desired : 'running';
    else if (kind === 'announce') advanceNetwork(entry, 'announced');
    else if (kind === 'drain') advanceNetwork(entry, 'drained');
    else if (kind === 'release' && entry.retention === 'all') entry.retention = 'files';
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
      // Report the successful volume check to the managers. Skip that for the final check before the container starts,
      // because the task's `starting` status is sent immediately afterwards and includes the result.
      if (entry.dataCheck === 'passed' || entry.presence === 'running') this.#out.report(entry);
      return;
    }
    entry.dataCheck = 'none';
    // The volume check failed, which normally makes a task wait. But this task was already reported as started, and
    // task states cannot move backwards. Fail it instead, so that its replacement does the waiting and shows users why.
    if (entry.restartsMs.length > 0 || !isBefore(entry, 'starting'))
      return void this.finish(entry, 'failed', nowMs, error);
    entry.error = error;
    entry.retryAtMs = nowMs + RECHECK_MS;
    this.#out.report(entry);
  }

  /**
   * Called when the stop phase of a user-requested restart has finished. The container and its network interfaces still
   * exist, so the task returns to `prepared`, from where it is started again.
   */
  #onStoppedForRestart(entry: TaskEntry, nowMs: number): void {
    const { earlyExit } = entry;
    entry.earlyExit = undefined;
    entry.hasStopTimedOut = false;
    if (mustStop(entry)) this.onEnded(entry, earlyExit?.exitCode, earlyExit?.error, nowMs);
    else entry.presence = 'prepared';
  }

  /**
   * Cancels a user's restart whose stop failed, for example on an unknown signal. The task continues unless it has
   * exited.
   */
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
    // Keep a health event that arrived during the start, because it is newer than the start's result.
    if (entry.health === 'none') entry.health = outcome.health;
    const { earlyExit } = entry;
    entry.earlyExit = undefined;
    if (earlyExit !== undefined) this.onEnded(entry, earlyExit.exitCode, earlyExit.error, nowMs);
    else this.#out.report(entry);
  }

  /** Handles a failed action. @param failure Has no `error` if the action timed out. */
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
        if (entry.presence === 'running')
          this.#retryLater(entry, writeReason('notAttached', { why: `: ${error}` }), nowMs);
        else if (!isUnavailable || shouldStop(entry)) this.#fail(entry, error, nowMs);
        return;
      case 'start':
        entry.earlyExit = undefined;
        if (isUnavailable) {
          // The runtime is unreachable, so the process may or may not have started. If it must stop, assume that it
          // has.
          entry.presence = shouldStop(entry) ? 'running' : 'prepared';
          entry.isFirstStart = false;
          return;
        }
        // `isGone`: the container was deleted before it could start, for example by `docker system prune`. The pause
        // container that holds its network namespace remains, so mark the task as `partial` (has leftovers).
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
      case 'confirm':
        entry.retryAtMs = nowMs + CONFIRM_MS;
        return;
      case 'choose':
        this.#retryLater(entry, error, nowMs);
        return;
      case 'watch':
        // The readiness probe could not read the task's network namespace, probably because the task has just exited.
        // Retry without reporting an error, since the exit event will give the real cause.
        this.#retryLater(entry, undefined, nowMs);
        return;
      case 'announce':
        advanceNetwork(entry, 'announced');
        return;
      case 'drain':
        advanceNetwork(entry, 'drained');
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

  /** Starts over after the container was pruned. Its volumes may have been pruned too, so they are checked again. */
  #prepareAgain(entry: TaskEntry): void {
    entry.isFirstStart = false;
    entry.dataCheck = 'none';
    this.#out.unwire(entry);
    this.#out.setState(entry, 'preparing', 'preparing');
  }

  /** Keeps a task waiting whose preparation has failed, probably because the node is offline. */
  retryPreparation(entry: TaskEntry, error: string, nowMs: number): void {
    entry.presence = 'partial';
    this.#retryLater(entry, error, nowMs);
  }

  /** Keeps a task without a process for a successor or a hold. Its container stays, so that it can resume offline. */
  suspend(entry: TaskEntry): void {
    entry.isYielding = false;
    if (entry.isSuspended) return;
    this.#out.unwire(entry);
    this.#reset(entry);
    entry.isSuspended = true;
    entry.suspensions++;
    this.#out.setState(entry, 'accepted', writeReason(isHeld(entry) ? 'heldDown' : 'suspended'));
  }

  /** Runs an ended or suspended task again, under the same ID. */
  runAgain(entry: TaskEntry): void {
    this.#reset(entry);
    // Mark the task as only partly set up, so that it is prepared again. It may have exited in a reboot, which destroys
    // its network namespace and secret files.
    if (entry.presence === 'exited') entry.presence = 'partial';
    entry.isSuspended = false;
    entry.exitCode = undefined;
    entry.serving = undefined;
    entry.outage = undefined;
    // The failure has been reported or is overtaken, and the new run is no longer part of a switchover.
    if (entry.outcome === 'failed') entry.outcome = undefined;
    if (entry.network !== 'detached') entry.network = 'attached';
    this.#out.setState(entry, 'preparing', 'preparing');
  }

  #reset(entry: TaskEntry): void {
    entry.recovery = { kind: 'none' };
    entry.userRestart = undefined;
    entry.error = undefined;
    entry.readiness = { kind: 'unverified' };
    entry.overdue = undefined;
    entry.passesAtMs = undefined;
    entry.retryAtMs = undefined;
    entry.hasStopTimedOut = false;
    entry.dataCheck = 'none';
    entry.knownPorts = [];
    this.kept.delete(entry.id);
  }

  #retryLater(entry: TaskEntry, error: string | undefined, nowMs: number): void {
    entry.retryAtMs = nowMs + backoffMs(RETRY_MS, entry.retries, RETRY_MS_MAX);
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
        // The start call has timed out on a task that must stop, so we do not know whether its process exists. Assume
        // that it does, so that it is stopped instead of leaked.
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

  /** Handles the exit of the process, and chooses the terminal state: `shutdown`, `complete`, or a failure. */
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
    const isFound = entry.presence === 'unknown';
    const mayBeStopped = readReason('engineStopped', error) ?? readReason('endedUnseen', error);
    entry.presence = 'exited';
    entry.pid = 0;
    entry.pending = undefined;
    entry.retryAtMs = undefined;
    entry.exitCode = exitCode;
    entry.killed = describeKill(entry, nowMs);
    // An agent that died while it was stopping a held task has saved nothing about that.
    const givesWay = entry.isYielding || entry.isSuspended || isHeld(entry);
    if (givesWay && !shouldStop(entry) && !isEnded(entry)) {
      this.suspend(entry);
      return;
    }
    // A reboot destroys what was prepared. That says nothing about the version, and must not count as its failure.
    if (isFound && !hasRun && !isEnded(entry) && !shouldStop(entry) && mayRunTwice(entry)) {
      this.runAgain(entry);
      return;
    }
    if (isEnded(entry)) this.#out.unwire(entry);
    else if (shouldStop(entry)) this.finish(entry, 'shutdown', nowMs);
    else if (
      exitCode === 0 &&
      hasRun &&
      !isUnhealthy(entry) &&
      !readReason('engineRestarted', error)
    )
      this.finish(entry, 'complete', nowMs, mayBeStopped && error);
    else {
      const message = [exitMessage(entry, exitCode, error), entry.killed ?? []].flat().join('; ');
      this.#fail(entry, message, nowMs, exitCode);
    }
    this.kept.add(entry.id);
  }

  /**
   * Ends a task with an error. As in Docker, its state is `rejected` if it never reached `starting`, and otherwise
   * `failed`.
   */
  #fail(entry: TaskEntry, error: string | undefined, nowMs: number, exitCode?: number): void {
    if (exitCode !== undefined) entry.exitCode = exitCode;
    const failure = isBefore(entry, 'starting') ? 'rejected' : 'failed';
    this.finish(entry, shouldStop(entry) ? 'shutdown' : failure, nowMs, error);
  }

  finish(entry: TaskEntry, state: TaskState, nowMs: number, error?: string): void {
    entry.userRestart = undefined;
    if (isEnded(entry)) return;
    this.#out.unwire(entry);
    // Compute how long the task ran, for the restart backoff. If it started before this agent did, its start time is
    // unknown, so treat it as long-running instead of crash-looping.
    const ranMs = entry.state === 'running' ? nowMs - (entry.runningAtMs ?? -Infinity) : 0;
    if (state !== 'shutdown' && isMonitored(entry)) {
      entry.outcome = 'failed';
      entry.failedAtMs = nowMs;
    }
    entry.passesAtMs = undefined;
    entry.isYielding = false;
    entry.isSuspended = false;
    entry.state = state;
    entry.error = state === 'shutdown' ? (error ?? entry.killed) : error;
    if (entry.data?.wait !== undefined) {
      const { wait: _, ...data } = entry.data;
      entry.data = Object.keys(data).length > 0 ? data : undefined;
      entry.retryAtMs = undefined;
    }
    entry.pid = 0;
    entry.knownPorts = [];
    if (state === 'complete') entry.message = 'finished';
    if (state === 'shutdown') entry.message = 'shutdown';
    entry.recovery = { kind: 'none' };
    planRestart(entry, nowMs, ranMs);
    this.#out.report(entry);
  }

  #onRemoved(entry: TaskEntry): void {
    entry.presence = 'absent';
    entry.retries = 0;
    this.kept.delete(entry.id);
  }
}

/**
 * Records that the task was added to the load balancers (`announced`) or removed from them (`drained`). Does nothing if
 * its network interfaces were removed in the meantime.
 */
function advanceNetwork(entry: TaskEntry, phase: 'announced' | 'drained'): void {
  if (entry.network !== 'detached') entry.network = phase;
}

/**
 * Whether to recreate a container that turned out to be deleted when we tried to start it. To avoid running a task
 * twice by accident, this is allowed only on the first start attempt, or if the node is applying the restart policy
 * itself.
 */
const mayPrepareAgain = ({ isFirstStart, userRestart, restartsMs }: TaskEntry) =>
  restartsMs.length > 0 || (isFirstStart && userRestart === undefined);

/** The status of a start may not have reached the disk, so a task that must run only once is never started again. */
export function mayRunTwice(entry: TaskEntry): boolean {
  const task = entry.assigned?.task;
  if (task === undefined || task.jobIteration !== undefined) return false;
  return !shouldRun(entry) || (task.spec.restart?.condition ?? 'any') === 'any';
}

/** Sets the time at which this node restarts an ended task if no manager is reachable. */
export function planRestart(entry: TaskEntry, nowMs: number, ranMs = Infinity): void {
  const { assigned, state } = entry;
  const wasStopped = shouldStop(entry) || state === 'shutdown' || state === 'orphaned';
  if (entry.recovery.kind === 'managers') return;
  entry.recovery = { kind: 'none' };
  if (assigned === undefined || assigned.refusal !== undefined || wasStopped) return;
  if (entry.outcome === 'reverted') return;
  const { task } = assigned;
  if (!mayRestart(task, state !== 'complete', entry.restartsMs, nowMs)) return;
  const run = { delayMs: entry.lastDelayMs ?? plannedDelayMs(task), ranMs };
  const delayMs = nextDelayMs(task.spec, { ...run, isComplete: state === 'complete' });
  entry.recovery = { kind: 'local', atMs: nowMs + delayMs, delayMs };
}

export function restoreStatus(entry: TaskEntry, remembered: RememberedTask): void {
  const { state, message, error, container, ports = [], serving, outage } = remembered;
  entry.isSuspended = isSuspended(remembered);
  entry.suspensions = Math.max(entry.suspensions, remembered.suspensions ?? 0);
  entry.outcome = remembered.switchover ?? entry.outcome;
  entry.hasStarted ||=
    state === 'starting' ||
    state === 'running' ||
    state === 'failed' ||
    state === 'complete' ||
    entry.outcome === 'passed';
  entry.state = state;
  entry.message = message;
  entry.error = error;
  entry.serving = serving;
  entry.outage = outage;
  entry.knownPorts = isTerminal(state) ? [] : ports;
  if (container === undefined) return;
  entry.containerId = container.id;
  entry.pid = container.pid;
  entry.exitCode = container.exitCode;
}

/** Remembers the stop of a process, from which `describeKill` tells whether it has used up its grace period. */
export function noteSignal(entry: TaskEntry, action: ActionDraft, nowMs: number): void {
  if (action.kind === 'start') entry.stopping = entry.killed = undefined;
  else if (action.kind === 'stop' && action.graceMs > 0)
    entry.stopping ??= {
      sinceMs: nowMs,
      killAtMs: nowMs + (action.ignoredGraceMs ?? action.graceMs),
    };
}

function describeKill({ stopping, exitCode }: TaskEntry, nowMs: number): string | undefined {
  if (stopping === undefined || exitCode !== KILLED_EXIT_CODE || nowMs < stopping.killAtMs)
    return undefined;
  return writeReason('killedAtStop', { seconds: Math.round((nowMs - stopping.sinceMs) / 1000) });
}

/** Builds the error message for a task that has exited, using Docker's wording where it has one. */
function exitMessage(
  { readiness }: TaskEntry,
  exitCode: number | undefined,
  error: string | undefined,
): string {
  if (readiness.kind === 'failed' && readiness.error !== undefined) return readiness.error;
  const cause = readiness.kind === 'failed' ? writeReason('unhealthy') : error;
  if (exitCode === undefined) return cause ?? 'task: exited, exit code unknown';
  if (exitCode === 0) return cause ?? 'task: exited before it was started';
  return writeReason('exit', { exitCode, cause: cause === undefined ? '' : `: ${cause}` });
}
