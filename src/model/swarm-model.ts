import type { Parsed } from '../base/parsed.ts';
import type { networkSchema, networkSpecSchema, subnetSpecSchema } from './network-schemas.ts';
import type { selfDescriptionSchema } from './node-schemas.ts';
import type * as ids from './object-values.ts';
import { generationOf } from './protocol-version.ts';
import type { genericResourceSchema } from './value-schemas.ts';

export * from './object-values.ts';

/**
 * Objects of the control plane and the API, as in Docker.
 *
 * `spec` is the desired state, stored as the user set it; all other fields are set by the swarm. Times are Unix times in
 * milliseconds. IP addresses are canonical text.
 */

export type Labels = Readonly<Record<string, string>>;

export interface ObjectMeta {
  /** Version of the store at the last change; updates must name it (optimistic concurrency control). */
  readonly version: number;
  readonly createdAtMs: number;
  readonly updatedAtMs: number;
}

export type NodeRole = 'worker' | 'manager';
export type NodeAvailability = 'active' | 'pause' | 'drain';
export type NodeState = 'unknown' | 'down' | 'ready' | 'disconnected';

/** `stateMessage` of a node that is down and will not return. */
export const NODE_LEFT_MESSAGE = 'the node left the swarm';

/** `stateMessage` of a node that is down and has stopped its tasks. */
export const NODE_SHUT_DOWN_MESSAGE = 'the host was shut down';
/** Allocation key of a host's own attachment to the ingress network. */
export const INGRESS_KEY = 'ingress';

/** `stateMessage` of a disconnected node whose host is up, and whose agent has exited or is frozen. */
export const AGENT_RESTARTING_MESSAGE = 'the agent is restarting';
export const AGENT_STALLED_MESSAGE = 'the agent does not respond, but its host is up';

/** `stateMessage` of a node that is down, while its host responds and has tasks that must not be replaced. */
export const HOST_UP_MESSAGE = 'the agent has no session, but its host is up';

/**
 * Returns whether a node is down, but its tasks must be assumed to run. That includes an outdated node: it gets no
 * session and no probes, so nothing tells whether its host is up.
 */
export function hasLiveHost(
  node: Pick<NodeObject, 'state' | 'stateMessage' | 'hasLeft' | 'description'> | undefined,
): boolean {
  if (node?.state !== 'down' || node.hasLeft) return false;
  return node.stateMessage === HOST_UP_MESSAGE || generationOf(node.description) === 'outdated';
}

/** Desired state of a node, set by the operator. */
export interface NodeSpec {
  readonly name: string;
  readonly labels: Labels;
  readonly role: NodeRole;
  readonly availability: NodeAvailability;
}

/** A resource of a node that tasks reserve: a named unit, or a number of equal units. */
export type GenericResource = Parsed<typeof genericResourceSchema>;

/** A node reports only the devices that services name: paths, CDI names and CDI kinds. */
export type NodeDevices = NonNullable<NodeDescription['devices']>;

/** Properties that a node reports when it joins and when they change. */
export interface NodeDescription extends Parsed<typeof selfDescriptionSchema> {
  readonly trustRootPem: string;
  /** DER of the issuer's subject and public key, base64. */
  readonly certIssuerSubject: string;
  readonly certIssuerPublicKey: string;
}

/** What a node reports about changes of encryption. */
export type NodeEncryption = NonNullable<NodeDescription['encryption']>;

export interface NodeObject extends ObjectMeta {
  readonly id: ids.NodeId;
  readonly spec: NodeSpec;
  readonly description: NodeDescription;
  /** The agent reports this name, which is or was another node's. `description` keeps the accepted one. */
  readonly refusedHostname?: string;
  /** The name before the last rename. */
  readonly formerHostname?: string;
  readonly state: NodeState;
  readonly stateMessage: string;
  /** Whether a node that is down has left the swarm. */
  readonly hasLeft?: boolean;
  /** Address seen by the managers, shown by `docker node inspect`. */
  readonly address: string;
  /** Underlay address and UDP port of the node's VTEP. */
  readonly dataPathAddress: string;
  readonly gossipAddress: string;
  readonly gossipPort: number;
  /** libp2p peer id, derived from the key in the node's certificate. */
  readonly peerId: string;
  /** Role in the node's certificate, if it differs from `spec.role`. */
  readonly observedRole?: NodeRole;
  /** Present if the node is a member of the raft group. */
  readonly manager?: ManagerInfo;
  /** Absent if the node has no session. */
  readonly session?: NodeSession;
}

export interface NodeSession {
  readonly manager: ids.NodeId;
  /** Incremented by the node at each connection attempt; the largest is the latest. */
  readonly number: number;
}

