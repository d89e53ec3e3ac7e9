import { chooseGrace, graceOf } from '../../model/lasting-data.ts';
import { compareTaskStates, type TaskState } from '../../model/service-model.ts';
import type { StopOptions } from '../../model/task-process.ts';
import { awaitsPredecessor, isCancelled } from './switchover.ts';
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
} from './task-entry.ts';
import type { ActionDraft, DataCheck } from './task-input.ts';

export type TaskStep =
  /** Starts an action, which times out after `timeoutMs` unless that is `undefined`. */
  | { readonly kind: 'act'; readonly draft: ActionDraft; readonly timeoutMs: number | undefined }
  | { readonly kind: 'report'; readonly state: TaskState; readonly message: string }
  | { readonly kind: 'finish'; readonly state: 'shutdown' | 'rejected'; readonly error?: string }
  | { readonly kind: 'check'; readonly phase: DataCheck['phase'] }
  /**
   * Queues the task for preparation (creating its container), which only a limited number of tasks may do concurrently.
   */
  | { readonly kind: 'enqueue' }
  /**
   * Restarts an ended task on this node, if its restart policy allows that and no manager is reachable to replace it.
   */
  | { readonly kind: 'restart' }
  | { readonly kind: 'forget' };

/**
 * Timeout for attaching a task's network interfaces, applied only once the task must stop, so that a hang cannot block
 * its shutdown. Other tasks have no timeout here, since they may just be waiting in a long queue of attachments.
 */
export const WIRE_MS_MAX = 30_000;
const CHOOSE_MS_MAX = 10_000;
/**
 * Timeout for adding a task to all nodes' load balancers. Only a safety net: that operation has its own, shorter
 * timeout.
 */
const ANNOUNCE_MS_MAX = 15_000;
/**
 * Timeout for draining a task's connections. Only a safety net: it exceeds the longest drain time that a service can
 * set.
 */
const DRAIN_MS_MAX = 70_000;
/** Stopping a container times out this long after the end of its grace period, when SIGKILL is sent. */
export const STOP_EXTRA_MS_MAX = 10_000;
const REMOVE_MS_MAX = 60_000;

/**
 * Returns the next step for a task that has no action in progress.
 *
 * Events arrive in any order, and the agent can restart between any two steps. So there is no stored position in a
 * script: the step is derived from the entry's current state alone. Without failures, the sequence is:
 *
 *   prepare ──► wire ──► start ──► choose ──► watch ──► announce ──► (runs) ──► drain ──► stop ──► release ──► remove
 *   reported:    ready    starting                       running                          shutdown
 *
 * - `prepare` pulls the image and creates the container.
 * - `wire` attaches the interfaces. It precedes `start`, so the process never runs without its networks.
 * - `choose` picks free host ports where the spec gives no number.
 * - `watch` probes readiness, and `announce` adds the task to every node's load balancers. Both precede the `running`
 *   report, which lets a rolling update stop the next old task.
 * - `drain` removes the task from the load balancers and waits for its connections, so that `stop` loses no request.
 * - `release` frees the namespaces, and `remove` deletes the files and logs.
 *
 * A task with local volumes also has a `check` of those volumes before `prepare`, and another before `start`. A
 * stop-first successor waits after `prepare` until its predecessor has exited (`switchover.ts`).
 *
 * @param takenPorts Returns the host ports that this node's tasks use, such as `tcp/80`.
 * @returns `undefined` if there is nothing to do until the entry changes.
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
  if (shouldStop(entry) || isCancelled(entry)) return { kind: 'finish', state: 'shutdown' };
  if (entry.isSuspended) return undefined;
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
    if (lacks === undefined) return entry.retryAtMs === undefined ? { kind: 'enqueue' } : undefined;
    if (entry.message === lacks) return undefined;
    return { kind: 'report', state: entry.state, message: lacks };
  }
  // A successor may have its predecessor's addresses.
  const isWaiting = awaitsPredecessor(entry);
  if (!isConnected(entry) && !isWaiting) return wire(entry);
  if (isBefore(entry, 'ready')) return { kind: 'report', state: 'ready', message: 'prepared' };
  if (!shouldRun(entry) || isWaiting) return undefined;
  if (dataCheck === 'passed') return { kind: 'check', phase: 'start' };
  if (isBefore(entry, 'starting'))
    return { kind: 'report', state: 'starting', message: 'starting' };
  return act({ kind: 'start' }, undefined);
}

/** Returns the next step between the start of the process and the `running` report. */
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
  // Wait for the container's health check first, so that its start period does not use up the readiness timeout.
  if (!isAdopted && entry.health === 'starting') return undefined;
  const { assigned, netns, readiness, serving } = entry;
  const isHealthy = entry.health === 'healthy';
  const standby = serving?.standbyPorts && { standbyPorts: serving.standbyPorts };
  if (
    assigned?.isWatched &&
    netns !== undefined &&
    readiness.kind === 'unverified' &&
    !(isAdopted && serving && !standby && !entry.outage)
  )
    return isWaiting
      ? undefined
      : act(
          { kind: 'watch', task: assigned.task, netns, isAdopted, isHealthy, ...standby },
          undefined,
        );
  if (isAdopted) return undefined;
  // A rolling update proceeds on the `running` report, so add the task to all load balancers before sending it.
  if (entry.network === 'attached') return act({ kind: 'announce' }, ANNOUNCE_MS_MAX);
  return { kind: 'report', state: 'running', message: 'started' };
}

function stepToStop(entry: TaskEntry): TaskStep | undefined {
  const hold = entry.assigned?.hold;
  if (hold !== undefined) return entry.retryAtMs === undefined ? stop(entry, hold) : undefined;
  // After an agent restart, a running task's interfaces must be registered with the agent again (`wire`) before its
  // connections can be drained. Try that once; if it fails, stop the task without draining.
  const isAdopted = !isConnected(entry) && entry.state === 'running' && entry.retries === 0;
  const adoption = isAdopted && !entry.hasStopTimedOut ? wire(entry, 'draining') : undefined;
  if (adoption !== undefined) return adoption;
  if (entry.network === 'attached' || entry.network === 'announced')
    return act({ kind: 'drain' }, DRAIN_MS_MAX);
  return entry.retryAtMs === undefined ? stop(entry, {}) : undefined;
}

function stop(entry: TaskEntry, options: StopOptions): TaskStep {
  const task = entry.assigned?.task;
  const explicitMs = entry.hasStopTimedOut ? 0 : options.graceMs;
  const grace =
    task && explicitMs === undefined ? graceOf(task, entry.data) : chooseGrace(explicitMs, false);
  return act(
    { kind: 'stop', signal: options.signal ?? task?.spec.container.stopSignal, ...grace },
    grace.graceMs + STOP_EXTRA_MS_MAX,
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
    entry.retention === 'evicted' ||
    presence === 'partial' ||
    presence === 'prepared' ||
    compareTaskStates(entry.desired, 'remove') >= 0;
  const mayRunAgain = entry.recovery.kind === 'local' && shouldRun(entry);
  if (!isUseless && (mayRunAgain || entry.retention === 'files')) return { kind: 'restart' };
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
