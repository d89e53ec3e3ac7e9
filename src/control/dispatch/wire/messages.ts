import * as z from 'zod';
import type { ServiceEntry } from '../../../model/service-model.js';
import { serviceEntrySchema } from '../../../model/service-schemas.js';
import type {
  AttachmentId,
  ClusterId,
  ConfigId,
  NetworkId,
  NetworkObject,
  NodeAvailability,
  NodeId,
  NodeRole,
  NodeState,
  SecretId,
  ServiceId,
  TaskId,
} from '../../../model/swarm-model.js';
import {
  attachmentIdSchema,
  clusterIdSchema,
  configIdSchema,
  networkIdSchema,
  nodeIdSchema,
  secretIdSchema,
  serviceIdSchema,
  taskIdSchema,
  textSchema,
} from '../../../model/value-schemas.js';
import {
  type AssignedCertificate,
  assignedCertificateSchema,
} from '../../wire/certificate-model.js';
import {
  type AttachmentRequest,
  availabilitySchema,
  type ControlAddress,
  controlAddressSchema,
  type GossipKeyText,
  type KeyedAttachment,
  type NodeRegistration,
  networkSchema,
  nodeStateSchema,
  portSchema,
  registrationSchema,
  roleSchema,
} from '../../wire/model.js';
import {
  type OnUnknown,
  parseTolerantly,
  type Unsupported,
  withFallback,
} from '../../wire/newer.js';
import { type Refusal, refusalSchema } from '../../wire/refusal.js';
import {
  type AssignedConfig,
  type AssignedSecret,
  type AssignedTask,
  assignedConfigSchema,
  assignedSecretSchema,
  assignedTaskSchema,
  REPORTS_MAX,
  reportSchema,
  type TaskReport,
} from '../../wire/task-model.js';

const NAME_CHARS_MAX = 255;
const ALIASES_MAX = 64;

/** A node as assigned to all nodes. */
export interface NodeEntry {
  readonly id: NodeId;
  readonly hostname: string;
  readonly role: NodeRole;
  readonly availability: NodeAvailability;
  readonly state: NodeState;
  readonly peerId: string;
  readonly address: string;
  readonly dataPathAddress: string;
  readonly gossipAddress: string;
  readonly gossipPort: number;
  /** Absent if the manager is older than this field. */
  readonly restartGraceMs?: number;
  /** The node has the link profile `wan`: other nodes must not poll it. */
  readonly isMetered?: boolean;
  /** The node answers probes and carries envelopes while its agent is away. */
  readonly hasDataProcess?: boolean;
}

export interface ClusterFacts {
  readonly id: ClusterId;
  readonly dataPathPort: number;
  readonly featureLevel?: number;
  /** Nodes save secrets that have no label of their own for it. */
  readonly savesSecrets?: boolean;
  /** The value of the label `shoal.reserved-subnets`. */
  readonly reservedSubnets?: readonly string[];
  /** The swarm's labels of network policy. */
  readonly policyLabels?: Readonly<Record<string, string>>;
  /** Services name these devices, and each node reports which of them it has. */
  readonly devices?: readonly string[];
  /** The proxy answers ACME challenges with this thumbprint. It is absent until a host name needs a certificate. */
  readonly acmeThumbprint?: string;
  readonly requiresEncryption?: boolean;
  /** The node reports this number when it has applied and saved the keys and networks that came with it. */
  readonly encryptionStep?: number;
  readonly heartbeatMs: number;
  readonly rootCaPem: string;
  readonly managers: readonly ControlAddress[];
  /** The leader is one of `managers`; agents prefer the others. */
  readonly leader?: ControlAddress;
}

export interface TableChange<Id, Row> {
  readonly put: readonly Row[];
  readonly remove: readonly Id[];
}

/** Changes since the previous version. Absent parts are unchanged. */
export interface AssignmentsChange {
  /** Incremented when the swarm is recovered with older state; versions are ordered within an era. */
  readonly era: number;
  readonly version: number;
  readonly cluster?: ClusterFacts;
  /** The first key encrypts, all keys decrypt. */
  readonly gossipKeys?: readonly GossipKeyText[];
  readonly networks?: TableChange<NetworkId, NetworkObject>;
  readonly nodes?: TableChange<NodeId, NodeEntry>;
  readonly services?: TableChange<ServiceId, ServiceEntry>;
  readonly attachments?: TableChange<AttachmentId, KeyedAttachment>;
  readonly tasks?: TableChange<TaskId, AssignedTask>;
  /** Agents drop secrets and configs that no task uses. */
  readonly secrets?: TableChange<SecretId, AssignedSecret>;
  readonly configs?: TableChange<ConfigId, AssignedConfig>;
  /** The first change of a session has all of the node's certificates. */
  readonly certificates?: TableChange<string, AssignedCertificate>;
}

