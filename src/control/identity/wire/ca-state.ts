import * as z from 'zod';
import type { Parsed } from '../../../base/parsed.ts';

const rotationSchema = z.object({
  rootPem: z.string(),
  /** PKCS #8. */
  rootKeyPem: z.string(),
  /** The new root CA, cross-signed by the current one. */
  crossSignedPem: z.string(),
  startedAtMs: z.number(),
});

/** A retired root CA: no longer signs, no longer trusted. */
const retiredSchema = z.object({
  rootPem: z.string(),
  /** The root's successor, cross-signed by it. */
  crossSignedPem: z.string(),
  retiredAtMs: z.number(),
});

const caStateSchema = z.object({
  /** Named by join tokens and printed by `docker swarm ca`. During a rotation still the old root CA. */
  rootPem: z.string(),
  /** PKCS #8. */
  rootKeyPem: z.string(),
  rotation: rotationSchema.exactOptional(),
  /** Newest first. */
  retired: z.array(retiredSchema).exactOptional(),
  /** Last applied `CAConfig.ForceRotate`; a different value starts a rotation. */
  forceRotate: z.int(),
});

export type RetiredRoot = Parsed<typeof retiredSchema>;
/** The swarm's CA, stored with the cluster's secrets. It is replaced as a whole, by compare-and-swap on the cluster's version. */
export type CaState = Parsed<typeof caStateSchema>;

/** Returns `undefined` if `value` is not a valid CA state. */
export function parseCaState(value: unknown): CaState | undefined {
  return caStateSchema.safeParse(value).data;
}
