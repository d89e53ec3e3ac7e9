import { createHash } from 'node:crypto';
import { keyAgreement } from '../../../base/io/ed25519.js';
import { type EncryptionKey, type ReplayMark, ReplayWindow } from '../../core/encryption.js';
import {
  type AeadKey,
  applyReplayMarks,
  deriveEncryptionKeys,
  type loadNative,
  openAeadKey,
  type RingKey,
  readReplayMarks,
} from '../../io/index.js';
import type { EnvelopeCipher } from '../core/carrier.js';
import {
  AUTHENTICATED_OFFSET,
  COUNTER_OFFSET,
  ENVELOPE_MARKER,
  ENVELOPE_OVERHEAD_BYTES,
  KEY_ID_OFFSET,
  NODE_TAG_BYTES,
  PORT_BIT_OFFSET,
  SENDER_OFFSET,
} from '../wire/envelope.js';

const LABEL = 'shoal path 1';

interface Key {
  readonly id: number;
  readonly key: EncryptionKey;
  readonly aead: AeadKey;
}

interface Peer {
  readonly tag: number;
  readonly publicKey: Uint8Array;
  /** Computed on first use. */
  pairSecret?: Buffer | undefined;
  counter?: bigint;
  /** Of an earlier process, until the keys are derived. */
  marks?: readonly ReplayMark[] | undefined;
  /** Derived on first use, and again after the ring has changed. */
  sending?: Key | undefined;
  receiving: readonly (Key & { readonly window: ReplayWindow })[];
}

export interface PeerMarks {
  readonly peer: string;
  readonly marks: readonly ReplayMark[];
}

export function nodeTag(id: string): number {
  return createHash('sha256').update(id).digest().readUIntBE(0, NODE_TAG_BYTES);
}

/**
 * One key per pair of nodes, direction and key of the swarm's ring. It also depends on the private key of either node,
 * so that no relay can derive it. Nonces follow the rules of `DatagramCipher`.
 */
export class RingCipher implements EnvelopeCipher {
  readonly #self: string;
  readonly #native: ReturnType<typeof loadNative>;
  readonly #agree: ReturnType<typeof keyAgreement>;
  readonly #ownTag: number;
  readonly #peers = new Map<string, Peer>();
  readonly #idsByTag = new Map<number, string>();
  #ring: readonly RingKey[] = [];
  #first = 0n;
  #allowed = 0;
  #used = 0;

  /** @param seed This node's private key. */
  constructor(self: string, seed: Uint8Array, native?: ReturnType<typeof loadNative>) {
    this.#agree = keyAgreement(seed);
    this.#native = native;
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
    for (const peer of this.#peers.values()) closeKeys(peer);
  }

  addPeer(id: string, publicKey: Uint8Array): void {
    const known = this.#peers.get(id);
    if (known !== undefined && Buffer.compare(known.publicKey, publicKey) === 0) return;
    this.removePeer(id);
    const tag = nodeTag(id);
    this.#peers.set(id, { tag, publicKey, receiving: [] });
    this.#idsByTag.set(tag, id);
  }

  removePeer(id: string): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    closeKeys(peer);
    this.#idsByTag.delete(peer.tag);
    this.#peers.delete(id);
  }

  replayMarks(): PeerMarks[] {
    return Array.from(this.#peers, ([peer, { marks, receiving }]) => ({
      peer,
      marks: marks ?? readReplayMarks(receiving),
    }));
  }

  setReplayMarks(all: readonly PeerMarks[]): void {
    for (const { peer: id, marks } of all) {
      const peer = this.#peers.get(id);
      if (peer?.sending !== undefined) applyReplayMarks(peer.receiving, marks);
      else if (peer !== undefined) peer.marks = marks;
    }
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
    peer.sending.aead.encrypt(envelope.subarray(AUTHENTICATED_OFFSET), message);
    return envelope;
  }

  decrypt(envelope: Buffer): ReturnType<EnvelopeCipher['decrypt']> {
    if (envelope.length <= ENVELOPE_OVERHEAD_BYTES || envelope[0] !== ENVELOPE_MARKER)
      return undefined;
    const peer = this.peerOf(envelope.readUIntBE(SENDER_OFFSET, NODE_TAG_BYTES));
    if (peer === undefined) return undefined;
    const counter = envelope.readBigUInt64BE(COUNTER_OFFSET);
    for (const key of this.#withKeys(peer)?.receiving ?? []) {
      if (key.id !== envelope[KEY_ID_OFFSET]) continue;
      const message = key.aead.decrypt(envelope.subarray(AUTHENTICATED_OFFSET));
      if (message !== undefined && key.window.accept(counter)) return { peer, message };
    }
    return undefined;
  }

  #withKeys(id: string): Peer | undefined {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.sending !== undefined) return peer;
    peer.pairSecret ??= this.#agree(peer.publicKey);
    const { pairSecret } = peer;
    if (pairSecret === undefined) return undefined;
    const ring = this.#ring.map(({ secret }) => ({ secret: Buffer.concat([secret, pairSecret]) }));
    const keys = deriveEncryptionKeys(ring, this.#self, id, LABEL);
    if (keys === undefined) return undefined;
    peer.sending = this.#open(keys.encrypt);
    // Keys that stay keep their replay window.
    peer.receiving = keys.decrypt.map((key) => {
      const known = peer.receiving.find((old) => Buffer.compare(old.key.secret, key.secret) === 0);
      return { ...this.#open(key), window: known?.window ?? new ReplayWindow() };
    });
    if (peer.marks !== undefined) applyReplayMarks(peer.receiving, peer.marks);
    peer.marks = undefined;
    return peer;
  }

  #open(key: EncryptionKey): Key {
    return { id: key.id & 0xff, key, aead: openAeadKey(key, this.#native) };
  }
}

function closeKeys(peer: Peer): void {
  for (const key of [peer.sending, ...peer.receiving]) key?.aead.close();
  peer.sending = undefined;
}