/** Agent to manager. Responses repeat the number in `request`. */
export type AgentMessage =
  | {
      readonly kind: 'hello';
      readonly registration: NodeRegistration;
      /** Higher than in all earlier sessions of the node: the highest number is the latest session. */
      readonly session: number;
      /** Era and version of the agent's assignments, 0 if none. A manager with older state rejects it. */
      readonly era: number;
      readonly version: number;
      /** The agent has restarted and lacks the contents of its secrets. */
      readonly bare: boolean;
    }
  /**
   * An agent sends this in place of `hello`, to ask whether its node has a live session. The answer is `session_state`.
   */
  | { readonly kind: 'session_query'; readonly request: number }
  | { readonly kind: 'heartbeat' }
  /** Status of tasks; answered when committed. */
  | { readonly kind: 'status'; readonly request: number; readonly reports: readonly TaskReport[] }
  | { readonly kind: 'registration'; readonly registration: NodeRegistration }
  | { readonly kind: 'attach'; readonly request: number; readonly wish: AttachmentRequest }
  | { readonly kind: 'detach'; readonly request: number; readonly id: AttachmentId }
  | { readonly kind: 'leave'; readonly request: number }
  /** The host shuts down, and has stopped its tasks. */
  | { readonly kind: 'shutdown'; readonly request: number };

export interface Heartbeat {
  readonly heartbeatMs: number;
  readonly stale: boolean;
  /** The manager's time; sent every few minutes. */
  readonly nowMs?: number;
}

export type ManagerMessage =
  /**
   * Accepts the session. `stale`: the manager has no quorum, so its state may be out of date and changes
   * fail; or the session is not registered yet. A second `welcome` follows the registration.
   */
  | ({ readonly kind: 'welcome' } & Heartbeat)
  | ({ readonly kind: 'heartbeat' } & Heartbeat)
  /** `address`: where the session comes from; absent without one. */
  | { readonly kind: 'session_state'; readonly address?: string }
  | { readonly kind: 'probe' }
  | {
      readonly kind: 'assignments';
      /** Replaces all earlier assignments. */
      readonly reset: boolean;
      /** False if more parts of the same version follow. */
      readonly done: boolean;
      readonly change: AssignmentsChange;
    }
  | { readonly kind: 'answer'; readonly request: number; readonly attachment?: KeyedAttachment }
  | { readonly kind: 'refused'; readonly request: number; readonly refusal: Refusal }
  | {
      readonly kind: 'goodbye';
      readonly reason: GoodbyeReason;
      /** With `replaced`, this is the number of the newer session. */
      readonly session?: number;
      /** The manager's time, by which the node's certificate has expired. */
      readonly nowMs?: number;
    };

/**
 * `removed`: the node was removed from the swarm. `replaced`: it has a newer session. `behind`: the manager's
 * state is older than the agent's. `closing`: the manager stops.
 */
export type GoodbyeReason = 'removed' | 'replaced' | 'behind' | 'closing';

const requestSchema = z.int().min(0);
const versionSchema = z.int().min(0);
const nameSchema = z.string().max(NAME_CHARS_MAX);

const agentMessageSchema: z.ZodType<AgentMessage> = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('hello'),
    registration: registrationSchema,
    session: z.int().min(1),
    era: versionSchema,
    version: versionSchema,
    bare: z.boolean().default(false),
  }),
  z.object({ kind: z.literal('session_query'), request: requestSchema }),
  z.object({ kind: z.literal('heartbeat') }),
  z.object({
    kind: z.literal('status'),
    request: requestSchema,
    reports: z.array(reportSchema).max(REPORTS_MAX),
  }),
  z.object({ kind: z.literal('registration'), registration: registrationSchema }),
  z.object({
    kind: z.literal('attach'),
    request: requestSchema,
    wish: z.object({
      key: z.string().min(1).max(NAME_CHARS_MAX),
      network: nameSchema,
      addresses: z.array(z.string().max(64)).max(2),
      name: nameSchema,
      aliases: z.array(nameSchema).max(ALIASES_MAX),
    }),
  }),
  z.object({ kind: z.literal('detach'), request: requestSchema, id: attachmentIdSchema }),
  z.object({ kind: z.literal('leave'), request: requestSchema }),
  z.object({ kind: z.literal('shutdown'), request: requestSchema }),
]);

