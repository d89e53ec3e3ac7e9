import type { DataUse, TaskData } from '../../model/data-identity.js';
import { listData } from '../../model/pins.js';
import type { TaskServing } from '../../model/readiness.js';
import {
  compareTaskStates,
  type Health,
  isTerminal,
  type PortConfig,
  type TaskObject,
  type TaskState,
} from '../../model/service-model.js';
import type { TaskId } from '../../model/swarm-model.js';
import type { StopOptions } from '../../model/task-process.js';
import type { RuntimeKind } from './runtime.js';
import type { ActionDraft, RuntimeAssignment, TaskStatusDraft } from './task-input.js';

/**
 * Says what the runtime has of a task. `unknown` means that the runtime has not been listed yet. `partial` means
 * possible leftovers of a preparation that failed or was cancelled, or of an earlier run.
 */
type Presence = 'unknown' | 'absent' | 'partial' | 'prepared' | 'running' | 'exited';

/** `exit`: the task was stopped and its exit code has not arrived yet. */
export type PendingKind = ActionDraft['kind'] | 'exit';

export interface PendingAction {
  readonly kind: PendingKind;
  readonly action: number;
  /** The action counts as failed from then on. With `undefined` it never does. */
  deadlineMs: number | undefined;
  isCancelled: boolean;
}

export type HostPorts = NonNullable<TaskStatusDraft['ports']>;

/** The worker's state of one task. */
export class TaskEntry {
  readonly id: TaskId;
  readonly runtime: RuntimeKind;
  assigned: RuntimeAssignment | undefined;
  desired: TaskState = 'new';
  /** A manager no longer assigns the task to this node: it is removed, even if it is assigned again. */
  isRevoked = false;
  /** Names the task's replica if it has data on this node. The name stays after the task is revoked. */
  dataOwner: string | undefined;
  /** The use of the data stays after the task is revoked, too. */
  dataUse: DataUse | undefined;
  /** How far the checks of the task's data have come. From `claiming` on the task counts as a writer. */
  dataCheck: 'none' | 'passed' | 'claiming' | 'claimed' = 'none';
  /** The marks have been written for claims with these generations. */
  markedFor: string | undefined;
  data: TaskData | undefined;

  presence: Presence = 'unknown';
  containerId = '';
  pid = 0;
  netns: string | undefined;
  health: Health = 'none';
  isWired = false;
  /** No earlier `start` has gone unanswered or found the container gone. */
  isFirstStart = true;
  /** A `watch` of the present run has ended. */
  isWatched = false;
  serving: TaskServing | undefined;
  /** Why the task has not become ready. It is then stopped like an unhealthy one. */
  unreadyError: string | undefined;
  /** All nodes balance to the task, or had time to start doing so. */
  isAnnounced = false;
  isDrained = false;
  isUnhealthy = false;
  /** The task outlived the grace period of a stop; the next one kills it. */
  hasStopTimedOut = false;
  /** `userRestart` is set from a user's request for a restart until the task runs again or has ended. */
  userRestart: StopOptions | undefined;
  /** Includes the ports that the node chose for ports without a published number. */
  knownPorts: HostPorts = [];
  /** The task is beyond `ENDED_KEPT_MAX`, so it is removed although it is still assigned. */
  isSurplus = false;
  /** No process holds the namespaces of the ended task any more. */
  isReleased = false;

  state: TaskState = 'new';
  message = '';
  error: string | undefined;
  exitCode: number | undefined;
  /** Keeps an exit event that arrived before the answer to `start`, or to the `stop` of a restart. */
  earlyExit:
    | { readonly exitCode: number | undefined; readonly error: string | undefined }
    | undefined;

  pending: PendingAction | undefined;
  /** This `prepare` or `start` has timed out, and may still be answered. */
  abandonedAction: number | undefined;
  /** A failed action is retried then. */
  retryAtMs: number | undefined;
  retries = 0;

  /** A manager has stored the end of the task and is responsible for its replacement. */
  isAcknowledged = false;
  /** From `atMs` on the task may be restarted locally, if no manager is reachable. */
  restart: { readonly atMs: number; readonly delayMs: number } | undefined;
  /** The delay before the last local restart. */
  lastDelayMs: number | undefined;
  /** This agent reported the present run as `running` then. */
  runningAtMs: number | undefined;
  readonly restartsMs: number[] = [];

  constructor(id: TaskId, runtime: RuntimeKind) {
    this.id = id;
    this.runtime = runtime;
  }
}

export function shouldStop(entry: TaskEntry): boolean {
  return entry.isRevoked || compareTaskStates(entry.desired, 'shutdown') >= 0;
}

/** Returns whether a running task is to end for good. */
export function mustStop(entry: TaskEntry): boolean {
  return shouldStop(entry) || entry.isUnhealthy || isEnded(entry);
}

