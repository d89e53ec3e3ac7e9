import * as z from 'zod';
import type { ClusterId, NodeId, NodeRole } from '../../../model/swarm-model.js';
import { clusterIdSchema, nodeIdSchema } from '../../../model/value-schemas.js';
import {
  type ControlAddress,
  controlAddressSchema,
  type NodeRegistration,
  registrationSchema,
  roleSchema,
} from '../../wire/model.js';
import { type Refusal, refusalSchema } from '../../wire/refusal.js';

/** A public key with a proof of possession, in place of a PKCS #10 request. */
export interface CertificateRequest {
  /** Ed25519, 32 bytes, base64. */
  readonly publicKey: string;
  /** Signature over `requestStatement`, base64. */
  readonly proof: string;
}

export type CaRequest =
  | { readonly kind: 'ca_get' }
  | {
      readonly kind: 'join';
      readonly token: string;
      readonly request: CertificateRequest;
      readonly registration: NodeRegistration;
    }
  /** Authenticated with the current certificate; the key must be the same. */
  | { readonly kind: 'renew'; readonly request: CertificateRequest };

export type CaReply =
  /** All root CAs of the swarm; a joining node trusts the one that its token names. */
  | { readonly kind: 'ca'; readonly caPem: string; readonly nowMs?: number }
  | {
      readonly kind: 'certificate';
      readonly nodeId: NodeId;
      readonly clusterId: ClusterId;
      readonly role: NodeRole;
      /** The node's certificate and its intermediates. */
      readonly certPem: string;
      /** All root CAs to trust from now on. */
      readonly caPem: string;
      readonly managers: readonly ControlAddress[];
    }
  | { readonly kind: 'refused'; readonly refusal: Refusal };

/** The text to sign. Bound to one swarm and distinct from other uses of the node's key. */
export function requestStatement(caDigest: string, publicKey: string): string {
  return `shoal certificate request 1\n${caDigest}\n${publicKey}\n`;
}

const PEM_CHARS_MAX = 16_384;
const pemSchema = z.string().max(PEM_CHARS_MAX);
const requestSchema: z.ZodType<CertificateRequest> = z.object({
  publicKey: z.string().length(44),
  proof: z.string().length(88),
});

const caRequestSchema: z.ZodType<CaRequest> = z.union([
  z.object({ kind: z.literal('ca_get') }),
  z.object({
    kind: z.literal('join'),
    token: z.string().max(256),
    request: requestSchema,
    registration: registrationSchema,
  }),
  z.object({ kind: z.literal('renew'), request: requestSchema }),
]);

const caReplySchema: z.ZodType<CaReply> = z.union([
  z.object({ kind: z.literal('ca'), caPem: pemSchema, nowMs: z.number().exactOptional() }),
  z.object({
    kind: z.literal('certificate'),
    nodeId: nodeIdSchema,
    clusterId: clusterIdSchema,
    role: roleSchema,
    certPem: pemSchema,
    caPem: pemSchema,
    managers: z.array(controlAddressSchema).max(64),
  }),
  z.object({ kind: z.literal('refused'), refusal: refusalSchema }),
]);

/** Returns `undefined` if `value` is no valid request. */
export function parseCaRequest(value: unknown): CaRequest | undefined {
  return caRequestSchema.safeParse(value).data;
}

export function parseCaReply(value: unknown): CaReply | undefined {
  return caReplySchema.safeParse(value).data;
}
