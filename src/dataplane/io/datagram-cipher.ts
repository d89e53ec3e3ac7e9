import { assert } from '../../base/assert.ts';
import { MultiMap } from '../../base/collections.ts';
import { compareFields } from '../../base/compare-fields.ts';
import {
  DECRYPTION_KEYS_MAX,
  type EncryptionKey,
  type EncryptionKeys,
  KEY_SALT_BYTES,
  KEY_SECRET_BYTES,
  ReplayWindow,
} from '../core/encryption.ts';
import {
  ENCRYPTION_OVERHEAD_BYTES,
  encodeEncryptedHeader,
  readKeyId,
  readNonceCounter,
} from '../wire/encrypted.ts';
import { encodeVxlanHeader, VXLAN_HEADER_BYTES } from '../wire/vxlan.ts';
import { type AeadKey, openAeadKey } from './aead-key.ts';
import type { WindowedKey } from './replay-marks.ts';
import type { StatsCounter } from './stats.ts';

/** Drop reasons; each is also the name of a driver's counter. */
type DecryptDrop =
  'openTruncatedDrops' | 'openUnknownKeyDrops' | 'openBadTagDrops' | 'openReplayedDrops';

export interface Decrypted {
  /** Index of the sending VTEP plus 1, as in `PacketBatch.rowVtep`. */
  readonly vtep: number;
  /** The VXLAN datagram. */
  readonly payload: Buffer;
}

interface SendingKey {
  readonly key: EncryptionKey;
  readonly secret: AeadKey;
  counter: bigint;
}

interface ReceivingKey {
  readonly key: EncryptionKey;
  readonly secret: AeadKey;
  readonly vtep: number;
  readonly window: ReplayWindow;
}

interface Peer {
  readonly sending: SendingKey;
  readonly receiving: readonly ReceivingKey[];
}

/**
 * Encrypts and decrypts datagrams for the drivers written in TypeScript; native/packets/encryption.cc is
 * the native counterpart.
 *
 * A nonce must never be used twice with a key. Each key has its own counter; when a key is added, the
 * counter starts after all counters that this process has used, in case the key was used before.
 */
export class DatagramCipher {
  readonly #peers = new Map<number, Peer>();
  /** The map's key is the key id. */
  readonly #receiving = new MultiMap<number, ReceivingKey>();
  #first: bigint | undefined;
  #allowed = 0;
  #used = 0;

  /** See `PacketIo.allowNonces`. */
  allow(first: bigint, count: number): void {
    if (this.#first !== undefined && this.#first !== first) {
      assert(first >= this.#first + BigInt(this.#used), 'a new range is above the last one');
      this.#used = 0;
      for (const { sending } of this.#peers.values()) sending.counter = first;
    }
    this.#first = first;
    this.#allowed = count;
  }

  /** See `PacketIo.setKeys`. */
  setKeys(vtep: number, keys: EncryptionKeys | undefined): void {
    const previous = this.#peers.get(vtep);
    for (const one of previous?.receiving ?? []) this.#receiving.set(one.key.id, one, false);
    this.#peers.delete(vtep);
    if (keys === undefined) return;
    assert(keys.decrypt.length <= DECRYPTION_KEYS_MAX, 'the number of keys is limited');
    assert(this.#first !== undefined, 'nonces are allowed before keys are set');
    const sending =
      previous !== undefined && isSame(previous.sending.key, keys.encrypt)
        ? previous.sending
        : { ...secretOf(keys.encrypt), counter: this.#first + BigInt(this.#used) };
    // Existing keys keep their replay window.
    const receiving = keys.decrypt.map(
      (key) =>
        previous?.receiving.find((one) => isSame(one.key, key)) ?? {
          ...secretOf(key),
          vtep,
          window: new ReplayWindow(),
        },
    );
    this.#peers.set(vtep, { sending, receiving });
    for (const one of receiving) this.#receiving.set(one.key.id, one);
  }

  allReceiveKeys(): readonly WindowedKey[] {
    return [...this.#peers.values()].flatMap(({ receiving }) => receiving);
  }

  /**
   * Encapsulates and encrypts a frame, and counts the result.
   *
   * @returns `undefined` if the VTEP has no key or no nonces are left.
   */
  encrypt(vtep: number, vni: number, frame: Uint8Array, stats: StatsCounter): Buffer | undefined {
    const peer = this.#peers.get(vtep);
    if (peer === undefined || this.#used >= this.#allowed) {
      stats.add('sealDrops', 1);
      return undefined;
    }
    const { sending } = peer;
    const { counter } = sending;
    sending.counter += 1n;
    this.#used += 1;
    const payload = Buffer.allocUnsafe(VXLAN_HEADER_BYTES + frame.length);
    encodeVxlanHeader(new DataView(payload.buffer, payload.byteOffset, payload.length), 0, vni);
    payload.set(frame, VXLAN_HEADER_BYTES);
    const datagram = Buffer.allocUnsafe(payload.length + ENCRYPTION_OVERHEAD_BYTES);
    const view = new DataView(datagram.buffer, datagram.byteOffset, datagram.length);
    encodeEncryptedHeader(view, 0, sending.key.id, counter);
    sending.secret.encrypt(datagram, payload);
    stats.add('datagramsSealed', 1);
    return datagram;
  }

  /** Decrypts a datagram, and counts the result. Never throws. */
  decrypt(datagram: Buffer, stats: StatsCounter): Decrypted | undefined {
    const result = this.#decrypt(datagram);
    if (typeof result === 'string') {
      stats.add(result, 1);
      return undefined;
    }
    stats.add('datagramsOpened', 1);
    return result;
  }

  #decrypt(datagram: Buffer): Decrypted | DecryptDrop {
    if (datagram.length < ENCRYPTION_OVERHEAD_BYTES + VXLAN_HEADER_BYTES)
      return 'openTruncatedDrops';
    const view = new DataView(datagram.buffer, datagram.byteOffset, datagram.length);
    const candidates = this.#receiving.get(readKeyId(view, 0));
    if (candidates.size === 0) return 'openUnknownKeyDrops';
    const counter = readNonceCounter(view, 0);
    let drop: DecryptDrop = 'openReplayedDrops';
    for (const { secret, vtep, window } of candidates) {
      if (!window.isNew(counter)) continue;
      drop = 'openBadTagDrops';
      const payload = secret.decrypt(datagram);
      if (payload === undefined) continue;
      window.accept(counter);
      return { vtep: vtep + 1, payload };
    }
    return drop;
  }
}

function secretOf(key: EncryptionKey): { readonly key: EncryptionKey; readonly secret: AeadKey } {
  assert(key.secret.length === KEY_SECRET_BYTES, 'the secret has 32 bytes');
  assert(key.salt.length === KEY_SALT_BYTES, 'the salt has 4 bytes');
  return { key, secret: openAeadKey(key) };
}

/** The secret identifies a key: it keeps its counter and its replay window. */
const isSame = compareFields<EncryptionKey>({
  id: 'value',
  secret: (a, b) => Buffer.compare(a, b) === 0,
  salt: 'ignored',
  cipher: 'ignored',
});
