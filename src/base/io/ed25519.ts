import { createPrivateKey, createPublicKey, type KeyObject } from 'node:crypto';

/** Prefixes of PKCS #8 and SubjectPublicKeyInfo for Ed25519 (RFC 8410); 32 bytes of key follow. */
const PRIVATE_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex');
const PUBLIC_PREFIX = Buffer.from('302a300506032b6570032100', 'hex');

/** @param seed Ed25519 private key, 32 bytes. */
export function privateKeyOf(seed: Uint8Array): KeyObject {
  return createPrivateKey({
    key: Buffer.concat([PRIVATE_PREFIX, seed]),
    format: 'der',
    type: 'pkcs8',
  });
}

/** The public key, 32 bytes. */
export function rawPublicKeyOf(seed: Uint8Array): Buffer {
  const spki = createPublicKey(privateKeyOf(seed)).export({ format: 'der', type: 'spki' });
  return spki.subarray(PUBLIC_PREFIX.length);
}

export function spkiOf(rawPublicKey: Uint8Array): Buffer {
  return Buffer.concat([PUBLIC_PREFIX, rawPublicKey]);
}
