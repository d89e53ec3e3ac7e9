import { hkdfSync } from 'node:crypto';
import { NONCE_BYTES } from '../../wire/wal-frame.ts';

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

/** Nonce of a segment's frame: its counter. */
export function frameNonce(counter: number): Buffer {
  // Pooled memory: V8 would have to move a small `Buffer.alloc` off its heap before OpenSSL can read it.
  const nonce = Buffer.allocUnsafe(NONCE_BYTES).fill(0);
  nonce.writeUInt32BE(counter, NONCE_BYTES - 4);
  return nonce;
}
