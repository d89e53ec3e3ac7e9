import { createPublicKey, sign, verify } from 'node:crypto';
import { privateKeyOf, rawPublicKeyOf, spkiOf } from '../../../base/io/ed25519.js';
import { type CertificateRequest, requestStatement } from '../wire/ca-messages.js';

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
  try {
    const key = createPublicKey({ key: spkiOf(raw), format: 'der', type: 'spki' });
    // The signed text has the canonical base64, whatever `request` contains.
    const statement = Buffer.from(requestStatement(caDigest, raw.toString('base64')));
    const proven = verify(null, statement, key, Buffer.from(request.proof, 'base64'));
    return proven ? raw : undefined;
  } catch {
    return undefined;
  }
}
