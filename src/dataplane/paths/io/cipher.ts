import { createHash } from 'node:crypto';
import { keyAgreement } from '../../../base/io/ed25519.js';
import type { ReplayMark } from '../../core/encryption.js';
import {
  applyReplayMarks,
  deriveEncryptionKeys,
  type loadNative,
  NativeKeys,
  type RingKey,
  readReplayMarks,
} from '../../io/index.js';
import type { EnvelopeCipher } from '../core/carrier.js';
import {
  ENVELOPE_HEADER_BYTES,
  ENVELOPE_MARKER,
  ENVELOPE_OVERHEAD_BYTES,
  NODE_TAG_BYTES,
  SENDER_OFFSET,
} from '../wire/envelope.js';
import { messageOf, PortableKeys } from './portable-keys.js';

const LABEL = 'shoal path 1';

interface Peer {
  /** This is the peer's index in the table of keys. */
  readonly index: number;
  readonly tag: number;
  readonly publicKey: Uint8Array;
  /** The secret is computed on first use. */
  pairSecret?: Buffer | undefined;
  /** Keys are derived on first use, and again after the ring has changed. */
  hasKeys: boolean;
  /** An earlier process left these replay marks. They are kept here until the keys are derived. */
  marks?: readonly ReplayMark[] | undefined;
}

export interface PeerMarks {
  readonly peer: string;
  readonly marks: readonly ReplayMark[];
}

export function nodeTag(id: string): number {
  return createHash('sha256').update(id).digest().readUIntBE(0, NODE_TAG_BYTES);
}

/**
 * Derives one key for each pair of nodes, direction and key of the swarm's ring. The key also depends on the private
 * key of either node, so that no relay can derive it.
 */
export class RingCipher implements EnvelopeCipher {
  readonly keys: NativeKeys | PortableKeys;
  readonly #self: string;
  readonly #agree: ReturnType<typeof keyAgreement>;
  readonly #peers = new Map<string, Peer>();
  readonly #idsByTag = new Map<number, string>();
  readonly #idsByIndex: (string | undefined)[] = [];
  #ring: readonly RingKey[] = [];

  /** @param seed This node's private key. */
  constructor(self: string, seed: Uint8Array, native?: ReturnType<typeof loadNative>) {
    const ownTag = encodeTag(nodeTag(self));
    this.keys = native?.canEncrypt() ? new NativeKeys(native, ownTag) : new PortableKeys(ownTag);
    this.#agree = keyAgreement(seed);
    this.#self = self;
  }

  /** Allows a range of nonce counters: see `PacketIo.allowNonces`. */
  allowNonces(first: bigint, count: number): void {
    this.keys.allowNonces(first, count);
  }

  setRing(ring: readonly RingKey[]): void {
    this.#ring = ring;
    for (const peer of this.#peers.values()) peer.hasKeys = false;
    // The driver does not pass through this class, and would go on using keys that have left the ring.
    if (this.keys instanceof NativeKeys) this.keys.suspend();
  }

  addPeer(id: string, publicKey: Uint8Array): void {
    const known = this.#peers.get(id);
    if (known !== undefined && Buffer.compare(known.publicKey, publicKey) === 0) return;
    this.removePeer(id);
    const tag = nodeTag(id);
    const free = this.#idsByIndex.indexOf(undefined);
    const index = free === -1 ? this.#idsByIndex.length : free;
    this.#peers.set(id, { index, tag, publicKey, hasKeys: false });
    this.#idsByTag.set(tag, id);
    this.#idsByIndex[index] = id;
  }

  removePeer(id: string): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    this.keys.setKeys(peer.index, undefined);
    this.#idsByIndex[peer.index] = undefined;
    this.#idsByTag.delete(peer.tag);
    this.#peers.delete(id);
  }

  replayMarks(): PeerMarks[] {
    return Array.from(this.#peers, ([peer, { marks, index }]) => ({
      peer,
      marks: marks ?? readReplayMarks(this.keys.receiveKeys(index)),
    }));
  }

  setReplayMarks(all: readonly PeerMarks[]): void {
    for (const { peer: id, marks } of all) {
      const peer = this.#peers.get(id);
      if (peer?.hasKeys) applyReplayMarks(this.keys.receiveKeys(peer.index), marks);
      else if (peer !== undefined) peer.marks = marks;
    }
  }

  tagOf(node: string): number {
    return this.#peers.get(node)?.tag ?? nodeTag(node);
  }

  peerOf(tag: number): string | undefined {
    return this.#idsByTag.get(tag);
  }

  peerAt(index: number): string | undefined {
    return this.#idsByIndex[index];
  }

  /** Derives the peer's keys if necessary. @returns Its index in `keys`; -1 if it has none. */
  prepare(id: string): number {
    const peer = this.#peers.get(id);
    return peer !== undefined && (peer.hasKeys || this.#derive(id, peer)) ? peer.index : -1;
  }

  encrypt(id: string, message: Buffer): Buffer | undefined {
    const index = this.prepare(id);
    if (index === -1) return undefined;
    const envelope = Buffer.allocUnsafe(message.length + ENVELOPE_OVERHEAD_BYTES);
    envelope.set(message, ENVELOPE_HEADER_BYTES);
    return this.keys.encrypt(index, envelope) ? envelope : undefined;
  }

  decrypt(envelope: Buffer): ReturnType<EnvelopeCipher['decrypt']> {
    if (envelope.length <= ENVELOPE_OVERHEAD_BYTES || envelope[0] !== ENVELOPE_MARKER)
      return undefined;
    const peer = this.peerOf(envelope.readUIntBE(SENDER_OFFSET, NODE_TAG_BYTES));
    const index = peer === undefined ? -1 : this.prepare(peer);
    if (peer === undefined || index === -1) return undefined;
    const copy = Buffer.from(envelope);
    return this.keys.decrypt(index, copy) ? { peer, message: messageOf(copy) } : undefined;
  }

  #derive(id: string, peer: Peer): boolean {
    peer.pairSecret ??= this.#agree(peer.publicKey);
    const { pairSecret, index, marks } = peer;
    if (pairSecret === undefined) return false;
    const ring = this.#ring.map(({ secret }) => ({ secret: Buffer.concat([secret, pairSecret]) }));
    const keys = deriveEncryptionKeys(ring, this.#self, id, LABEL);
    if (keys === undefined) return false;
    this.keys.setKeys(index, keys, encodeTag(peer.tag));
    if (marks !== undefined) applyReplayMarks(this.keys.receiveKeys(index), marks);
    peer.marks = undefined;
    peer.hasKeys = true;
    return true;
  }
}

function encodeTag(tag: number): Buffer {
  const bytes = Buffer.alloc(NODE_TAG_BYTES);
  bytes.writeUIntBE(tag, 0, NODE_TAG_BYTES);
  return bytes;
}
