import {
  CIPHER_BACKENDS,
  CIPHERS,
  type CipherBackend,
  type EncryptionKey,
  type EncryptionKeys,
  KEY_SALT_BYTES,
  KEY_SECRET_BYTES,
  type ReplayMark,
} from '../core/encryption.ts';
import { FINGERPRINT_BYTES, fingerprintOf } from './key-fingerprint.ts';
import type { KeysHandle, NativeBinding } from './native-binding.ts';

const KEY_ID_BYTES = 3;
const MARK_BYTES = FINGERPRINT_BYTES + 8;
const NO_TAG = new Uint8Array(0);

/**
 * The addon's counterpart of `KeyTable` (native/packets/encryption.h). The driver and TypeScript both encrypt through
 * this table, so each key has one counter.
 */
export class NativeKeys {
  readonly handle: KeysHandle;
  readonly #native: NativeBinding;
  readonly #lane: number;

  /**
   * @param ownTag This node's tag, for envelopes. Default: the table is for encrypted datagrams.
   * @param backendLimit The fastest backend that may be used.
   * @param lane Each lane has its own marker and nonces under the same keys: see wire/encrypted.ts.
   */
  constructor(
    native: NativeBinding,
    ownTag: Uint8Array = NO_TAG,
    backendLimit: CipherBackend = 'direct',
    lane = 0,
  ) {
    this.#lane = lane;
    this.#native = native;
    this.handle = native.openKeys(ownTag, CIPHER_BACKENDS.indexOf(backendLimit), lane);
  }

  /** Allows a range of nonce counters: see `PacketIo.allowNonces`. */
  allowNonces(first: bigint, count: number): void {
    this.#native.allowNonces(this.handle, first, BigInt(count));
  }

  /** Points a row to these keys; `undefined` removes the row. @param tag The peer's, for envelopes. */
  setKeys(index: number, keys: EncryptionKeys | undefined, tag: Uint8Array = NO_TAG): void {
    const all = keys === undefined ? [] : [keys.encrypt, ...keys.decrypt];
    const packed = Buffer.concat(all.map((key) => packKey(key, this.#lane)));
    this.#native.setKeys(this.handle, index, packed, tag);
  }

  /** Uses no key until it is set again. */
  suspend(): void {
    this.#native.suspendKeys(this.handle);
  }

  /** See `PacketIo.replayMarks`. No lane may be running on this table. */
  replayMarks(): ReplayMark[] {
    const packed = this.#native.replayMarks(this.handle);
    return Array.from({ length: packed.length / MARK_BYTES }, (_, i) => {
      const mark = packed.subarray(i * MARK_BYTES);
      return {
        key: mark.toString('base64url', 0, FINGERPRINT_BYTES),
        counter: mark.readBigUInt64BE(FINGERPRINT_BYTES).toString(),
      };
    });
  }

  /** See `PacketIo.setReplayMarks`. */
  setReplayMarks(marks: readonly ReplayMark[]): void {
    const packed = Buffer.alloc(marks.length * MARK_BYTES);
    for (const [i, { key, counter }] of marks.entries()) {
      packed.write(key, i * MARK_BYTES, FINGERPRINT_BYTES, 'base64url');
      packed.writeBigUInt64BE(BigInt(counter), i * MARK_BYTES + FINGERPRINT_BYTES);
    }
    this.#native.setReplayMarks(this.handle, packed);
  }

  /** Writes header and tag around the text, and encrypts it in place. @returns False without a key or nonce. */
  encrypt(index: number, datagram: Uint8Array): boolean {
    return this.#native.encrypt(this.handle, index, datagram);
  }

  /** Decrypts in place. @returns Whether the datagram is under a key of this range of indexes, unmodified and new. */
  decrypt(index: number, datagram: Uint8Array, lastIndex = index): boolean {
    const found = this.#native.decrypt(this.handle, datagram);
    return found >= index && found <= lastIndex;
  }
}

/** Packs a key in the layout of `EncryptionKey` in native/packets/cipher.h. */
function packKey(key: EncryptionKey, lane: number): Buffer {
  const { id, secret, salt, cipher = 'aes-256-gcm' } = key;
  const saltAt = KEY_ID_BYTES + KEY_SECRET_BYTES;
  const cipherAt = saltAt + KEY_SALT_BYTES;
  const packed = Buffer.alloc(cipherAt + 1 + FINGERPRINT_BYTES);
  packed.writeUIntBE(id, 0, KEY_ID_BYTES);
  packed.set(secret, KEY_ID_BYTES);
  packed.set(salt, saltAt);
  packed.writeUInt8((salt[0] as number) ^ lane, saltAt);
  packed.writeUInt8(CIPHERS.indexOf(cipher), cipherAt);
  packed.write(fingerprintOf(key), cipherAt + 1, 'base64url');
  return packed;
}
