import { type CipherKey, createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';

/** Tag of AES-256-GCM (RFC 5116). */
export const AEAD_TAG_BYTES = 16;
const NONCE_BYTES = 12;
const CIPHER = 'aes-256-gcm';
const OPTIONS = { authTagLength: AEAD_TAG_BYTES };

/** Node's API is the same for both, although its type declarations have separate overloads. */
type Algorithm = typeof CIPHER | 'chacha20-poly1305';

/**
 * Writes the ciphertext of the parts, and then the tag, to `target`.
 *
 * @param nonce 12 bytes; never reuse one with the same key.
 * @param aad These bytes are only authenticated.
 */
export function encryptAead(
  target: Buffer,
  offset: number,
  key: CipherKey,
  nonce: Uint8Array,
  aad: Uint8Array,
  parts: readonly Uint8Array[],
  algorithm: Algorithm = CIPHER,
): void {
  const cipher = createCipheriv(algorithm as typeof CIPHER, key, nonce, OPTIONS);
  cipher.setAAD(aad);
  let at = offset;
  for (const part of parts) {
    target.set(cipher.update(part), at);
    at += part.length;
  }
  cipher.final();
  target.set(cipher.getAuthTag(), at);
}

/**
 * @param encrypted Ciphertext and tag.
 * @returns The plaintext; `undefined` if authentication fails.
 */
export function decryptAead(
  key: CipherKey,
  nonce: Uint8Array,
  aad: Uint8Array,
  encrypted: Uint8Array,
  algorithm: Algorithm = CIPHER,
): Buffer | undefined {
  const end = encrypted.length - AEAD_TAG_BYTES;
  if (end < 0) return undefined;
  const decipher = createDecipheriv(algorithm as typeof CIPHER, key, nonce, OPTIONS);
  decipher.setAAD(aad);
  decipher.setAuthTag(encrypted.subarray(end));
  const plain = decipher.update(encrypted.subarray(0, end));
  try {
    decipher.final();
  } catch {
    return undefined;
  }
  return plain;
}

/** Encrypts what is kept on a disk. @returns A random nonce, ciphertext and tag. */
export function encryptStored(key: CipherKey, aad: Uint8Array, plain: Uint8Array): Buffer {
  const nonce = randomBytes(NONCE_BYTES);
  const stored = Buffer.concat([nonce], NONCE_BYTES + plain.length + AEAD_TAG_BYTES);
  encryptAead(stored, NONCE_BYTES, key, nonce, aad, [plain]);
  return stored;
}

/** Reverses `encryptStored`. @returns `undefined` if the key or `aad` is wrong, or the bytes are damaged. */
export function decryptStored(key: CipherKey, aad: Uint8Array, stored: Buffer): Buffer | undefined {
  return decryptAead(key, stored.subarray(0, NONCE_BYTES), aad, stored.subarray(NONCE_BYTES));
}
