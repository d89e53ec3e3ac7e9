import { compareTaskStates, type TaskState } from '../../model/service-model.js';
import type { StopOptions } from '../../model/task-process.js';
import {
  isBefore,
  isConnected,
  isEnded,
  listGenerations,
  mustStop,
  shouldRun,
  shouldStop,
  type TaskEntry,
  unnumberedPorts,
} from './task-entry.js';
import type { ActionDraft, DataCheck } from './task-input.js';

export type TaskStep =
  /** Starts an action that counts as failed after `timeoutMs`. With `undefined` it has no limit. */
  | { readonly kind: 'act'; readonly draft: ActionDraft; readonly timeoutMs: number | undefined }
  | { readonly kind: 'report'; readonly state: TaskState; readonly message: string }
  | { readonly kind: 'finish'; readonly state: 'shutdown' | 'rejected'; readonly error?: string }
  | { readonly kind: 'check'; readonly phase: DataCheck['phase'] }
  /** Waits for a preparation slot. */
  | { readonly kind: 'enqueue' }
  /** The task has ended: restarts it if its policy says so and no manager can replace it. */
  | { readonly kind: 'restart' }
  | { readonly kind: 'forget' };

/**
 * A task that is to stop waits this long for its interfaces. Otherwise `wire` has no limit here: it waits in a queue,
 * and only the queue can tell whether it moves.
 */
export const WIRE_MS_MAX = 30_000;
const CHOOSE_MS_MAX = 10_000;
/** The worker's own limit is shorter; this one covers a worker that hangs. */
const ANNOUNCE_MS_MAX = 15_000;
/** The limit is longer than the longest drain time that a service can set. */
const DRAIN_MS_MAX = 70_000;
/** A stop may take this much longer than its grace period. */
export const STOP_EXTRA_MS_MAX = 10_000;
const REMOVE_MS_MAX = 60_000;
/** Docker's default grace period. */
export const GRACE_MS = 10_000;

/**
 * Returns the next step of a task without an action in progress. It is derived from the task's present state alone, so
 * any order of events, and a restart of the agent, lead to the right one. An undisturbed task takes these steps:
 *
 *   prepare ──► wire ──► start ──► choose ──► watch ──► announce ──► (runs) ──► drain ──► stop ──► release ──► remove
 *   reported:    ready    starting                       running                          shutdown
 *
 * `wire` comes before `start`, so the first instruction has its network. `watch` and `announce` come before the report
 * `running`, and `drain` before `stop`, so a rolling update loses no request.
 * `choose` picks the numbers of host ports that have
 * none. A task with local data has a `check` before `prepare`, and another before `start`.
 *
 * @param takenPorts Returns the host ports of all tasks, as `portKey`.
 * @returns `undefined` if there is nothing to do until something changes.
 */
export function nextStep(
  entry: TaskEntry,
  takenPorts: () => ReadonlySet<string>,
): TaskStep | undefined {
  if (entry.presence === 'unknown') return undefined;
  if (entry.presence === 'running') {
    if (mustStop(entry)) return stepToStop(entry);
    const { userRestart } = entry;
    return userRestart === undefined ? stepToReady(entry, takenPorts) : stop(entry, userRestart);
  }
  if (isEnded(entry)) return stepAfterEnd(entry);
  if (shouldStop(entry)) return { kind: 'finish', state: 'shutdown' };
  const refusal = entry.assigned?.refusal;
  if (refusal !== undefined) return { kind: 'finish', state: 'rejected', error: refusal };
  return stepToStart(entry);
}

function stepToStart(entry: TaskEntry): TaskStep | undefined {
  const { presence, assigned, dataUse, dataCheck } = entry;
  if (dataUse !== undefined && dataCheck === 'none')
    return entry.retryAtMs === undefined ? { kind: 'check', phase: 'prepare' } : undefined;
  if (presence === 'absent' || presence === 'partial') {
    const lacks = assigned?.lacks;
    if (lacks === undefined) return { kind: 'enqueue' };
    if (entry.message === lacks) return undefined;
    return { kind: 'report', state: entry.state, message: lacks };
  }
  if (!isConnected(entry)) return wire(entry);
  if (isBefore(entry, 'ready')) return { kind: 'report', state: 'ready', message: 'prepared' };
  if (!shouldRun(entry)) return undefined;
  if (dataCheck === 'passed') return { kind: 'check', phase: 'start' };
  if (isBefore(entry, 'starting'))
    return { kind: 'report', state: 'starting', message: 'starting' };
  return act({ kind: 'start' }, undefined);
}

