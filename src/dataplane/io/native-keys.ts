import { setOrDelete } from '../../base/collections.ts';
import {
  CIPHER_BACKENDS,
  CIPHERS,
  type CipherBackend,
  type EncryptionKey,
  type EncryptionKeys,
  KEY_SALT_BYTES,
  KEY_SECRET_BYTES,
} from '../core/encryption.ts';
import type { KeysHandle, NativeBinding } from './native-binding.ts';
import type { WindowedKey } from './replay-marks.ts';

const KEY_ID_BYTES = 3;
const NO_TAG = new Uint8Array(0);

/**
 * Keys with their nonce counters and replay windows, kept in the addon (native/packets/encryption.h). The driver and
 * TypeScript both encrypt through this table, so each key has one counter.
 */
export class NativeKeys {
  readonly handle: KeysHandle;
  readonly #native: NativeBinding;
  readonly #lane: number;
  readonly #receiveKeys = new Map<number, readonly WindowedKey[]>();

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

  /** Keys that stay keep their counter or replay window. @param tag The peer's, for envelopes. */
  setKeys(index: number, keys: EncryptionKeys | undefined, tag: Uint8Array = NO_TAG): void {
    const all = keys === undefined ? [] : [keys.encrypt, ...keys.decrypt];
    const packed = Buffer.concat(all.map((key) => packKey(key, this.#lane)));
    this.#native.setKeys(this.handle, index, packed, tag);
    const windowed = keys?.decrypt.map((key, at) => ({ key, window: this.#window(index, at) }));
    setOrDelete(this.#receiveKeys, index, windowed);
  }

  /** Uses no key until it is set again. */
  suspend(): void {
    this.#native.suspendKeys(this.handle);
  }

  receiveKeys(index: number): readonly WindowedKey[] {
    return this.#receiveKeys.get(index) ?? [];
  }

  allReceiveKeys(): readonly WindowedKey[] {
    return [...this.#receiveKeys.values()].flat();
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

  #window(index: number, position: number): WindowedKey['window'] {
    const native = this.#native;
    const { handle } = this;
    return {
      get newest() {
        return native.newestCounter(handle, index, position);
      },
      refuseUpTo: (counter) => native.refuseCounters(handle, index, position, counter),
    };
  }
}

/** Packs a key in the layout of `EncryptionKey` in native/packets/cipher.h. */
function packKey(
  { id, secret, salt, cipher = 'aes-256-gcm' }: EncryptionKey,
  lane: number,
): Buffer {
  const packed = Buffer.alloc(KEY_ID_BYTES + KEY_SECRET_BYTES + KEY_SALT_BYTES + 1);
  packed.writeUIntBE(id, 0, KEY_ID_BYTES);
  packed.set(secret, KEY_ID_BYTES);
  packed.set(salt, KEY_ID_BYTES + KEY_SECRET_BYTES);
  packed.writeUInt8((salt[0] as number) ^ lane, KEY_ID_BYTES + KEY_SECRET_BYTES);
  packed.writeUInt8(CIPHERS.indexOf(cipher), packed.length - 1);
  return packed;
}
