import type { Caller } from '../../model/access.ts';
import type { FileServices } from '../../model/pins.ts';
import type { ServiceSpec } from '../../model/service-model.ts';
import { managerStarting, SwarmError } from '../../model/swarm-error.ts';
import type { AttachmentObject, NetworkObject } from '../../model/swarm-model.ts';
import type {
  AttachRequest,
  DetachRequest,
  FlowsAnswer,
  FlowsQuery,
  Freshness,
  HostAnswer,
  HostFacts,
  InitRequest,
  JoinRequest,
  LocalAttachment,
  LocalSwarm,
  PortItem,
  RecoverRequest,
  ReloadResult,
  SwarmEvent,
  TaskLogQuery,
  TaskLogRecord,
} from '../wire/records.ts';
import type { ManageRequest } from '../wire/shoal-requests.ts';
import type { SwarmManager } from './swarm-manager.ts';

/**
 * This node, as the API needs it. Methods reject with a `SwarmError`, whose `code` selects Docker's
 * status and message.
 */
export interface ApiBackend {
  /** The manager on this node; `undefined` on workers, outside a swarm, and while it is locked. */
  readonly manager: SwarmManager | undefined;
  facts(): HostFacts;
  problems?(): Promise<readonly string[]>;
  /** Returns those problems that name a manager's state which is not in use. */
  unusedState?(): readonly string[];
  /** Runs before a service gets this spec, and returns warnings. It refuses a spec whose data is in doubt. */
  prepareService?(spec: ServiceSpec, file: FileServices): Promise<readonly string[]>;
  /** Runs after a service was written, with the names of other services in its file. */
  shareVolumes?(id: string, names: readonly string[]): Promise<void>;
  /** Returns whether the caller has sent this built image, or a registry gives the image to this login. Never rejects. */
  hasOwnCopy?(caller: Caller, image: string, auth: string | undefined): Promise<boolean>;
  /** Returns the stacks that the labels of the volumes with this name have, on the nodes that answer. */
  stacksOfVolume?(name: string): Promise<readonly string[]>;
  swarm(): LocalSwarm;
  /** The node is a member, but has not loaded the swarm's state yet, as after a restart. */
  readonly isReturning: boolean;
  /** Waits a bounded time until the node has returned. @throws SwarmError SWARM_STARTING */
  awaitReturn(): Promise<void>;
  /**
   * Called before the swarm's objects are read. On a manager, waits a bounded time until the local
   * state includes everything committed before the call. Without a quorum the result is the age of
   * the local state. Never rejects.
   */
  freshen(): Promise<Freshness>;

  /** @returns This node's id. @throws SwarmError `SWARM_LOCKED` while the manager is locked. */
  init(request: InitRequest): Promise<string>;
  join(request: JoinRequest): Promise<void>;
  leave(force: boolean): Promise<void>;
  /** Unlocks a node in state `locked`. @throws SwarmError `SWARM_UNLOCK_KEY_REFUSED`. */
  unlock(key: string): Promise<void>;

  /** Returns all networks of the swarm, or none outside a swarm. */
  networks(): readonly NetworkObject[];
  /** Returns the MTU that the network's interfaces get on this node. */
  networkMtuBytes?(network: NetworkObject): number | undefined;
  /** Returns all attachments on a manager, and this node's own on a worker. */
  attachments(): readonly AttachmentObject[];
  attach(request: AttachRequest): Promise<LocalAttachment>;
  attachmentWarnings?(attachment: LocalAttachment): readonly string[];
  /** @returns The removed attachments. */
  detach(request: DetachRequest): Promise<readonly LocalAttachment[]>;
  /** This node's attachments that were requested through its API. */
  localAttachments(): readonly LocalAttachment[];
  /** Attachments that the managers created: of this node's tasks, and to the ingress network. */
  assignedAttachments(): readonly LocalAttachment[];

  /**
   * Log lines of tasks on any node, in order within each task. Ends after the last line, or with
   * `follow` when `signal` aborts; new tasks of a followed service are included.
   */
  logs(query: TaskLogQuery, signal: AbortSignal): AsyncIterable<readonly TaskLogRecord[]>;

  readonly classic: ClassicCommands;

  /** A JSON value: members, digests of the tables, counters, driver. */
  status(): unknown;
  /** Reads the agent's configuration again. @throws SwarmError SWARM_INVALID */
  reload(): Promise<ReloadResult>;
  /** Open flows of this node. @throws SwarmError outside a swarm. */
  flows(query: FlowsQuery): Promise<FlowsAnswer>;
  /** @throws SwarmError outside a swarm. */
  publishedPorts(): Promise<readonly PortItem[]>;
  /** @throws SwarmError outside a swarm. */
  hostState(): Promise<HostAnswer>;
  /** Returns the metrics in the Prometheus text format. */
  metrics(): Promise<string>;

  /** The swarm's whole state as this manager has it, secrets included. */
  saveSnapshot(): Promise<AsyncIterable<Uint8Array> | Iterable<Uint8Array>>;
  /** @param file The path of a file of this host, or its content. @returns A JSON value without secrets. */
  inspectSnapshot(file: string | AsyncIterable<Uint8Array>): Promise<unknown>;
  /** Replaces the swarm's state by a snapshot file. @returns A JSON report. */
  restoreSnapshot(file: string | AsyncIterable<Uint8Array>): Promise<unknown>;
  /** A JSON report of what this manager could recover after a lost quorum. */
  explainRecovery(): Promise<unknown>;
  /** Makes this node the only manager. @returns A JSON report. */
  recover(request: RecoverRequest): Promise<unknown>;

  /** Without this method `docker events` has no events. @returns A function that unsubscribes. */
  onEvent?(listener: (event: SwarmEvent) => void): () => void;
}

/** The classic Swarm's commands. `discovery` is as given by the user. */
export interface ClassicCommands {
  /** Adds this node to a group. @returns The node's address in the group. */
  joinGroup(discovery: string, address: string): string;
  leaveGroup(discovery: string): void;
  /** Addresses of the group's nodes. Managers only. */
  listGroup(discovery: string): readonly string[];
  /** Opens an endpoint of the classic Swarm API. */
  manage(
    request: ManageRequest,
  ): Promise<{ readonly port: number; readonly close: () => Promise<void> }>;
}

/** @throws SwarmError if this node is no manager; the code depends on the node's state. */
export function requireManager(backend: Pick<ApiBackend, 'manager' | 'swarm'>): SwarmManager {
  const { manager } = backend;
  if (manager !== undefined) return manager;
  const { state, error, isManagerStarting } = backend.swarm();
  if (isManagerStarting === true) throw managerStarting();
  if (state === 'locked')
    throw new SwarmError({ code: 'SWARM_LOCKED' }, 'unlock this manager first');
  if (state === 'error') throw new SwarmError({ code: 'SWARM_INACTIVE', reason: error }, error);
  if (state === 'inactive')
    throw new SwarmError({ code: 'SWARM_INACTIVE' }, 'this node is not part of a swarm');
  throw new SwarmError({ code: 'SWARM_NOT_MANAGER' }, 'this node is not a manager');
}

export type FeatureBackend = Pick<
  ApiBackend,
  'prepareService' | 'shareVolumes' | 'hasOwnCopy' | 'stacksOfVolume'
>;
