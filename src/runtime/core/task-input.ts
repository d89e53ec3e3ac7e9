import type { DataUse, TaskData } from '../../model/data-identity.ts';
import type { Grace } from '../../model/lasting-data.ts';
import type { TaskServing } from '../../model/readiness.ts';
import type { Health, PortConfig, TaskObject, TaskStatus } from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import type { StopOptions, TaskExit } from '../../model/task-process.ts';
import type { Switchover } from '../../model/updates/switchover.ts';
import type { KnownTask, PreparedTask, RunningTask, RuntimeKind } from './runtime.ts';

/** Inputs and outputs of `TaskCore`. */

export interface RuntimeAssignment {
  readonly task: TaskObject;
  readonly runtime: RuntimeKind;
  /** Why the task can never run on this node, in one sentence. */
  readonly refusal?: string;
  /** What must arrive before the task can be prepared, such as a secret that only managers have. */
  readonly lacks?: string;
  /** Present if the task has local data, which is checked before its start. */
  readonly data?: DataUse | undefined;
  /** The task counts as running only after a `watch` has found it ready. */
  readonly isWatched?: boolean;
  /** An injected fault keeps the task suspended. Its process is stopped in this way, without draining. */
  readonly hold?: StopOptions | undefined;
}

/** `TaskWorker` adds the time, since a core has no clock. */
export type TaskStatusDraft = Omit<TaskStatus, 'atMs'>;

/** Last status of a task that a previous agent saved. */
export type RememberedTask = Pick<
  TaskStatusDraft,
  | 'state'
  | 'message'
  | 'error'
  | 'container'
  | 'ports'
  | 'serving'
  | 'outage'
  | 'suspensions'
  | 'switchover'
>;

/** What a `watch` has found out: what the task serves, or why it is not ready yet. */
export type WatchReport =
  | { readonly serving: TaskServing }
  | { readonly outage: TaskStatus['outage'] }
  | Pick<TaskStatus, 'message' | 'overdue'>;

export type TaskInput =
  | {
      readonly kind: 'assignments';
      readonly tasks: readonly RuntimeAssignment[];
      /**
       * The list is from a manager, not from the disk. Tasks that a list from the disk lacks go on: a lost file must
       * not end tasks.
       */
      readonly isConfirmed: boolean;
    }
  /** All tasks of a runtime: at the start, and whenever events may have been missed. */
  | { readonly kind: 'found'; readonly runtime: RuntimeKind; readonly tasks: readonly KnownTask[] }
  /** The runtime could not be listed, because it does not run at present. */
  | { readonly kind: 'unavailable'; readonly runtime: RuntimeKind; readonly error: string }
  /** The node cannot start tasks of this runtime, or can again if `error` is `undefined`. */
  | { readonly kind: 'fault'; readonly runtime: RuntimeKind; readonly error: string | undefined }
  /** Whether the node has a session with a manager that can commit changes. */
  | { readonly kind: 'managers'; readonly isReachable: boolean }
  /** The managers have committed the last reported states of these tasks. */
  | { readonly kind: 'acknowledged'; readonly ids: readonly TaskId[] }
  | {
      readonly kind: 'done';
      readonly id: TaskId;
      readonly action: number;
      readonly outcome: ActionOutcome;
    }
  | ({ readonly kind: 'exited'; readonly id: TaskId } & TaskExit)
  /** A user restarts a running task, which keeps its id, container and addresses. */
  | ({ readonly kind: 'restart'; readonly id: TaskId } & StopOptions)
  /** The preparation of the task waits for an image. */
  | { readonly kind: 'pulling'; readonly id: TaskId; readonly progress?: string | undefined }
  | { readonly kind: 'health'; readonly id: TaskId; readonly health: Health }
  | ({ readonly kind: 'watched'; readonly id: TaskId } & WatchReport)
  | { readonly kind: 'timeout' };

