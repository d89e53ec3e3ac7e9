import * as z from 'zod';
import type { Parsed } from '../../../base/parsed.ts';
import { clusterIdSchema, nodeIdSchema } from '../../../model/value-schemas.ts';
import { controlAddressSchema, registrationSchema, roleSchema } from '../../wire/model.ts';
import { refusalSchema } from '../../wire/refusal.ts';

/** The text to sign. Bound to one swarm and distinct from other uses of the node's key. */
export function requestStatement(caDigest: string, publicKey: string): string {
  return `shoal certificate request 1\n${caDigest}\n${publicKey}\n`;
}

const PEM_CHARS_MAX = 16_384;
const pemSchema = z.string().max(PEM_CHARS_MAX);
/** A public key with a proof of possession, in place of a PKCS #10 request. */
const requestSchema = z.object({
  /** Ed25519, 32 bytes, base64. */
  publicKey: z.string().length(44),
  /** Signature over `requestStatement`, base64. */
  proof: z.string().length(88),
});

const caRequestSchema = z.union([
  z.object({ kind: z.literal('ca_get') }),
  z.object({
    kind: z.literal('join'),
    token: z.string().max(256),
    request: requestSchema,
    registration: registrationSchema,
  }),
  /** Authenticated with the current certificate; the key must be the same. */
  z.object({ kind: z.literal('renew'), request: requestSchema }),
]);

const caReplySchema = z.union([
  /** All root CAs of the swarm; a joining node trusts the one that its token names. */
  z.object({
    kind: z.literal('ca'),
    caPem: pemSchema,
    nowMs: z.number().exactOptional(),
    era: z.int().min(0).exactOptional(),
  }),
  z.object({
    kind: z.literal('certificate'),
    nodeId: nodeIdSchema,
    clusterId: clusterIdSchema,
    role: roleSchema,
    /** The node's certificate and its intermediates. */
    certPem: pemSchema,
    /** All root CAs to trust from now on. */
    caPem: pemSchema,
    managers: z.array(controlAddressSchema).max(64),
  }),
  z.object({ kind: z.literal('refused'), refusal: refusalSchema }),
]);

export type CertificateRequest = Parsed<typeof requestSchema>;
export type CaRequest = Parsed<typeof caRequestSchema>;
export type CaReply = Parsed<typeof caReplySchema>;

/** Returns `undefined` if `value` is not a valid request. */
export function parseCaRequest(value: unknown): CaRequest | undefined {
  return caRequestSchema.safeParse(value).data;
}

export function parseCaReply(value: unknown): CaReply | undefined {
  return caReplySchema.safeParse(value).data;
}
