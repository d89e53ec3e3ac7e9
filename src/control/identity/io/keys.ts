import { sign } from 'node:crypto';
import { privateKeyOf, rawPublicKeyOf, verifierOf } from '../../../base/io/ed25519.ts';
import { type CertificateRequest, requestStatement } from '../wire/ca-messages.ts';

const KEY_BYTES = 32;

export function makeRequest(seed: Uint8Array, caDigest: string): CertificateRequest {
  const publicKey = rawPublicKeyOf(seed).toString('base64');
  const statement = Buffer.from(requestStatement(caDigest, publicKey));
  return { publicKey, proof: sign(null, statement, privateKeyOf(seed)).toString('base64') };
}

/** Verifies the proof of possession. @returns The public key, 32 bytes; `undefined` if invalid. */
export function checkRequest(request: CertificateRequest, caDigest: string): Buffer | undefined {
  const raw = Buffer.from(request.publicKey, 'base64');
  if (raw.length !== KEY_BYTES) return undefined;
  // The signed text has the canonical base64, whatever `request` contains.
  const statement = Buffer.from(requestStatement(caDigest, raw.toString('base64')));
  const proof = Buffer.from(request.proof, 'base64');
  return verifierOf(raw)(statement, proof) ? raw : undefined;
}
