import { createSecretKey, type KeyObject, randomBytes } from 'node:crypto';
import { assert } from '../../base/assert.ts';
import { AEAD_TAG_BYTES, decryptAead, encryptAead } from '../../base/io/aead.ts';

/** A gossip key, distributed by the managers. */
export interface GossipKey {
  /** 0 to 255; identifies the key in each packet. */
  readonly id: number;
  /** 32 bytes. */
  readonly secret: Uint8Array;
}

/** The previous, current and next key. */
export const GOSSIP_KEYS_MAX = 3;
export const KEY_BYTES = 32;

/**
 * A packet under the ring: AES-256-GCM with the first two bytes as additional authenticated data.
 *
 *   0        1        2              14                    length - 16
 *  +--------+--------+--------------+---------------------+----------------+
 *  |  0x51  | key id |    nonce     | encrypted packet ...|      tag       |
 *  +--------+--------+--------------+---------------------+----------------+
 *
 * There is no replay protection, as repeated messages are harmless: updates are ordered by incarnation,
 * and acks are matched by sequence numbers that are not reused.
 */
const MAGIC = 0x51;
const NONCE_OFFSET = 2;
export const NONCE_BYTES = 12;
const HEADER_BYTES = NONCE_OFFSET + NONCE_BYTES;

/** Size of header and tag. */
export const ENCRYPTION_BYTES = HEADER_BYTES + AEAD_TAG_BYTES;

/** Drop reasons, also the names of their counters. */
export type DecryptDrop = 'seal_truncated' | 'seal_version' | 'seal_key_unknown' | 'seal_broken';

/**
 * Several processes use each key, so nonces must be unique across them. A nonce is a random 32-bit prefix and a 64-bit
 * counter with a random start. They repeat only if two processes draw the same prefix, and starts closer together than
 * the number of packets that they send.
 */
export class NonceSource {
  readonly #nonce = randomBytes(NONCE_BYTES);
  #counter = this.#nonce.readBigUInt64BE(NONCE_BYTES - 8);

  /** The result is valid until the next call. */
  next(): Buffer {
    this.#counter = BigInt.asUintN(64, this.#counter + 1n);
    this.#nonce.writeBigUInt64BE(this.#counter, NONCE_BYTES - 8);
    return this.#nonce;
  }
}

interface KeyRing {
  readonly primaryId: number;
  readonly primary: KeyObject;
  readonly byId: ReadonlyMap<number, KeyObject>;
}

function ringOf(keys: readonly GossipKey[]): KeyRing {
  const [first] = keys;
  assert(first !== undefined && keys.length <= GOSSIP_KEYS_MAX, `one to ${GOSSIP_KEYS_MAX} keys`);
  const byId = new Map<number, KeyObject>();
  for (const { id, secret } of keys) {
    assert(Number.isInteger(id) && id >= 0 && id <= 255, 'a key id is one byte');
    assert(secret.length === KEY_BYTES, `a key is ${KEY_BYTES} bytes`);
    byId.set(id, createSecretKey(secret));
  }
  return { primaryId: first.id, primary: byId.get(first.id) as KeyObject, byId };
}

/** Encrypts gossip datagrams under the ring, for releases up to 0.8. It accepts several keys, to allow key rotation. */
export class PacketCipher {
  #ring: KeyRing;
  readonly #nonces = new NonceSource();

  /** @param keys The first one encrypts, all decrypt. */
  constructor(keys: readonly GossipKey[]) {
    this.#ring = ringOf(keys);
  }

  setKeys(keys: readonly GossipKey[]): void {
    this.#ring = ringOf(keys);
  }

  encrypt(plain: Uint8Array): Buffer {
    const datagram = Buffer.allocUnsafe(plain.length + ENCRYPTION_BYTES);
    datagram.writeUInt8(MAGIC, 0);
    datagram.writeUInt8(this.#ring.primaryId, 1);
    const nonce = this.#nonces.next();
    datagram.set(nonce, NONCE_OFFSET);
    const aad = datagram.subarray(0, NONCE_OFFSET);
    encryptAead(datagram, HEADER_BYTES, this.#ring.primary, nonce, aad, [plain]);
    return datagram;
  }

  /** Checks the header without decryption. */
  precheck(datagram: Buffer): DecryptDrop | undefined {
    if (datagram.length < ENCRYPTION_BYTES) return 'seal_truncated';
    if (datagram.readUInt8(0) !== MAGIC) return 'seal_version';
    return this.#ring.byId.has(datagram.readUInt8(1)) ? undefined : 'seal_key_unknown';
  }

  /** Never throws. */
  decrypt(datagram: Buffer): Buffer | DecryptDrop {
    const drop = this.precheck(datagram);
    if (drop !== undefined) return drop;
    const key = this.#ring.byId.get(datagram.readUInt8(1)) as KeyObject;
    const nonce = datagram.subarray(NONCE_OFFSET, HEADER_BYTES);
    const aad = datagram.subarray(0, NONCE_OFFSET);
    return decryptAead(key, nonce, aad, datagram.subarray(HEADER_BYTES)) ?? 'seal_broken';
  }
}
