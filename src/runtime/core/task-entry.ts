import type { DataUse, TaskData } from '../../model/data-identity.ts';
import { listData } from '../../model/pins.ts';
import type { TaskServing } from '../../model/readiness.ts';
import {
  compareTaskStates,
  type Health,
  isTerminal,
  type PortConfig,
  type TaskObject,
  type TaskState,
} from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import type { StopOptions } from '../../model/task-process.ts';
import type { RuntimeKind } from './runtime.ts';
import type { ActionDraft, RuntimeAssignment, TaskStatusDraft } from './task-input.ts';

/**
 * The task's state in the runtime. `unknown`: the runtime's tasks have not been listed yet. `partial`: resources may be
 * left over from a failed or cancelled preparation, or from an earlier run.
 */
type Presence = 'unknown' | 'absent' | 'partial' | 'prepared' | 'running' | 'exited';

/** What a task can wait for: an action's result, or (`exit`) the exit event that follows a successful stop. */
export type PendingKind = ActionDraft['kind'] | 'exit';

export interface PendingAction {
  readonly kind: PendingKind;
  readonly action: number;
  /** When the action times out; `undefined` for no timeout. */
  deadlineMs: number | undefined;
  isCancelled: boolean;
}

export type HostPorts = NonNullable<TaskStatusDraft['ports']>;

/**
 * How far the task's overlay endpoints have progressed. Removing its interfaces resets any phase to `detached`.
 *
 * - `attached`: the interfaces exist.
 * - `announced`: all nodes send traffic to the task, or the wait for their confirmation has timed out.
 * - `drained`: the task has left load balancing, and its connections have ended or the wait has timed out.
 */
type NetworkPhase = 'detached' | 'attached' | 'announced' | 'drained';

/**
 * The result of the task's readiness probe and health checks. `failed` causes the task to be stopped, and is only
 * cleared if this node later restarts the task itself because no manager is reachable.
 */
type Readiness =
  | { readonly kind: 'unverified' | 'verified' }
  /** `error` says why the readiness probe failed. It is absent if the container's own health check failed instead. */
  | { readonly kind: 'failed'; readonly error?: string };

/**
 * What the node keeps of a task after it has ended.
 *
 * - `all`: its files, its logs, and the process that holds its namespaces.
 * - `files`: only its files and logs.
 * - `evicted`: nothing, even if it is still assigned, because the node has more than `ENDED_KEPT_MAX` ended tasks.
 */
type Retention = 'all' | 'files' | 'evicted';

/** Who is responsible for running an ended task again. */
type Recovery =
  | { readonly kind: 'none' }
  /** This node restarts the task at `atMs` or later, provided that no manager is reachable. */
  | { readonly kind: 'local'; readonly atMs: number; readonly delayMs: number }
  /** The managers have stored the terminal state and will decide on a replacement, so this node must not restart it. */
  | { readonly kind: 'managers' };

/**
 * Everything that a node knows about one task.
 *
 * A single lifecycle enum cannot describe a task, because three parties change it independently: the managers
 * (`assigned`, `desired`), the runtime (`presence`), and this node's reports (`state`). They can disagree: a process may
 * still be running after the managers have recorded it as failed. So each aspect has its own small state machine, and
 * `nextStep` derives the next action from their combination.
 *
 * `desired` only advances, and revocation is permanent. Entries are not persisted: after an agent restart they are
 * rebuilt from the last reported status, the assignments and the runtime's task list.
 */
