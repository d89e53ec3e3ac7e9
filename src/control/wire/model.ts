import * as z from 'zod';
import type { HostPort } from '../../base/host-port.js';
import { DEVICE_NAME_CHARS_MAX } from '../../model/device-values.js';
import { NAMED_DEVICES_MAX } from '../../model/devices.js';
import { networkSpecSchema, subnetSpecSchema } from '../../model/network-schemas.js';
import type {
  AttachmentObject,
  NetworkObject,
  NodeAvailability,
  NodeDescription,
  NodeRole,
  NodeState,
} from '../../model/swarm-model.js';
import { ENCRYPTION_PHASES, ROUTES_MAX } from '../../model/swarm-model.js';
import { genericResourceSchema, networkIdSchema, textSchema } from '../../model/value-schemas.js';
import { withFallback } from './newer.js';

/** Largest list or label map accepted from a peer. */
export const LIST_ENTRIES_MAX = 1024;

export const labelsSchema = z
  .record(textSchema, textSchema)
  .refine((labels) => Object.keys(labels).length <= LIST_ENTRIES_MAX);
export const portSchema = z.int().min(0).max(65535);
export const roleSchema: z.ZodType<NodeRole> = z.enum(['worker', 'manager']);
export const nodeStateSchema: z.ZodType<NodeState> = z.enum([
  'unknown',
  'down',
  'ready',
  'disconnected',
]);
export const availabilitySchema: z.ZodType<NodeAvailability> = z.enum(['active', 'pause', 'drain']);

/** The control port of a manager. */
export type ControlAddress = HostPort;

export const controlAddressSchema: z.ZodType<ControlAddress> = z.object({
  address: z.string().min(1).max(255),
  port: portSchema,
});

/** Node description without the certificate fields, which the manager takes from the certificate itself. */
export type NodeSelfDescription = Omit<
  NodeDescription,
  'trustRootPem' | 'certIssuerSubject' | 'certIssuerPublicKey'
>;

const devicesSchema = z.array(z.string().max(DEVICE_NAME_CHARS_MAX)).max(NAMED_DEVICES_MAX);
const addressSchema = z.string().max(255);

const descriptionSchema: z.ZodType<NodeSelfDescription> = z.object({
  hostname: textSchema,
  os: textSchema,
  architecture: textSchema,
  nanoCpus: z.number().min(0),
  memoryBytes: z.number().min(0),
  genericResources: z.array(genericResourceSchema).max(LIST_ENTRIES_MAX).exactOptional(),
  devices: z
    .object({
      present: devicesSchema,
      missing: devicesSchema,
      units: z.array(devicesSchema).max(NAMED_DEVICES_MAX),
    })
    .exactOptional(),
  engineVersion: textSchema,
  featureLevel: z.int().min(1).exactOptional(),
  routes: z.array(z.string().max(64)).max(ROUTES_MAX).exactOptional(),
  encryption: z
    .object({
      step: z.int().min(0).exactOptional(),
      isUnsupported: z.literal(true).exactOptional(),
      staticVnis: z.array(z.int()).max(LIST_ENTRIES_MAX).exactOptional(),
    })
    .exactOptional(),
  engineLabels: labelsSchema,
  plugins: z.array(z.object({ type: textSchema, name: textSchema })).max(LIST_ENTRIES_MAX),
});

export const registrationSchema = z.object({
  description: descriptionSchema,
  /** Used when joining only; later set by `node update`. */
  availability: withFallback(availabilitySchema, 'pause'),
  /** Advertised address; if empty, the address that the manager sees. */
  address: addressSchema,
  /** Underlay address of the VTEP; if empty, `address`. */
  dataPathAddress: addressSchema,
  /** Gossip address; if empty, `address`. */
  gossipAddress: addressSchema,
  gossipPort: portSchema,
});

/** Sent by a node when it joins, and at the start of every session. */
export type NodeRegistration = Readonly<z.output<typeof registrationSchema>>;

/** Used in assignments, sent by managers: they have validated the contents. */
export const networkSchema: z.ZodType<NetworkObject> = z.object({
  id: networkIdSchema,
  version: z.number(),
  createdAtMs: z.number(),
  updatedAtMs: z.number(),
  spec: networkSpecSchema,
  vni: z.int(),
  subnets: z.array(subnetSpecSchema.extend({ gateway: z.string() })),
  mtuBytes: z.int().exactOptional(),
  isSealed: z.literal(true).exactOptional(),
  encryptionPhase: z.enum(ENCRYPTION_PHASES).exactOptional(),
});

/** An attachment with the key of its request. */
export interface KeyedAttachment extends AttachmentObject {
  readonly key: string;
}

/** Request of a node for addresses on a network. */
export interface AttachmentRequest {
  /** Idempotency key, unique on the node: a repeated request returns the same attachment. */
  readonly key: string;
  /** Id, exact name, or unique prefix of the id. */
  readonly network: string;
  /** Requested addresses, at most one per family. The allocator chooses the rest. */
  readonly addresses: readonly string[];
  readonly name: string;
  readonly aliases: readonly string[];
}

/** A key of the gossip keyring, as sent and stored. */
export interface GossipKeyText {
  /** 0 to 255; in each datagram, selects the key for decryption. */
  readonly id: number;
  readonly secret: string;
}