/** Stored data of a manager; leadership and reachability are not stored. */
export interface ManagerInfo {
  /** Member id in the raft group. */
  readonly raftId: number;
  /** `host:port` of the control port. */
  readonly address: string;
}

export type Reachability = 'unknown' | 'unreachable' | 'reachable';

/** Status of a manager, as seen by the manager that answers the request. */
export interface ManagerStatus {
  readonly leader: boolean;
  readonly reachability: Reachability;
  /** `host:port` of the control port. */
  readonly address: string;
}

/** A stored node, with the current status if it is a manager. */
export type NodeView = Omit<NodeObject, 'manager'> & { readonly manager?: ManagerStatus };

export type SubnetSpec = Parsed<typeof subnetSpecSchema>;

/** Desired state of a network, set by the user. An empty `ipam` allocates subnets from the default pool. */
export type NetworkSpec = Parsed<typeof networkSpecSchema>;

export type Subnet = NetworkObject['subnets'][number];

export type NetworkObject = Parsed<typeof networkSchema>;

/** Addresses of an attached container or process; an attachment task in Docker. */
export interface AttachmentObject extends ObjectMeta {
  readonly id: ids.AttachmentId;
  readonly networkId: ids.NetworkId;
  readonly nodeId: ids.NodeId;
  readonly name: string;
  readonly aliases: readonly string[];
  /** `10.0.1.5/24` and, with IPv6, `fd00::5/64`. */
  readonly addresses: readonly string[];
  /** `02:42:0a:00:01:05`. */
  readonly mac: string;
}

/** Settings of the whole swarm; durations in milliseconds. */
export interface ClusterSpec {
  readonly name: string;
  readonly labels: Labels;
  readonly taskHistoryRetentionLimit: number;
  readonly raft: {
    readonly snapshotInterval: number;
    readonly keepOldSnapshots: number;
    readonly logEntriesForSlowFollowers: number;
    readonly electionTick: number;
    readonly heartbeatTick: number;
  };
  readonly dispatcherHeartbeatMs: number;
  readonly nodeCertExpiryMs: number;
  /** Default: `DEFAULT_CLUSTER_CA`. Does not contain the certificate and key of a custom root CA. */
  readonly ca?: ClusterCaSpec;
  readonly autolock: boolean;
}

export interface ClusterCaSpec {
  /** Incremented by the user to rotate the root CA. */
  readonly forceRotate: number;
  readonly externalCas: readonly ExternalCa[];
}

/** An external CA that signs node certificates. */
export interface ExternalCa {
  readonly protocol: string;
  readonly url: string;
  readonly options: Labels;
  readonly caCertPem: string;
}

export interface ClusterObject extends ObjectMeta {
  readonly id: ids.ClusterId;
  readonly spec: ClusterSpec;
  readonly defaultAddressPool: readonly string[];
  readonly subnetSize: number;
  readonly dataPathPort: number;
  readonly joinTokens: { readonly worker: string; readonly manager: string };
  readonly rootCaPem: string;
  readonly certIssuerSubject: string;
  readonly certIssuerPublicKey: string;
  readonly rootRotationInProgress: boolean;
  /** All networks are encrypted or being switched, and new ones are encrypted. */
  readonly requiresEncryption?: true;
}

/** Template driver that expands the content on the node, such as `golang`. */
export interface Templating {
  readonly name: string;
  readonly options: Labels;
}

export interface SecretSpec {
  readonly name: string;
  readonly labels: Labels;
  readonly templating?: Templating;
}

/** A secret without its content, which the API never returns. */
export interface SecretObject extends ObjectMeta {
  readonly id: ids.SecretId;
  readonly spec: SecretSpec;
}

export type ConfigSpec = SecretSpec;

export interface ConfigObject extends ObjectMeta {
  readonly id: ids.ConfigId;
  readonly spec: ConfigSpec;
  /** Base64. */
  readonly data: string;
}

/** An internal CA that was never rotated. */
export const DEFAULT_CLUSTER_CA: ClusterCaSpec = { forceRotate: 0, externalCas: [] };

/** Default settings of a new swarm, the same as Docker's. */
export const DEFAULT_CLUSTER_SPEC: ClusterSpec = {
  name: 'default',
  labels: {},
  taskHistoryRetentionLimit: 5,
  raft: {
    snapshotInterval: 10_000,
    keepOldSnapshots: 0,
    logEntriesForSlowFollowers: 500,
    electionTick: 10,
    heartbeatTick: 1,
  },
  dispatcherHeartbeatMs: 5_000,
  nodeCertExpiryMs: 90 * 86_400_000,
  ca: DEFAULT_CLUSTER_CA,
  autolock: false,
};

/** Prefix length of subnets from the default address pool. */
export const DEFAULT_SUBNET_SIZE = 24;