export class TaskEntry {
  readonly id: TaskId;
  readonly runtime: RuntimeKind;
  assigned: RuntimeAssignment | undefined;
  desired: TaskState = 'new';
  /** The managers have withdrawn the task from this node. It is stopped, even if it is assigned again. */
  isRevoked = false;
  /**
   * The replica, such as `db.1`, whose local volumes the task uses. This field stays set after the managers withdraw
   * the task, because its process may still be writing, and the replica's next task must wait for it.
   */
  dataOwner: string | undefined;
  /**
   * Describes the volumes that the task mounts and writes to. This field stays set after the managers withdraw the
   * task, so that other tasks still see it as a writer until its process exits.
   */
  dataUse: DataUse | undefined;
  /**
   * Progress of verifying the task's volumes, which happens twice: before its container is created (`passed`), and just
   * before it starts (`claiming` during that check, then `claimed`). From `claiming` on, other tasks count this one as
   * a writer, so two tasks that start concurrently cannot both get the same volume.
   */
  dataCheck: 'none' | 'passed' | 'claiming' | 'claimed' = 'none';
  /**
   * The volume versions that the managers required of this task when its volumes were last checked. If they change
   * while it runs, the check is repeated, which writes the new versions to the volumes' metadata files.
   */
  markedFor: string | undefined;
  data: TaskData | undefined;

  presence: Presence = 'unknown';
  containerId = '';
  pid = 0;
  netns: string | undefined;
  health: Health = 'none';
  network: NetworkPhase = 'detached';
  readiness: Readiness = { kind: 'unverified' };
  retention: Retention = 'all';
  serving: TaskServing | undefined;
  overdue: TaskStatusDraft['overdue'];
  outage: TaskStatusDraft['outage'];
  /**
   * True until an attempt to start the task finds the runtime unreachable or the container deleted. While it is true,
   * the task cannot have run yet, so a deleted container can safely be recreated.
   */
  isFirstStart = true;
  /** A `stop` has timed out, so the next one kills the process without a grace period. */
  hasStopTimedOut = false;
  /** When the process got its stop signal, and the earliest time at which SIGKILL ends its grace period. */
  stopping: { readonly sinceMs: number; readonly killAtMs: number } | undefined;
  /** The error to report if that SIGKILL has ended the process. */
  killed: string | undefined;
  /** The options of a restart that a user requested; cleared once the task is running again or has ended. */
  userRestart: StopOptions | undefined;
  /** The host ports known so far, including those that the node chose because the spec gave no number. */
  knownPorts: HostPorts = [];

  state: TaskState = 'new';
  message = '';
  error: string | undefined;
  exitCode: number | undefined;
  /**
   * An exit event that arrived while the call to start the task, or to stop it for a restart, was still in progress.
   * The event is held here until that call returns.
   */
  earlyExit:
    | { readonly exitCode: number | undefined; readonly error: string | undefined }
    | undefined;

  pending: PendingAction | undefined;
  /** The id of a `prepare` or `start` that timed out, kept so that a late success can be cleaned up. */
  abandonedAction: number | undefined;
  /** When to retry the last failed action; cleared once that time has passed. */
  retryAtMs: number | undefined;
  retries = 0;

  /** The tasks of this node that take part in a switchover with this one. `switchover.ts` has the rules. */
  predecessor: TaskEntry | undefined;
  successors: readonly TaskEntry[] = [];
  /** The task is a successor that must not run beside its predecessor. Stays set after the managers withdraw it. */
  stopsFirst = false;
  /** The task's process has been started at least once. */
  hasStarted = false;
  /** How the task's own switchover has ended. */
  outcome: TaskStatusDraft['switchover'];
  /** When this agent saw the switchover fail. */
  failedAtMs: number | undefined;
  /** When the monitor period of the task's switchover ends, once it is running. */
  passesAtMs: number | undefined;
  /** A start-first successor has passed while no manager could stop its predecessor. */
  isUnopposed = false;
  /** The process is being stopped for a successor or a hold. Once it has exited, the task is suspended instead of ended. */
  isYielding = false;
  isSuspended = false;
  suspensions = 0;
  /** When this agent first saw the task, from which a node without managers counts its restart delay. */
  assignedAtMs = 0;

