/** The fields of a network, from which `swarm-model.ts` derives their types. The schemas check types only. */
import * as z from 'zod';
import { ENCRYPTION_PHASES } from './object-values.ts';
import { metaFields, networkIdSchema, nodeIdSchema } from './value-schemas.ts';

const labels = z.record(z.string(), z.string());

export const subnetSpecSchema = z.object({
  /** CIDR, for example `10.0.1.0/24`. */
  subnet: z.string(),
  gateway: z.string().exactOptional(),
  ipRange: z.string().exactOptional(),
  auxAddresses: labels.exactOptional(),
});

export const networkSpecSchema = z.object({
  name: z.string(),
  labels,
  driver: z.string(),
  driverOptions: labels,
  attachable: z.boolean(),
  internal: z.boolean(),
  ingress: z.boolean(),
  ipv6: z.boolean(),
  ipamDriver: z.string(),
  ipamOptions: labels,
  ipam: z.array(subnetSpecSchema),
});

const routeSchema = z.object({
  prefix: z.string(),
  via: z.array(z.string()),
  address: z.string().exactOptional(),
  gateways: z.array(nodeIdSchema),
  preferences: z.array(z.int()).exactOptional(),
});

export const networkSchema = z.object({
  id: networkIdSchema,
  ...metaFields,
  spec: networkSpecSchema,
  /** VXLAN network identifier, from 4096 (ingress) and 4097 (others). */
  vni: z.int(),
  subnets: z.array(subnetSpecSchema.extend({ gateway: z.string() })),
  /** MTU set by the user; absent: derived from the underlay. */
  mtuBytes: z.int().exactOptional(),
  /** Encrypted on the underlay. */
  isSealed: z.literal(true).exactOptional(),
  /** Multicasts of programs that name no interface take this network. Stored networks without it must not start to flood them. */
  isMulticastDefault: z.literal(true).exactOptional(),
  /** Only a network that began without encryption has this. The last phase comes with `isSealed`. */
  encryptionPhase: z.enum(ENCRYPTION_PHASES).exactOptional(),
  /** The routes in effect; see `NetworkRoute`. Absent if there are none. */
  routes: z.array(routeSchema).exactOptional(),
});
