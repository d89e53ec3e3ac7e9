import { createHash, createSecretKey, type KeyObject } from 'node:crypto';
import { decryptAead, encryptAead } from '../../../base/io/aead.js';
import { type EncryptionKey, KEY_SALT_BYTES, ReplayWindow } from '../../core/encryption.js';
import { deriveEncryptionKeys, type RingKey } from '../../io/index.js';
import type { EnvelopeCipher } from '../core/carrier.js';
import {
  COUNTER_OFFSET,
  ENVELOPE_HEADER_BYTES,
  ENVELOPE_MARKER,
  ENVELOPE_OVERHEAD_BYTES,
  KEY_ID_OFFSET,
  NODE_TAG_BYTES,
  PORT_BIT_OFFSET,
  SENDER_OFFSET,
} from '../wire/envelope.js';

const LABEL = 'shoal path 1';
const SHAPE = { headerBytes: ENVELOPE_HEADER_BYTES, authenticatedBytes: PORT_BIT_OFFSET };

interface Key {
  readonly id: number;
  readonly secret: KeyObject;
  /** Starts with the salt. */
  readonly nonce: Buffer;
}

interface Peer {
  readonly tag: number;
  counter?: bigint;
  /** Derived on first use, and again after the ring has changed. */
  sending?: Key | undefined;
  receiving: readonly (Key & { readonly window: ReplayWindow })[];
}

export function nodeTag(id: string): number {
  return createHash('sha256').update(id).digest().readUIntBE(0, NODE_TAG_BYTES);
}

/** One key per pair of nodes, direction and key of the swarm's ring. Nonces follow the rules of `DatagramCipher`. */
export class RingCipher implements EnvelopeCipher {
  readonly #self: string;
  readonly #ownTag: number;
  readonly #peers = new Map<string, Peer>();
  readonly #idsByTag = new Map<number, string>();
  #ring: readonly RingKey[] = [];
  #first = 0n;
  #allowed = 0;
  #used = 0;

  constructor(self: string) {
    this.#self = self;
    this.#ownTag = nodeTag(self);
  }

  /** As `PacketIo.allowNonces`. */
  allowNonces(first: bigint, count: number): void {
    this.#first = first;
    this.#allowed = count;
  }

  setRing(ring: readonly RingKey[]): void {
    this.#ring = ring;
    for (const peer of this.#peers.values()) peer.sending = undefined;
  }

  addPeer(id: string): void {
    if (this.#peers.has(id)) return;
    const tag = nodeTag(id);
    this.#peers.set(id, { tag, receiving: [] });
    this.#idsByTag.set(tag, id);
  }

  removePeer(id: string): void {
    this.#idsByTag.delete(this.tagOf(id));
    this.#peers.delete(id);
  }

  tagOf(node: string): number {
    return this.#peers.get(node)?.tag ?? nodeTag(node);
  }

  peerOf(tag: number): string | undefined {
    return this.#idsByTag.get(tag);
  }

  encrypt(id: string, message: Buffer): Buffer | undefined {
    const peer = this.#withKeys(id);
    if (peer?.sending === undefined || this.#used >= this.#allowed) return undefined;
    const counter = peer.counter ?? this.#first + BigInt(this.#used);
    peer.counter = counter + 1n;
    this.#used += 1;
    const envelope = Buffer.allocUnsafe(message.length + ENVELOPE_OVERHEAD_BYTES);
    envelope[0] = ENVELOPE_MARKER;
    envelope[KEY_ID_OFFSET] = peer.sending.id;
    envelope.writeUInt16BE(0, PORT_BIT_OFFSET);
    envelope.writeUIntBE(this.#ownTag, SENDER_OFFSET, NODE_TAG_BYTES);
    envelope.writeBigUInt64BE(counter, COUNTER_OFFSET);
    encryptAead(envelope, SHAPE, peer.sending.secret, nonceOf(peer.sending, envelope), message);
    return envelope;
  }

  decrypt(envelope: Buffer): ReturnType<EnvelopeCipher['decrypt']> {
    if (envelope.length <= ENVELOPE_OVERHEAD_BYTES) return undefined;
    const peer = this.peerOf(envelope.readUIntBE(SENDER_OFFSET, NODE_TAG_BYTES));
    if (peer === undefined) return undefined;
    const counter = envelope.readBigUInt64BE(COUNTER_OFFSET);
    for (const key of this.#withKeys(peer)?.receiving ?? []) {
      if (key.id !== envelope[KEY_ID_OFFSET]) continue;
      const message = decryptAead(envelope, SHAPE, key.secret, nonceOf(key, envelope));
      if (message !== undefined && key.window.accept(counter)) return { peer, message };
    }
    return undefined;
  }

  #withKeys(id: string): Peer | undefined {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.sending !== undefined) return peer;
    const keys = deriveEncryptionKeys(this.#ring, this.#self, id, LABEL);
    if (keys === undefined) return undefined;
    peer.sending = keyOf(keys.encrypt);
    // Keys that stay keep their replay window.
    peer.receiving = keys.decrypt.map(keyOf).map(
      (key) =>
        peer.receiving.find(({ secret }) => secret.equals(key.secret)) ?? {
          ...key,
          window: new ReplayWindow(),
        },
    );
    return peer;
  }
}

function keyOf({ id, secret, salt }: EncryptionKey): Key {
  const nonce = Buffer.alloc(KEY_SALT_BYTES + ENVELOPE_HEADER_BYTES - COUNTER_OFFSET);
  nonce.set(salt);
  return { id: id & 0xff, secret: createSecretKey(secret), nonce };
}

function nonceOf({ nonce }: Key, envelope: Buffer): Buffer {
  envelope.copy(nonce, KEY_SALT_BYTES, COUNTER_OFFSET, ENVELOPE_HEADER_BYTES);
  return nonce;
}