export function nameDataOwner(task: TaskObject): string | undefined {
  const { serviceName: name, serviceLabels: labels, spec, slot } = task;
  return listData({ name, labels, task: spec }, slot).length > 0 ? `${name}.${slot}` : undefined;
}

/**
 * Returns whether a task may have a process although the managers take it for ended. That happens if they stored its
 * failure, and the node restarted it because their acknowledgement was lost.
 */
export function outlivesItsEnd(entry: TaskEntry): boolean {
  const mayRun = entry.presence === 'running' || entry.pending?.kind === 'start';
  return mayRun && (isEnded(entry) || entry.isRevoked);
}

export function mayWrite(entry: TaskEntry): boolean {
  const { presence, pending, dataCheck, abandonedAction } = entry;
  if (presence === 'running' || pending?.kind === 'start') return true;
  return dataCheck.startsWith('claim') && (!isEnded(entry) || abandonedAction !== undefined);
}

export const listGenerations = ({ dataUse }: TaskEntry) =>
  dataUse?.claims?.map(({ generation }) => generation).join();

/** Also returns false for a task that is only to be prepared. */
export function shouldRun(entry: TaskEntry): boolean {
  return !shouldStop(entry) && compareTaskStates(entry.desired, 'running') >= 0;
}

export function isEnded(entry: TaskEntry): boolean {
  return isTerminal(entry.state);
}

export function isBefore(entry: TaskEntry, state: TaskState): boolean {
  return compareTaskStates(entry.state, state) < 0;
}

export function hasNetworks(entry: TaskEntry): boolean {
  return entry.netns !== undefined && (entry.assigned?.task.networks.length ?? 0) > 0;
}

export function isConnected(entry: TaskEntry): boolean {
  return entry.isWired || !hasNetworks(entry);
}

export function statusOf(entry: TaskEntry): TaskStatusDraft {
  const { state, message, error, containerId, pid, exitCode, health, restartsMs } = entry;
  const times = restartsMs.length === 1 ? 'once' : `${restartsMs.length} times`;
  const wasRestarted = restartsMs.length > 0 && state === 'running';
  const restarts = wasRestarted ? ` (restarted ${times} while no manager was reachable)` : '';
  const ports = hostPorts(entry);
  return {
    state,
    message: `${message}${restarts}`,
    ...(error !== undefined && { error }),
    ...(containerId !== '' && {
      container: { id: containerId, pid, ...(exitCode !== undefined && { exitCode }) },
    }),
    ...(state === 'running' && ports.length > 0 && { ports }),
    ...(health !== 'none' && { health }),
    ...(entry.data && { data: entry.data }),
    ...(entry.serving && { serving: entry.serving }),
  };
}

/** Returns the ports that the task publishes on its node (publish mode `host`), as far as their numbers are known. */
export function hostPorts(entry: TaskEntry): HostPorts {
  const chosen = chosenPorts(entry);
  return portConfigs(entry).flatMap((port) => {
    const { publishedPort = 0, protocol, targetPort } = port;
    if (publishedPort > 0) return [{ ...port, publishedPort }];
    const at = chosen.findIndex((c) => c.protocol === protocol && c.targetPort === targetPort);
    if (at >= 0)
      return chosen.splice(at, 1).map((c) => ({ ...port, publishedPort: c.publishedPort }));
    // On the host's own network the target port is the published one.
    return usesHostNetwork(entry) ? [{ ...port, publishedPort: targetPort }] : [];
  });
}

export function unnumberedPorts(entry: TaskEntry): readonly PortConfig[] {
  if (usesHostNetwork(entry)) return [];
  const chosen = chosenPorts(entry);
  return portConfigs(entry).filter(({ publishedPort = 0, protocol, targetPort }) => {
    if (publishedPort > 0 || protocol === 'sctp') return false;
    const at = chosen.findIndex((c) => c.protocol === protocol && c.targetPort === targetPort);
    if (at >= 0) chosen.splice(at, 1);
    return at < 0;
  });
}

/** Returns a key such as `tcp/80`. */
export function portKey(port: Pick<PortConfig, 'protocol' | 'publishedPort'>): string {
  return `${port.protocol}/${port.publishedPort ?? 0}`;
}

function portConfigs({ assigned }: TaskEntry): readonly PortConfig[] {
  return (assigned?.task.ports ?? []).filter(({ publishMode }) => publishMode === 'host');
}

function chosenPorts(entry: TaskEntry): HostPorts[number][] {
  const configured = new Set(portConfigs(entry).map(portKey));
  return entry.knownPorts.filter((port) => !configured.has(portKey(port)));
}

function usesHostNetwork({ presence, netns }: TaskEntry): boolean {
  return (presence === 'prepared' || presence === 'running') && netns === undefined;
}