  recovery: Recovery = { kind: 'none' };
  /** The backoff delay used when this node last restarted the task on its own. The next delay is computed from it. */
  lastDelayMs: number | undefined;
  /** When this agent reported the task as `running`; `undefined` if it adopted a task that was already running. */
  runningAtMs: number | undefined;
  /**
   * When this node restarted the task on its own, with no manager reachable. Counts against the restart policy's
   * attempts.
   */
  readonly restartsMs: number[] = [];

  constructor(id: TaskId, runtime: RuntimeKind) {
    this.id = id;
    this.runtime = runtime;
  }
}

/** Returns whether the managers want the task stopped. */
export function shouldStop(entry: TaskEntry): boolean {
  return entry.isRevoked || compareTaskStates(entry.desired, 'shutdown') >= 0;
}

/**
 * Whether the task's process must be stopped: the managers want that, it is unhealthy, it gives way to a successor, or
 * the task's status already says that it has ended.
 */
export function mustStop(entry: TaskEntry): boolean {
  return shouldStop(entry) || isUnhealthy(entry) || entry.isYielding || isEnded(entry);
}

/** A task that has ended is not held: its end stands, and the hold applies to its next run. */
export function isHeld(entry: TaskEntry): boolean {
  return entry.assigned?.hold !== undefined && !isEnded(entry);
}

export function isUnhealthy(entry: TaskEntry): boolean {
  return entry.readiness.kind === 'failed';
}

export function nameDataOwner(task: TaskObject): string | undefined {
  const { serviceName: name, serviceLabels: labels, spec, slot } = task;
  return listData({ name, labels, task: spec }, slot).length > 0 ? `${name}.${slot}` : undefined;
}

/**
 * Whether the task's process may be running although the managers consider the task ended. For example, they stored its
 * failure but became unreachable before confirming that, so this node restarted the task on its own.
 */
export function outlivesItsEnd(entry: TaskEntry): boolean {
  const mayRun = entry.presence === 'running' || entry.pending?.kind === 'start';
  return mayRun && (isEnded(entry) || entry.isRevoked);
}

/** Returns whether the task may be writing to its volumes, or is about to start and do so. */
export function mayWrite(entry: TaskEntry): boolean {
  const { presence, pending, dataCheck, abandonedAction } = entry;
  if (presence === 'running' || pending?.kind === 'start') return true;
  return dataCheck.startsWith('claim') && (!isEnded(entry) || abandonedAction !== undefined);
}

/** A running task is checked whenever this changes, and so also when an agent finds it. */
export const listGenerations = ({ dataUse }: TaskEntry) =>
  dataUse && (dataUse.claims?.map(({ generation }) => generation).join() ?? 'unpinned');

/** Returns whether the managers want the task running, as opposed to stopped or only prepared. */
export function shouldRun(entry: TaskEntry): boolean {
  // A node that has started a task alone has no such assignment after its next restart.
  const isDue = entry.hasStarted || compareTaskStates(entry.desired, 'running') >= 0;
  return isDue && !shouldStop(entry);
}

export function isEnded(entry: TaskEntry): boolean {
  return isTerminal(entry.state);
}

export function isBefore(entry: TaskEntry, state: TaskState): boolean {
  return compareTaskStates(entry.state, state) < 0;
}

/** Host-mode ports need an interface too. */
export function hasNetworks(entry: TaskEntry): boolean {
  const { networks = [], ports = [] } = entry.assigned?.task ?? {};
  const hasHostPort = ports.some(({ publishMode }) => publishMode === 'host');
  return entry.netns !== undefined && (networks.length > 0 || hasHostPort);
}

export function isConnected(entry: TaskEntry): boolean {
  return entry.network !== 'detached' || !hasNetworks(entry);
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
    ...(state === 'starting' && entry.overdue && { overdue: entry.overdue }),
    ...(entry.outage && { outage: entry.outage }),
    ...(entry.suspensions > 0 && { suspensions: entry.suspensions }),
    ...(entry.outcome && { switchover: entry.outcome }),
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
    // A task in the host's network namespace has no port mapping, so it is reachable directly on its target port.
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
