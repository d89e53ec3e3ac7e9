import type { FlowItem, ItemStatus } from '../../model/listings.ts';
import type { ObjectKind } from '../../model/swarm-error.ts';
import type {
  AttachmentObject,
  ClusterObject,
  ClusterSpec,
  GenericResource,
  Labels,
  NodeAvailability,
  ObjectMeta,
} from '../../model/swarm-model.ts';
import type { LogRange, LogRecord } from '../../model/task-process.ts';

/** Facts about this host and agent, for `docker info` and `docker version`. */
export interface HostFacts {
  /** `ID` of `docker info`. Generated once and stored on disk. */
  readonly id: string;
  readonly hostname: string;
  /** `uname -r` */
  readonly kernelVersion: string;
  /** `Debian GNU/Linux 12 (bookworm)` */
  readonly operatingSystem: string;
  /** `uname -m`: `x86_64`, `aarch64`. */
  readonly architecture: string;
  readonly cpuCount: number;
  readonly memoryBytes: number;
  readonly agentVersion: string;
  readonly gitCommit: string;
  /** 0 if unknown. */
  readonly builtAtMs: number;
  readonly dataDir: string;
  /** The overlay's driver, for example `native (TAP + UDP GSO)`, and the reason for its choice. */
  readonly dataPathDriver: { readonly name: string; readonly reason: string };
  readonly ingressDriver: { readonly name: string; readonly reason: string };
  /** Lines at the end of `docker info`. */
  readonly warnings: readonly string[];
  readonly labels: Labels;
  readonly genericResources?: readonly GenericResource[];
}

export type LocalState = 'inactive' | 'pending' | 'active' | 'error' | 'locked';

export interface LocalSwarm {
  readonly state: LocalState;
  /** `nodeId` is empty outside a swarm. */
  readonly nodeId: string;
  readonly nodeAddress: string;
  /** The reason for state `error` or `pending`; otherwise empty. */
  readonly error: string;
  /** Whether this node is a manager. */
  readonly controlAvailable: boolean;
  readonly requiresEncryption?: boolean;
  /** This node is a manager that cannot serve requests yet. */
  readonly isManagerStarting?: boolean;
  /** `address`: `host:port` of the manager's control port. */
  readonly remoteManagers: readonly { readonly nodeId: string; readonly address: string }[];
  /** Number of nodes. This and the next two fields are present on managers only. */
  readonly nodes?: number;
  readonly managers?: number;
  readonly cluster?: ClusterObject;
}

/** The settings of this node with which it enters a swarm. */
interface EntryRequest {
  /** Address or interface name with an optional port, as given by the user. */
  readonly listenAddress: string;
  /** If this is empty, the agent chooses the address. */
  readonly advertiseAddress: string;
  /** If this is empty, `advertiseAddress` is used. */
  readonly dataPathAddress: string;
  readonly availability: NodeAvailability;
}

export interface InitRequest extends EntryRequest {
  readonly dataPathPort: number;
  /** Address blocks; empty: the agent's default. */
  readonly defaultAddressPool: readonly string[];
  /** Prefix length of the subnets allocated from the pool. */
  readonly subnetSize: number;
  readonly forceNewCluster: boolean;
  readonly autolock: boolean;
  readonly spec: ClusterSpec;
  /** With `forceNewCluster`: what the client has set explicitly, since defaults must not replace an existing swarm's values. */
  readonly given?: {
    readonly listenAddress: string | undefined;
    readonly dataPathPort: number | undefined;
    readonly subnetSize: number | undefined;
    mergeSpec(stored: ClusterSpec): ClusterSpec;
  };
}

export interface JoinRequest extends EntryRequest {
  /** `host:port` of managers; at least one. */
  readonly remoteAddresses: readonly string[];
  readonly joinToken: string;
}

export interface Freshness {
  /** Time since this manager last had a quorum; absent if the state is current. */
  readonly staleMs?: number;
}

export interface HistoryQuery {
  /** Maximum number of entries; the latest are returned. */
  readonly limit: number;
  /** Kind, id or name of an object, or the name or role of a caller. */
  readonly object?: string;
}

export interface FlowsQuery {
  readonly limit: number;
  /** Id or name. */
  readonly service?: string;
}

