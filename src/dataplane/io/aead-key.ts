import { createSecretKey } from 'node:crypto';
import { decryptAead, encryptAead } from '../../base/io/aead.ts';
import { type EncryptionKey, KEY_SALT_BYTES } from '../core/encryption.ts';
import { ENCRYPTED_HEADER_BYTES } from '../wire/encrypted.ts';

const TEXT = ENCRYPTED_HEADER_BYTES;
const headerOf = (datagram: Buffer) => datagram.subarray(0, TEXT);

/** Encrypts datagrams as in wire/encrypted.ts: 12 authenticated bytes that end with the counter, text, tag. */
export interface AeadKey {
  /** Fills `datagram` after its header. */
  encrypt(datagram: Buffer, plain: Uint8Array): void;
  /** @param datagram At least header and tag; it is not changed. @returns `undefined` if authentication fails. */
  decrypt(datagram: Buffer): Buffer | undefined;
}

export function openAeadKey(key: EncryptionKey): AeadKey {
  const secret = createSecretKey(key.secret);
  const nonceOf = (datagram: Buffer) =>
    Buffer.concat([key.salt, datagram.subarray(KEY_SALT_BYTES, TEXT)]);
  return {
    encrypt: (datagram, plain) =>
      encryptAead(
        datagram,
        TEXT,
        secret,
        nonceOf(datagram),
        headerOf(datagram),
        [plain],
        key.cipher,
      ),
    decrypt: (datagram) =>
      decryptAead(
        secret,
        nonceOf(datagram),
        headerOf(datagram),
        datagram.subarray(TEXT),
        key.cipher,
      ),
  };
}
