import * as z from 'zod';

/** A new root CA during a rotation. */
export interface RootRotation {
  readonly rootPem: string;
  /** PKCS #8. */
  readonly rootKeyPem: string;
  /** The new root CA, cross-signed by the current one. */
  readonly crossSignedPem: string;
  readonly startedAtMs: number;
}

/** A retired root CA: no longer signs, no longer trusted. */
export interface RetiredRoot {
  readonly rootPem: string;
  /** The root's successor, cross-signed by it. */
  readonly crossSignedPem: string;
  readonly retiredAtMs: number;
}

/**
 * State of the swarm's CA, stored with the cluster's secrets. It is replaced as a whole, by compare-and-swap
 * on the cluster's version.
 */
export interface CaState {
  /** Named by join tokens and printed by `docker swarm ca`. During a rotation still the old root CA. */
  readonly rootPem: string;
  /** PKCS #8. */
  readonly rootKeyPem: string;
  /** Present during a rotation. */
  readonly rotation?: RootRotation;
  /** Newest first. */
  readonly retired?: readonly RetiredRoot[];
  /** Last applied `CAConfig.ForceRotate`; a different value starts a rotation. */
  readonly forceRotate: number;
}

const caStateSchema: z.ZodType<CaState> = z.object({
  rootPem: z.string(),
  rootKeyPem: z.string(),
  rotation: z
    .object({
      rootPem: z.string(),
      rootKeyPem: z.string(),
      crossSignedPem: z.string(),
      startedAtMs: z.number(),
    })
    .exactOptional(),
  retired: z
    .array(z.object({ rootPem: z.string(), crossSignedPem: z.string(), retiredAtMs: z.number() }))
    .exactOptional(),
  forceRotate: z.int(),
});

/** Returns `undefined` if `value` is no valid CA state. */
export function parseCaState(value: unknown): CaState | undefined {
  return caStateSchema.safeParse(value).data;
}
