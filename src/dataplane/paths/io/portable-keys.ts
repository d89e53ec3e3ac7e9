import { type EncryptionKey, type EncryptionKeys, ReplayWindow } from '../../core/encryption.ts';
import { type AeadKey, openAeadKey, type WindowedKey } from '../../io/index.ts';
import {
  AUTHENTICATED_OFFSET,
  COUNTER_OFFSET,
  ENVELOPE_HEADER_BYTES,
  ENVELOPE_MARKER,
  ENVELOPE_OVERHEAD_BYTES,
  KEY_ID_OFFSET,
  PORT_BIT_OFFSET,
  SENDER_OFFSET,
} from '../wire/envelope.ts';

interface Key {
  readonly key: EncryptionKey;
  readonly aead: AeadKey;
}

interface Peer {
  counter: bigint;
  readonly sending: Key;
  readonly receiving: readonly (Key & { readonly window: ReplayWindow })[];
}

/** `NativeKeys` for envelopes, with `node:crypto`. Nonces follow the rules of `DatagramCipher`. */
export class PortableKeys {
  readonly #ownTag: Uint8Array;
  readonly #peers = new Map<number, Peer>();
  #first = 0n;
  #allowed = 0;
  #used = 0;

  constructor(ownTag: Uint8Array) {
    this.#ownTag = ownTag;
  }

  allowNonces(first: bigint, count: number): void {
    if (first !== this.#first) {
      this.#used = 0;
      for (const peer of this.#peers.values()) peer.counter = first;
    }
    this.#first = first;
    this.#allowed = count;
  }

  setKeys(index: number, keys: EncryptionKeys | undefined): void {
    const previous = this.#peers.get(index);
    this.#peers.delete(index);
    if (keys === undefined) return;
    const receiving = keys.decrypt.map(
      (key) =>
        previous?.receiving.find((old) => Buffer.compare(old.key.secret, key.secret) === 0) ?? {
          key,
          aead: openAeadKey(key),
          window: new ReplayWindow(),
        },
    );
    this.#peers.set(index, {
      counter: previous?.counter ?? this.#first + BigInt(this.#used),
      sending: { key: keys.encrypt, aead: openAeadKey(keys.encrypt) },
      receiving,
    });
  }

  receiveKeys(index: number): readonly WindowedKey[] {
    return this.#peers.get(index)?.receiving ?? [];
  }

  encrypt(index: number, envelope: Buffer): boolean {
    const peer = this.#peers.get(index);
    if (peer === undefined || this.#used >= this.#allowed) return false;
    envelope[0] = ENVELOPE_MARKER;
    envelope[KEY_ID_OFFSET] = peer.sending.key.id & 0xff;
    envelope.writeUInt16BE(0, PORT_BIT_OFFSET);
    envelope.set(this.#ownTag, SENDER_OFFSET);
    envelope.writeBigUInt64BE(peer.counter, COUNTER_OFFSET);
    peer.counter += 1n;
    this.#used += 1;
    peer.sending.aead.encrypt(envelope.subarray(AUTHENTICATED_OFFSET), messageOf(envelope));
    return true;
  }

  decrypt(index: number, envelope: Buffer, lastIndex = index): boolean {
    for (let at = index; at <= lastIndex; at++) if (this.#decrypt(at, envelope)) return true;
    return false;
  }

  #decrypt(index: number, envelope: Buffer): boolean {
    const counter = envelope.readBigUInt64BE(COUNTER_OFFSET);
    for (const { key, aead, window } of this.#peers.get(index)?.receiving ?? []) {
      if ((key.id & 0xff) !== envelope[KEY_ID_OFFSET]) continue;
      const message = aead.decrypt(envelope.subarray(AUTHENTICATED_OFFSET));
      if (message === undefined) continue;
      envelope.set(message, ENVELOPE_HEADER_BYTES);
      return window.accept(counter);
    }
    return false;
  }
}

/** The bytes between header and tag, as a view. */
export function messageOf(envelope: Buffer): Buffer {
  return envelope.subarray(ENVELOPE_HEADER_BYTES, ENVELOPE_HEADER_BYTES - ENVELOPE_OVERHEAD_BYTES);
}
