import { hkdfSync } from 'node:crypto';
import {
  type CipherName,
  type EncryptionKey,
  type EncryptionKeys,
  KEY_SALT_BYTES,
  KEY_SECRET_BYTES,
} from '../core/encryption.ts';

/** A key shared by all members of the swarm. */
export interface RingKey {
  readonly secret: Uint8Array;
}

const LABEL = 'shoal sealed vxlan 1';
const PRIVATE_LABEL = 'shoal private vxlan 1';
const AGREED_LABEL = 'shoal agreed key 1';
const ID_BYTES = 3;

/**
 * Derives the pair keys between this node and a peer (HKDF, RFC 5869): one per direction and ring key. They
 * depend on both node ids, which are never reused, so a node that takes over a peer's address gets
 * other keys.
 *
 * @param ring The first key encrypts, all keys decrypt.
 * @param label Separates the keys of different protocols.
 */
export function deriveEncryptionKeys(
  ring: readonly RingKey[],
  self: string,
  peer: string,
  label = LABEL,
): EncryptionKeys | undefined {
  const [first] = ring;
  if (first === undefined) return undefined;
  return {
    encrypt: derive(first, self, peer, label),
    decrypt: ring.map((key) => derive(key, peer, self, label)),
  };
}

/** Mixes two nodes' X25519 secret into a key that every holder of the ring can derive. */
export function derivePrivateKey({ secret }: EncryptionKey, pairSecret: Uint8Array): EncryptionKey {
  return expand(pairSecret, secret, PRIVATE_LABEL);
}

/** Derives a key from one direction's secret of a handshake (ADR 108). @param secret Hexadecimal. */
export function deriveAgreedKey(
  secret: string,
  use: 'vxlan' | 'envelope' | 'probe',
  cipher: CipherName = 'aes-256-gcm',
): EncryptionKey {
  const info = `${AGREED_LABEL}\0${use}\0${cipher}`;
  return { ...expand(Buffer.from(secret, 'hex'), new Uint8Array(0), info), cipher };
}

function derive({ secret }: RingKey, from: string, to: string, label: string): EncryptionKey {
  return expand(secret, new Uint8Array(0), `${label}\0${from}\0${to}`);
}

function expand(secret: Uint8Array, salt: Uint8Array, info: string): EncryptionKey {
  const bytes = KEY_SECRET_BYTES + KEY_SALT_BYTES + ID_BYTES;
  const derived = Buffer.from(hkdfSync('sha256', secret, salt, info, bytes));
  return {
    secret: derived.subarray(0, KEY_SECRET_BYTES),
    salt: derived.subarray(KEY_SECRET_BYTES, KEY_SECRET_BYTES + KEY_SALT_BYTES),
    id: derived.readUIntBE(KEY_SECRET_BYTES + KEY_SALT_BYTES, ID_BYTES),
  };
}
