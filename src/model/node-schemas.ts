/** `swarm-model.ts` derives the type of a node's description from this schema. Nodes send it, so its sizes are limited. */

import * as z from 'zod';
import { DEVICE_NAME_CHARS_MAX, NAMED_DEVICES_MAX } from './device-values.ts';
import { ROUTES_MAX } from './object-values.ts';
import { SURROUNDINGS_MAX } from './surroundings.ts';
import { genericResourceSchema, textSchema } from './value-schemas.ts';

const LIST_ENTRIES_MAX = 1024;

const nearby = z.array(z.string().max(64)).max(SURROUNDINGS_MAX);
const devices = z.array(z.string().max(DEVICE_NAME_CHARS_MAX)).max(NAMED_DEVICES_MAX);

export const SHARES_MAX = 128;
export const START_FAULT_CHARS_MAX = 512;
const START_FAULTS_MAX = 8;

export const shareSchema = z.object({
  /** A mount point, or the name of a volume. */
  source: z.string().min(1).max(512),
  /** The filesystem's type, or the volume's plugin. */
  type: z.string().max(128),
  /** A task has used it on this node, and it is gone now. */
  isMissing: z.literal(true).exactOptional(),
  /** Other nodes find it only if they look for it: it is a path with a symbolic link, or a plugin's volume. */
  needsLookup: z.literal(true).exactOptional(),
});

/** Lacks the certificate's fields, which the manager takes from the certificate itself. */
export const selfDescriptionSchema = z.object({
  hostname: textSchema,
  os: textSchema,
  architecture: textSchema,
  nanoCpus: z.number().min(0),
  memoryBytes: z.number().min(0),
  /** Such as `gpu`. */
  genericResources: z.array(genericResourceSchema).max(LIST_ENTRIES_MAX).exactOptional(),
  devices: z
    .object({
      present: devices,
      missing: devices,
      /** Tasks can reserve these units of the named kinds. Each is the list of its CDI names. */
      units: z.array(devices).max(NAMED_DEVICES_MAX),
    })
    .exactOptional(),
  /** The node's shared storage; absent until it has looked. */
  shares: z.array(shareSchema).max(SHARES_MAX).exactOptional(),
  /** Why the node cannot start tasks; absent while it can. */
  startFaults: z
    .array(
      z.object({
        /** The code of the problem that the node reports for it. */
        code: z.string().max(64),
        evidence: z.string().max(START_FAULT_CHARS_MAX),
        /** Absent if it affects all tasks. */
        runtime: z.enum(['host', 'engine']).exactOptional(),
      }),
    )
    .max(START_FAULTS_MAX)
    .exactOptional(),
  engineVersion: textSchema,
  /** The node's `PROTOCOL_VERSION`; read it with `generationOf`. The first release does not send it. */
  featureLevel: z.int().min(1).exactOptional(),
  /** IPv4 destinations of the host's routes, in CIDR notation. */
  routes: z.array(z.string().max(64)).max(ROUTES_MAX).exactOptional(),
  /** New subnets avoid these. */
  surroundings: z.object({ gateways: nearby, dnsServers: nearby, subnets: nearby }).exactOptional(),
  /** Sent only if it is not empty. */
  encryption: z
    .object({
      /** The swarm's `encryptionStep` that the node has applied and saved. */
      step: z.int().min(0).exactOptional(),
      /** Its packet driver has no cipher. */
      isUnsupported: z.literal(true).exactOptional(),
      /** The VNIs in which it has static VTEPs. */
      staticVnis: z.array(z.int()).max(LIST_ENTRIES_MAX).exactOptional(),
    })
    .exactOptional(),
  engineLabels: z
    .record(textSchema, textSchema)
    .refine((labels) => Object.keys(labels).length <= LIST_ENTRIES_MAX),
  /** Network drivers and other plugins, shown by `docker node inspect`. */
  plugins: z.array(z.object({ type: textSchema, name: textSchema })).max(LIST_ENTRIES_MAX),
});