/** Returns the steps from the start of the process until the task is reported as running. */
function stepToReady(
  entry: TaskEntry,
  takenPorts: () => ReadonlySet<string>,
): TaskStep | undefined {
  const isWaiting = entry.retryAtMs !== undefined;
  if (!isConnected(entry)) return isWaiting ? undefined : wire(entry);
  const ports = unnumberedPorts(entry);
  if (ports.length > 0) {
    if (isWaiting) return undefined;
    return act({ kind: 'choose', ports, taken: takenPorts() }, CHOOSE_MS_MAX);
  }
  if (entry.markedFor !== listGenerations(entry)) return { kind: 'check', phase: 'adopt' };
  const isAdopted = !isBefore(entry, 'running');
  // A health check has its own start period, so the limit of `watch` begins after it.
  if (!isAdopted && entry.health === 'starting') return undefined;
  const { assigned, netns, isWatched, serving } = entry;
  const isHealthy = entry.health === 'healthy';
  const standby = serving?.standbyPorts && { standbyPorts: serving.standbyPorts };
  if (
    assigned?.isWatched &&
    netns !== undefined &&
    !isWatched &&
    !(isAdopted && serving && !standby)
  )
    return isWaiting
      ? undefined
      : act(
          { kind: 'watch', task: assigned.task, netns, isAdopted, isHealthy, ...standby },
          undefined,
        );
  if (isAdopted) return undefined;
  // Rolling updates continue once a task is running, so by then all nodes must balance to it.
  if (entry.isWired && !entry.isAnnounced) return act({ kind: 'announce' }, ANNOUNCE_MS_MAX);
  return { kind: 'report', state: 'running', message: 'started' };
}

function stepToStop(entry: TaskEntry): TaskStep | undefined {
  // A task of the previous agent may still have connections. If attaching it fails, it stops without a drain.
  const isAdopted = !isConnected(entry) && entry.state === 'running' && entry.retries === 0;
  const adoption = isAdopted && !entry.hasStopTimedOut ? wire(entry, 'draining') : undefined;
  if (adoption !== undefined) return adoption;
  if (entry.isWired && !entry.isDrained) return act({ kind: 'drain' }, DRAIN_MS_MAX);
  return entry.retryAtMs === undefined ? stop(entry, {}) : undefined;
}

function stop(entry: TaskEntry, options: StopOptions): TaskStep {
  const { stopSignal, stopGracePeriodMs = GRACE_MS } = entry.assigned?.task.spec.container ?? {};
  const graceMs = entry.hasStopTimedOut ? 0 : (options.graceMs ?? stopGracePeriodMs);
  return act(
    { kind: 'stop', signal: options.signal ?? stopSignal, graceMs },
    graceMs + STOP_EXTRA_MS_MAX,
  );
}

function stepAfterEnd(entry: TaskEntry): TaskStep | undefined {
  const { presence } = entry;
  const isForgotten = entry.isRevoked && entry.assigned === undefined;
  if (presence === 'absent') {
    const isLast = isForgotten && entry.abandonedAction === undefined;
    return { kind: isLast ? 'forget' : 'restart' };
  }
  const isUseless =
    isForgotten ||
    entry.isSurplus ||
    presence === 'partial' ||
    presence === 'prepared' ||
    compareTaskStates(entry.desired, 'remove') >= 0;
  const mayRunAgain = entry.restart !== undefined && !entry.isAcknowledged && shouldRun(entry);
  if (!isUseless && (mayRunAgain || entry.isReleased)) return { kind: 'restart' };
  if (entry.retryAtMs !== undefined) return undefined;
  return act({ kind: isUseless ? 'remove' : 'release' }, REMOVE_MS_MAX);
}

function wire(entry: TaskEntry, running: 'ready' | 'draining' = 'ready'): TaskStep | undefined {
  const { assigned, netns, state } = entry;
  if (assigned === undefined || netns === undefined) return undefined;
  const endpoint = state === 'running' ? running : 'starting';
  const timeoutMs = mustStop(entry) ? WIRE_MS_MAX : undefined;
  return act({ kind: 'wire', task: assigned.task, netns, endpoint }, timeoutMs);
}

function act(draft: ActionDraft, timeoutMs: number | undefined): TaskStep {
  return { kind: 'act', draft, timeoutMs };
}