export type ActionOutcome =
  | ({ readonly kind: 'prepared' } & PreparedTask)
  | ({ readonly kind: 'started' } & RunningTask)
  | { readonly kind: 'chosen'; readonly ports: NonNullable<TaskStatus['ports']> }
  /** With `data.wait` the task must not go on, and `error` says why. */
  | { readonly kind: 'checked'; readonly data: TaskData; readonly error?: string }
  /** The task has not become ready within its limit. */
  | { readonly kind: 'unready'; readonly error: string }
  /** Success of any other action. */
  | { readonly kind: 'done' }
  | {
      readonly kind: 'failed';
      readonly error: string;
      readonly exitCode?: number;
      /** The runtime has no such task. */
      readonly isGone?: boolean;
      /** The runtime has not answered, or the node has a fault: the action is to be repeated. */
      readonly isUnavailable?: boolean;
    };

export interface PublishedTask {
  readonly task: TaskObject;
  /** `netns` is `undefined` for the host's own network. */
  readonly netns: string | undefined;
  readonly ports: NonNullable<TaskStatus['ports']>;
}

export type EndpointState = 'starting' | 'ready' | 'draining';

export interface DataCheck {
  /**
   * `prepare` precedes the preparation, which would create a missing volume. `start` checks again, and records the start in
   * the volumes' marks. `adopt` only records, for a task that runs already.
   */
  readonly phase: 'prepare' | 'start' | 'adopt';
  readonly use: DataUse;
  /** The other tasks with data that have a process, or are about to get one. */
  readonly others: readonly DataUse[];
  /** One of `others` that will have stopped before this task starts. */
  readonly predecessor?: TaskId | undefined;
}

interface Action {
  readonly id: TaskId;
  readonly runtime: RuntimeKind;
  /** Number that the matching `done` input repeats. */
  readonly action: number;
}

/** An action without the fields that are common to all. Each is answered by one `done`; a task has at most one in progress. */
export type ActionDraft =
  | { readonly kind: 'prepare'; readonly task: TaskObject; readonly keepsImageVolumes?: true }
  /** Creates the task's interfaces in its namespace and publishes its endpoints. Idempotent. */
  | {
      readonly kind: 'wire';
      readonly task: TaskObject;
      readonly netns: string;
      readonly endpoint: EndpointState;
    }
  | ({ readonly kind: 'check' } & DataCheck)
  /** Succeeds if the node of the task's predecessor confirms that it has stopped. */
  | { readonly kind: 'confirm'; readonly switchover: Switchover }
  | { readonly kind: 'start' }
  /** Finds free host ports for `ports`, other than `taken` (`tcp/80`). */
  | {
      readonly kind: 'choose';
      readonly ports: readonly PortConfig[];
      readonly taken: ReadonlySet<string>;
    }
  /** Waits until the task serves. An adopted task counts as ready, and is only asked for its ports. */
  | {
      readonly kind: 'watch';
      readonly task: TaskObject;
      readonly netns: string;
      readonly isAdopted: boolean;
      readonly isHealthy: boolean;
      readonly standbyPorts?: readonly number[];
    }
  /** Publishes the task as ready, and waits for a limited time until all nodes balance to it. */
  | { readonly kind: 'announce' }
  /** Publishes the task as draining, and waits for a limited time until its flows have ended. */
  | { readonly kind: 'drain' }
  | ({ readonly kind: 'stop'; readonly signal: string | undefined } & Grace)
  /** Ends the process that holds the namespaces of an ended task. Its files and logs stay. */
  | { readonly kind: 'release' }
  | { readonly kind: 'remove' };

export type AnsweredAction = Action & ActionDraft;

/**
 * Each action except `cancel` and `unwire` completes with one `done` input; a task has at most one such action
 * in progress.
 */
export type TaskAction =
  | AnsweredAction
  /** Aborts the `prepare` of the same number, which may still be answered. */
  | (Action & { readonly kind: 'cancel' })
  /** Withdraws the task's endpoints at once and removes its interfaces. */
  | { readonly kind: 'unwire'; readonly id: TaskId };

/** Processed in this order: `actions`, `reports`, `forgotten`. */
export interface TaskReady {
  readonly actions: readonly TaskAction[];
  readonly reports: readonly { readonly id: TaskId; readonly status: TaskStatusDraft }[];
  /** Tasks that are removed from the node and no longer assigned: their status can be deleted. */
  readonly forgotten: readonly TaskId[];
}
