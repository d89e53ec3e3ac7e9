/** The fields of a network's spec, from which `swarm-model.ts` derives their types. The schemas check types only. */
import * as z from 'zod';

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
