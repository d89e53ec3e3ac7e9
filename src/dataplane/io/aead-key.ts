import { createSecretKey } from 'node:crypto';
import { AEAD_TAG_BYTES, decryptAead, encryptAead } from '../../base/io/aead.js';
import { type EncryptionKey, KEY_SALT_BYTES, KEY_SECRET_BYTES } from '../core/encryption.js';
import { ENCRYPTED_HEADER_BYTES } from '../wire/encrypted.js';
import type { NativeBinding, NativeCipher } from './native-binding.js';

const KEY_ID_BYTES = 3;
const SHAPE = { headerBytes: ENCRYPTED_HEADER_BYTES, authenticatedBytes: ENCRYPTED_HEADER_BYTES };

/** AES-256-GCM for datagrams as in wire/encrypted.ts: 12 authenticated bytes that end with the counter, text, tag. */
export interface AeadKey {
  /** Fills `datagram` after its header. */
  encrypt(datagram: Buffer, plain: Uint8Array): void;
  /** @param datagram At least header and tag; it is not changed. @returns `undefined` if authentication fails. */
  decrypt(datagram: Buffer): Buffer | undefined;
  /** Frees native memory. */
  close(): void;
}

/** @param native Keeps a cipher context per key, where `node:crypto` needs one per datagram. */
export function openAeadKey(key: EncryptionKey, native?: NativeBinding): AeadKey {
  if (native?.canEncrypt()) return openNatively(key, native);
  const secret = createSecretKey(key.secret);
  const nonceOf = (datagram: Buffer) =>
    Buffer.concat([key.salt, datagram.subarray(KEY_SALT_BYTES, ENCRYPTED_HEADER_BYTES)]);
  return {
    encrypt: (datagram, plain) => encryptAead(datagram, SHAPE, secret, nonceOf(datagram), plain),
    decrypt: (datagram) => decryptAead(datagram, SHAPE, secret, nonceOf(datagram)),
    close() {},
  };
}

/** As `EncryptionKey` in native/packets/encryption.h. */
export function packKey({ id, secret, salt }: EncryptionKey): Buffer {
  const packed = Buffer.alloc(KEY_ID_BYTES + KEY_SECRET_BYTES + KEY_SALT_BYTES);
  packed.writeUIntBE(id, 0, KEY_ID_BYTES);
  packed.set(secret, KEY_ID_BYTES);
  packed.set(salt, KEY_ID_BYTES + KEY_SECRET_BYTES);
  return packed;
}

function openNatively(key: EncryptionKey, native: NativeBinding): AeadKey {
  let encrypting: NativeCipher | undefined;
  let decrypting: NativeCipher | undefined;
  return {
    encrypt(datagram, plain) {
      encrypting ??= native.openCipher(packKey(key), 1);
      native.encrypt(encrypting, datagram, plain);
    },
    decrypt(datagram) {
      decrypting ??= native.openCipher(packKey(key), 0);
      const copy = Buffer.from(datagram);
      return native.decrypt(decrypting, copy) === 1
        ? copy.subarray(ENCRYPTED_HEADER_BYTES, -AEAD_TAG_BYTES)
        : undefined;
    },
    close() {
      for (const cipher of [encrypting, decrypting]) if (cipher) native.closeCipher(cipher);
      encrypting = undefined;
      decrypting = undefined;
    },
  };
}
