import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';
import { NONCE_BYTES, WAL_ENCRYPTION_OVERHEAD_BYTES, WAL_TAG_BYTES } from '../../wire/wal-frame.js';

/** A data encryption key of this manager. */
export interface StorageKey {
  /** 16 hexadecimal digits. */
  readonly id: string;
  /** 32 bytes. */
  readonly secret: Uint8Array;
}

export interface KeySource {
  /** Key for new files. @throws RaftStorageError RAFT_STORAGE_LOCKED */
  currentKey(): StorageKey;
  keyById(id: string): StorageKey | undefined;
}

/** Key of one file, derived from the data key and the file's random salt. A counter can then serve as nonce. */
export function fileKey(key: StorageKey, salt: Uint8Array, purpose: string): Buffer {
  return Buffer.from(hkdfSync('sha256', key.secret, salt, `shoal ${purpose}`, 32));
}

/** Encrypts with AES-256-GCM. @returns A random nonce, ciphertext and tag. */
export function encrypt(key: Uint8Array, aad: Uint8Array, plain: Uint8Array): Buffer {
  const target = Buffer.allocUnsafe(plain.length + WAL_ENCRYPTION_OVERHEAD_BYTES);
  const nonce = randomBytes(NONCE_BYTES);
  nonce.copy(target);
  encryptInto(target, NONCE_BYTES, key, nonce, aad, [plain]);
  return target;
}

/** Reverses `encrypt`. @returns `undefined` if the key or `aad` is wrong, or the bytes are damaged. */
export function decrypt(key: Uint8Array, aad: Uint8Array, encrypted: Buffer): Buffer | undefined {
  const nonce = encrypted.subarray(0, NONCE_BYTES);
  return decryptWithNonce(key, nonce, aad, encrypted.subarray(NONCE_BYTES));
}

/** Writes ciphertext and tag to `target`. */
export function encryptInto(
  target: Buffer,
  offset: number,
  key: Uint8Array,
  nonce: Uint8Array,
  aad: Uint8Array,
  plain: readonly Uint8Array[],
): void {
  const cipher = createCipheriv('aes-256-gcm', key, nonce, { authTagLength: WAL_TAG_BYTES });
  cipher.setAAD(aad);
  let at = offset;
  for (const part of plain) {
    target.set(cipher.update(part), at);
    at += part.length;
  }
  cipher.final();
  target.set(cipher.getAuthTag(), at);
}

/** @param encrypted Ciphertext and tag. */
export function decryptWithNonce(
  key: Uint8Array,
  nonce: Uint8Array,
  aad: Uint8Array,
  encrypted: Uint8Array,
): Buffer | undefined {
  if (encrypted.length < WAL_TAG_BYTES) return undefined;
  const decipher = createDecipheriv('aes-256-gcm', key, nonce, { authTagLength: WAL_TAG_BYTES });
  decipher.setAAD(aad);
  decipher.setAuthTag(encrypted.subarray(encrypted.length - WAL_TAG_BYTES));
  const plain = decipher.update(encrypted.subarray(0, encrypted.length - WAL_TAG_BYTES));
  try {
    decipher.final();
    return plain;
  } catch {
    return undefined;
  }
}

/** Nonce of a segment's frame: its counter. */
export function frameNonce(counter: number): Buffer {
  const nonce = Buffer.alloc(NONCE_BYTES);
  nonce.writeUInt32BE(counter, NONCE_BYTES - 4);
  return nonce;
}
