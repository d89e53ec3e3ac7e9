import { createHash } from 'node:crypto';
import type { EncryptionKey } from '../core/encryption.ts';

export const FINGERPRINT_BYTES = 12;

const fingerprints = new WeakMap<EncryptionKey, string>();

/** Identifies a key by a hash of its secret, in base64url. It may be kept after the key has been erased. */
export function fingerprintOf(key: EncryptionKey): string {
  return fingerprints.getOrInsertComputed(key, () => {
    const hash = createHash('sha256').update('shoal replay mark\0').update(key.secret).digest();
    return hash.toString('base64url', 0, FINGERPRINT_BYTES);
  });
}