const attachmentSchema: z.ZodType<KeyedAttachment> = z.object({
  id: attachmentIdSchema,
  version: z.number(),
  createdAtMs: z.number(),
  updatedAtMs: z.number(),
  key: nameSchema,
  networkId: networkIdSchema,
  nodeId: nodeIdSchema,
  name: nameSchema,
  aliases: z.array(nameSchema),
  addresses: z.array(nameSchema),
  mac: nameSchema,
});

const nodeEntrySchema: z.ZodType<NodeEntry> = z.object({
  id: nodeIdSchema,
  hostname: textSchema,
  role: withFallback(roleSchema, 'worker'),
  availability: withFallback(availabilitySchema, 'pause'),
  state: withFallback(nodeStateSchema, 'unknown'),
  peerId: textSchema,
  address: textSchema,
  dataPathAddress: textSchema,
  gossipAddress: textSchema,
  gossipPort: portSchema,
  restartGraceMs: z.number().min(0).exactOptional(),
  isMetered: z.boolean().exactOptional(),
  hasDataProcess: z.boolean().exactOptional(),
});

const tableSchema = <Row, Id>(row: z.ZodType<Row>, id: z.ZodType<Id>) =>
  z.object({ put: z.array(row), remove: z.array(id) }).exactOptional();

const changeSchema: z.ZodType<AssignmentsChange> = z.object({
  era: versionSchema.default(0),
  version: versionSchema,
  cluster: z
    .object({
      id: clusterIdSchema,
      dataPathPort: portSchema,
      featureLevel: z.int().min(1).exactOptional(),
      reservedSubnets: z.array(z.string()).exactOptional(),
      policyLabels: z.record(z.string(), z.string()).exactOptional(),
      devices: z.array(z.string()).exactOptional(),
      acmeThumbprint: z.string().exactOptional(),
      requiresEncryption: z.boolean().exactOptional(),
      encryptionStep: versionSchema.exactOptional(),
      savesSecrets: z.boolean().exactOptional(),
      heartbeatMs: z.number().positive(),
      rootCaPem: z.string(),
      managers: z.array(controlAddressSchema),
      leader: controlAddressSchema.exactOptional(),
    })
    .exactOptional(),
  gossipKeys: z
    .array(z.object({ id: z.int().min(0).max(255), secret: z.base64().length(44) }))
    .exactOptional(),
  networks: tableSchema(networkSchema, networkIdSchema),
  nodes: tableSchema(nodeEntrySchema, nodeIdSchema),
  services: tableSchema(serviceEntrySchema, serviceIdSchema),
  attachments: tableSchema(attachmentSchema, attachmentIdSchema),
  tasks: tableSchema(assignedTaskSchema, taskIdSchema),
  secrets: tableSchema(assignedSecretSchema, secretIdSchema),
  configs: tableSchema(assignedConfigSchema, configIdSchema),
  certificates: tableSchema(assignedCertificateSchema, z.string()),
});

const heartbeatFields = {
  heartbeatMs: z.number().positive(),
  stale: z.boolean(),
  nowMs: z.number().exactOptional(),
};

const managerMessageSchema: z.ZodType<ManagerMessage> = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('welcome'), ...heartbeatFields }),
  z.object({ kind: z.literal('heartbeat'), ...heartbeatFields }),
  z.object({ kind: z.literal('session_state'), address: nameSchema.exactOptional() }),
  z.object({ kind: z.literal('probe') }),
  z.object({
    kind: z.literal('assignments'),
    reset: z.boolean(),
    done: z.boolean(),
    change: changeSchema,
  }),
  z.object({
    kind: z.literal('answer'),
    request: requestSchema,
    attachment: attachmentSchema.exactOptional(),
  }),
  z.object({ kind: z.literal('refused'), request: requestSchema, refusal: refusalSchema }),
  z.object({
    kind: z.literal('goodbye'),
    reason: z.enum(['removed', 'replaced', 'behind', 'closing']),
    session: z.int().min(0).exactOptional(),
    nowMs: z.number().exactOptional(),
  }),
]);

/** Returns `undefined` if `value` is no valid message. */
export function parseAgentMessage(
  value: unknown,
  onUnknown?: OnUnknown,
): AgentMessage | Unsupported | undefined {
  return parseTolerantly(agentMessageSchema, value, onUnknown);
}

export function parseManagerMessage(
  value: unknown,
  onUnknown?: OnUnknown,
): ManagerMessage | Unsupported | undefined {
  return parseTolerantly(managerMessageSchema, value, onUnknown);
}

export function parseAssignmentsChange(value: unknown): AssignmentsChange | undefined {
  return changeSchema.safeParse(value).data;
}
