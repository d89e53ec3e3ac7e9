import type { TaskObject } from '../../model/service-model.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import type {
  LogRange,
  LogRecord,
  StopOptions,
  StopOrder,
  TaskInsight,
} from '../../model/task-process.ts';
import type { HostContainer } from '../wire/host-container-json.ts';
import type { OverlayEndpoint } from '../wire/records.ts';
import type { TaskPorts } from './port-forward.ts';
import type { Upstream } from './upstream.ts';

export interface ContainerBackend {
  /** This host's container engine, if it has one; serves everything that is not the swarm's. */
  engine(): Upstream | undefined;
  /** Connects the engine's containers to the swarm's overlays. */
  readonly networks?: ContainerNetworks;
  /** Tasks of the host runtime, which no engine lists. */
  readonly host?: HostContainers;
  readonly ports?: TaskPorts;
  /** In a lab, copies an image from the machine's engine. Returns its name on this node, if that engine has it. */
  copyImage?(image: string): Promise<string | undefined>;
  /**
   * Finds a task of another node by the container's name, or by a prefix of the task's or container's
   * id. `undefined` if the task is local, unknown or ambiguous. Managers only.
   */
  findRemote(ref: string): RemoteContainer | undefined;
  /** Restarts a task of this node in its container. Resolves to false if no such task runs here. */
  restartTask?(taskId: string, how: StopOptions): Promise<boolean>;
  /** The containers API of another node. */
  node(nodeId: string): Upstream;
}

export interface RemoteContainer {
  readonly nodeId: string;
  readonly containerId: string;
  /** `task` is set only if the reference is the task's id, and so names no container. */
  readonly task?: TaskObject;
}

/** Presents the host runtime's tasks as containers. */
export interface HostContainers extends TaskInsight {
  list(): Promise<readonly HostContainer[]>;
  logs(taskId: TaskId, query: LogRange, signal: AbortSignal): AsyncIterable<readonly LogRecord[]>;
  stop(taskId: TaskId, how: StopOrder): Promise<void>;
  remove(taskId: TaskId): Promise<void>;
}

export interface EngineAnswer {
  readonly status: number;
  readonly json: unknown;
}

/** Creates a container that starts with interfaces on overlays. `send` passes a create request to the engine. */
export type ContainerPlan = (
  send: (body: unknown) => Promise<EngineAnswer>,
) => Promise<EngineAnswer>;

/** Connects the engine's containers to the swarm's overlays. Rejects with an ApiError in Docker's words. */
export interface ContainerNetworks {
  /** `undefined` if the network is unknown or the engine's own. */
  overlay(ref: string): { readonly id: string; readonly name: string } | undefined;
  /**
   * Prepares a create request; `undefined` if it names no overlay.
   *
   * @param endpoints Requested endpoint on each network, by the network's name or id.
   */
  plan(body: unknown, endpoints: ReadonlyMap<string, OverlayEndpoint>): ContainerPlan | undefined;
  /** Id of a container that has, or was created with, an overlay; `undefined` for all others. */
  find(ref: string): Promise<string | undefined>;
  /** Creates the container's interfaces, then calls `start`, which starts it in the engine. */
  start(containerId: string, start: () => Promise<EngineAnswer>): Promise<EngineAnswer>;
  /** Runs before a client attaches to the streams of a container, which may not have started yet. */
  prepareAttach(ref: string): Promise<void>;
  connect(ref: string, networkId: string, endpoint: OverlayEndpoint): Promise<void>;
  disconnect(ref: string, networkId: string): Promise<void>;
  /**
   * The sandbox container that owns this container's network namespace. The engine's own networks are
   * connected to the sandbox.
   */
  sandboxOf(ref: string): Promise<string | undefined>;
  /** Prepares the sandbox for one of the engine's networks, and adds the container's names to its `EndpointConfig`. */
  sandboxEndpoint(ref: string, network: string, endpoint: unknown): Promise<unknown>;
  /** Updates the DNS settings after a sandbox has joined or left one of the engine's networks. */
  settleSandbox(sandbox: string): Promise<void>;
  /** Resolves when sandbox, interfaces and names have followed a change that the engine made to the container. */
  settle(containerId: string): Promise<void>;
  /** Returns an inspected container as Docker would show it; `undefined` if the engine already does. */
  addToInspect(inspected: unknown): Promise<unknown>;
  /** Does the same for the entries of a container list. */
  addToList(list: readonly unknown[]): Promise<readonly unknown[]>;
}