/** Open flows of this node's published ports. */
export interface FlowsAnswer {
  /** Number of flows, including those not listed. */
  readonly total: number;
  /** `taskName` has the form `web.2`. */
  readonly flows: readonly (FlowItem & { readonly taskName?: string })[];
}

/** A published port of this node, with its counters since it was opened. */
export interface PortItem {
  readonly serviceId: string;
  readonly serviceName: string;
  /** Protocol and port, such as `tcp/80`. */
  readonly port: string;
  readonly newFlows: number;
  readonly openFlows: number;
  /** Refused flows by reason. */
  readonly refused: Readonly<Record<string, number>>;
  readonly connects: number;
  readonly failedConnects: number;
  readonly readyTasks: number;
  /** Local addresses of the listeners; `::` covers all, IPv4 included. */
  readonly openAt: readonly string[];
  /** These say which path takes the new flows of outside clients, and why if it is the proxy. */
  readonly path?: 'kernel' | 'proxy';
  readonly pathReason?: string;
}

export interface RecoverRequest {
  /** Confirms that the user has read the report of `explainRecovery`. */
  readonly force: boolean;
}

export type AttachTarget =
  | { readonly kind: 'netns'; readonly path: string }
  | { readonly kind: 'pid'; readonly pid: number }
  | { readonly kind: 'host' }
  /** A virtual machine behind a TAP device of the host. */
  | { readonly kind: 'tap'; readonly name: string };

export interface AttachRequest {
  /** Name, id or unique prefix of an id. */
  readonly network: string;
  readonly target: AttachTarget;
  readonly ip?: string;
  /** Only for a TAP: the guest's MAC. */
  readonly mac?: string;
  readonly name?: string;
  readonly aliases: readonly string[];
  /** Interface name in the target namespace; absent: chosen by the agent. */
  readonly ifname?: string;
  /** Also connects a process to the egress bridge, unless all its networks are internal. */
  readonly egress?: boolean;
  /** Id of the engine's container whose namespace it is. */
  readonly container?: string;
  /** The container's `--dns`. */
  readonly nameServers?: readonly string[];
  /** The container's search domains, which replace the host's. */
  readonly search?: readonly string[];
}

export interface OverlayEndpoint {
  readonly aliases: readonly string[];
  readonly ip?: string | undefined;
}

/** Selects the attachments that match all given fields. */
export interface DetachRequest {
  readonly id?: string;
  readonly network?: string;
  readonly netns?: string;
  readonly pid?: number;
  readonly host?: boolean;
  readonly tap?: string;
}

export interface LocalAttachment extends Omit<AttachmentObject, keyof ObjectMeta | 'nodeId'> {
  readonly networkName: string;
  readonly target: AttachTarget;
  readonly ifname: string;
  readonly mtuBytes: number;
  readonly state: 'up' | 'waiting' | 'failed';
  readonly error?: string;
  /** Id of the engine's container whose namespace it is. */
  readonly container?: string;
}

/** Selects services or a task. */
export interface TaskLogQuery extends Omit<LogRange, 'untilMs'> {
  readonly serviceIds?: readonly string[];
  readonly taskId?: string;
}

export interface TaskLogRecord extends LogRecord {
  readonly taskId: string;
  readonly nodeId: string;
  readonly serviceId: string;
}

/** A line of `docker events`. */
export interface SwarmEvent {
  readonly kind: ObjectKind | 'fault';
  readonly action: 'create' | 'update' | 'remove' | 'connect' | 'disconnect' | 'start' | 'end';
  readonly id: string;
  /** Includes `name`. */
  readonly attributes: Labels;
  readonly atMs: number;
}

export interface ReloadResult {
  /** Changed keys that are now in effect. */
  readonly applied: readonly string[];
  /** Changed keys that are read only at the start. */
  readonly needRestart: readonly string[];
  /** Why other changes were not applied. */
  readonly errors: readonly string[];
}

/** Lists what the agent keeps in the host's network namespace. */
export interface HostAnswer {
  readonly items: readonly ItemStatus[];
  /** Sentences about what this host does not offer. */
  readonly notes: readonly string[];
}
