import type { ServicePins } from '../../../model/pins.js';
import type {
  NewTask,
  ServiceObject,
  TaskObject,
  TaskState,
  TaskStatus,
  UpdateStatus,
} from '../../../model/service-model.js';
import type {
  GenericResource,
  Labels,
  NetworkId,
  NodeId,
  NodeObject,
  ServiceId,
  TaskId,
} from '../../../model/swarm-model.js';

/** The committed state, as read by the orchestrator. */
export interface View {
  /** Tasks kept per slot, including the current one; negative: no limit. */
  readonly taskHistoryRetentionLimit: number;
  /** While it is, the history gives way to new tasks. */
  readonly isTaskTableFull: boolean;
  readonly clusterLabels: Labels;
  node(id: NodeId): NodeObject | undefined;
  nodes(): Iterable<NodeObject>;
  /** Includes services marked for removal. */
  service(id: ServiceId): ServiceObject | undefined;
  services(): Iterable<ServiceObject>;
  task(id: TaskId): TaskObject | undefined;
  tasks(): Iterable<TaskObject>;
  tasksOfService(id: ServiceId): Iterable<TaskObject>;
  tasksOnNode(id: NodeId): Iterable<TaskObject>;
  pinsOf(serviceName: string): ServicePins | undefined;
  allPins(): Iterable<ServicePins>;
  /** Driver of a network; `undefined` if the network does not exist. */
  networkDriver(id: NetworkId): string | undefined;
  networkLabels(id: NetworkId): Labels;
}

/** A row before and after a change; absent if it did not exist. */
export type ViewChange =
  | { readonly table: 'node'; readonly before?: NodeObject; readonly after?: NodeObject }
  | { readonly table: 'service'; readonly before?: ServiceObject; readonly after?: ServiceObject }
  | { readonly table: 'task'; readonly before?: TaskObject; readonly after?: TaskObject }
  | { readonly table: 'pin'; readonly before?: ServicePins; readonly after?: ServicePins }
  | { readonly table: 'cluster' };

/** Commands to the store. They are idempotent, and have no effect on removed objects. */
export type OrchestrateCommand =
  | { readonly kind: 'task_create'; readonly task: NewTask }
  | {
      readonly kind: 'task_assign';
      readonly id: TaskId;
      readonly nodeId: NodeId;
      readonly assignedResources: readonly GenericResource[];
      readonly status: TaskStatus;
    }
  | { readonly kind: 'task_desired'; readonly id: TaskId; readonly desiredState: TaskState }
  | { readonly kind: 'task_status'; readonly id: TaskId; readonly status: TaskStatus }
  | { readonly kind: 'task_remove'; readonly id: TaskId }
  /** Ignored if the spec version has changed. */
  | {
      readonly kind: 'service_status';
      readonly id: ServiceId;
      readonly specVersion: number;
      readonly updateStatus: UpdateStatus;
    }
  /** Returns to the previous spec; ignored if the spec version has changed. */
  | {
      readonly kind: 'service_rollback';
      readonly id: ServiceId;
      readonly specVersion: number;
      readonly updateStatus: UpdateStatus;
    }
  /** Ignored if the iteration or the spec version has changed, or the due time has been handled. */
  | {
      readonly kind: 'job_due';
      readonly id: ServiceId;
      readonly iteration: number;
      readonly specVersion: number;
      readonly dueMs: number;
      readonly isSkipped: boolean;
      readonly isNext?: true;
    }
  | {
      readonly kind: 'job_rewind';
      readonly id: ServiceId;
      readonly iteration: number;
      readonly specVersion: number;
      readonly handledMs: number;
    }
  | {
      readonly kind: 'job_end';
      readonly id: ServiceId;
      readonly iteration: number;
      readonly hasFailed: boolean;
    }
  | { readonly kind: 'service_purge'; readonly id: ServiceId };

/** Commands committed in one transaction. */
export type CommandGroup = readonly OrchestrateCommand[];
