import { createHash, randomBytes } from 'node:crypto';
import { keyAgreement } from '../../../base/io/ed25519.js';
import type { CipherSupport, EncryptionKeys, ReplayMark } from '../../core/encryption.js';
import {
  applyReplayMarks,
  deriveEncryptionKeys,
  deriveSessionKey,
  type loadNative,
  NativeKeys,
  type RingKey,
  readReplayMarks,
  type WindowedKey,
} from '../../io/index.js';
import type { EnvelopeCipher } from '../core/carrier.js';
import type { KeyScope } from '../core/key-scopes.js';
import { PathSessions } from '../core/sessions.js';
import {
  ENVELOPE_HEADER_BYTES,
  ENVELOPE_MARKER,
  ENVELOPE_OVERHEAD_BYTES,
  NODE_TAG_BYTES,
  SENDER_OFFSET,
} from '../wire/envelope.js';
import { SESSION_BYTES } from '../wire/messages.js';
import { messageOf, PortableKeys } from './portable-keys.js';

const LABEL = 'shoal path 1';

interface Peer {
  /** The table has the peer's pair keys at this even index, and its session keys at the next one. */
  readonly index: number;
  readonly tag: number;
  readonly publicKey: Uint8Array;
  /** The secret is computed on first use. */
  pairSecret?: Buffer | undefined;
  /** Keys are derived on first use, and again after the ring or a session has changed. */
  hasKeys: boolean;
  /** An earlier process left these replay marks. They are kept here until the keys are derived. */
  marks?: readonly ReplayMark[] | undefined;
}

export interface PeerMarks {
  readonly peer: string;
  readonly marks: readonly ReplayMark[];
  readonly session?: string | undefined;
  readonly lanes?: number | undefined;
  readonly wantsChaCha?: boolean | undefined;
  readonly scope?: KeyScope | undefined;
}

export function nodeTag(id: string): number {
  return createHash('sha256').update(id).digest().readUIntBE(0, NODE_TAG_BYTES);
}

/**
 * Derives one key for each pair of nodes, direction and key of the swarm's ring. The key also depends on the private
 * key of either node, so that no relay can derive it. Probes use these pair keys, and frames the session keys that
 * follow from them, once the peer has those.
 */
export class RingCipher implements EnvelopeCipher {
  readonly keys: NativeKeys | PortableKeys;
  readonly sessions: PathSessions;
  readonly #self: string;
  readonly #agree: ReturnType<typeof keyAgreement>;
  readonly #peers = new Map<string, Peer>();
  readonly #idsByTag = new Map<number, string>();
  /** The position is half of the peer's index. */
  readonly #idsByIndex: (string | undefined)[] = [];
  #ring: readonly RingKey[] = [];

  /** @param seed This node's private key. */
  constructor(
    self: string,
    seed: Uint8Array,
    native?: ReturnType<typeof loadNative>,
    support?: CipherSupport,
  ) {
    this.sessions = new PathSessions(randomBytes(SESSION_BYTES).toString('hex'), support);
    const ownTag = encodeTag(nodeTag(self));
    this.keys = native?.canEncrypt() ? new NativeKeys(native, ownTag) : new PortableKeys(ownTag);
    this.#agree = keyAgreement(seed);
    this.#self = self;
    this.sessions.onChange.add((id) => {
      const peer = this.#peers.get(id);
      if (peer?.hasKeys) this.#derive(id, peer);
    });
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

  addPeer(id: string, publicKey: Uint8Array, hasPairKeys = false): void {
    const known = this.#peers.get(id);
    if (known === undefined || Buffer.compare(known.publicKey, publicKey) !== 0)
      this.#replacePeer(id, publicKey);
    this.sessions.scopes.setPeer(id, hasPairKeys);
  }

  /** Returns the secret that only this node and the peer have; `undefined` without a valid public key. */
  pairSecret(id: string): Buffer | undefined {
    const peer = this.#peers.get(id);
    if (peer !== undefined) peer.pairSecret ??= this.#agree(peer.publicKey);
    return peer?.pairSecret;
  }

  #replacePeer(id: string, publicKey: Uint8Array): void {
    this.removePeer(id);
    const tag = nodeTag(id);
    const free = this.#idsByIndex.indexOf(undefined);
    const position = free === -1 ? this.#idsByIndex.length : free;
    this.#peers.set(id, { index: 2 * position, tag, publicKey, hasKeys: false });
    this.#idsByTag.set(tag, id);
    this.#idsByIndex[position] = id;
  }

  removePeer(id: string): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    this.keys.setKeys(peer.index, undefined);
    this.keys.setKeys(peer.index + 1, undefined);
    this.#idsByIndex[peer.index / 2] = undefined;
    this.#idsByTag.delete(peer.tag);
    this.#peers.delete(id);
    this.sessions.scopes.removePeer(id);
    this.sessions.accept(id, undefined);
  }

  replayMarks(): PeerMarks[] {
    return Array.from(this.#peers, ([peer, { marks, index }]) => ({
      peer,
      marks: marks ?? readReplayMarks(this.#receiveKeys(index)),
      session: this.sessions.of(peer).receiving,
      lanes: this.sessions.of(peer).lanes,
      wantsChaCha: this.sessions.of(peer).wantsChaCha,
      scope: this.sessions.scopes.of(peer),
    }));
  }

  setReplayMarks(all: readonly PeerMarks[]): void {
    for (const { peer: id, marks, session, lanes, wantsChaCha, scope } of all) {
      const peer = this.#peers.get(id);
      if (peer === undefined) continue;
      if (session !== undefined) this.sessions.restore(id, session, lanes, wantsChaCha);
      this.sessions.scopes.restore(id, scope);
      if (peer.hasKeys) applyReplayMarks(this.#receiveKeys(peer.index), marks);
      else peer.marks = marks;
    }
  }

  tagOf(node: string): number {
    return this.#peers.get(node)?.tag ?? nodeTag(node);
  }

  peerOf(tag: number): string | undefined {
    return this.#idsByTag.get(tag);
  }

  peerAt(index: number): string | undefined {
    return this.#idsByIndex[index >> 1];
  }

  /** Derives the peer's keys if necessary. @returns The index in `keys` that encrypts the message; -1 if there is none. */
  prepare(id: string, isProbe = false): number {
    const peer = this.#peers.get(id);
    if (peer === undefined || !(peer.hasKeys || this.#derive(id, peer))) return -1;
    return isProbe || this.sessions.of(id).sending === undefined ? peer.index : peer.index + 1;
  }

  encrypt(id: string, message: Buffer, isProbe = false): Buffer | undefined {
    const index = this.prepare(id, isProbe);
    if (index === -1) return undefined;
    const envelope = Buffer.allocUnsafe(message.length + ENVELOPE_OVERHEAD_BYTES);
    envelope.set(message, ENVELOPE_HEADER_BYTES);
    return this.keys.encrypt(index, envelope) ? envelope : undefined;
  }

  decrypt(envelope: Buffer): ReturnType<EnvelopeCipher['decrypt']> {
    if (envelope.length <= ENVELOPE_OVERHEAD_BYTES || envelope[0] !== ENVELOPE_MARKER)
      return undefined;
    const peer = this.peerOf(envelope.readUIntBE(SENDER_OFFSET, NODE_TAG_BYTES));
    const index = peer === undefined ? -1 : this.prepare(peer, true);
    if (peer === undefined || index === -1) return undefined;
    const copy = Buffer.from(envelope);
    return this.keys.decrypt(index, copy, index + 1)
      ? { peer, message: messageOf(copy) }
      : undefined;
  }

  #derive(id: string, peer: Peer): boolean {
    const pairSecret = this.pairSecret(id);
    const { index, marks } = peer;
    if (pairSecret === undefined) return false;
    const ring = this.#ring.map(({ secret }) => ({ secret: Buffer.concat([secret, pairSecret]) }));
    const keys = deriveEncryptionKeys(ring, this.#self, id, LABEL);
    if (keys === undefined) return false;
    this.keys.setKeys(index, keys, encodeTag(peer.tag));
    this.keys.setKeys(index + 1, this.#sessionKeys(id, keys), encodeTag(peer.tag));
    if (marks !== undefined) applyReplayMarks(this.#receiveKeys(index), marks);
    peer.marks = undefined;
    peer.hasKeys = true;
    return true;
  }

  #sessionKeys(id: string, { encrypt, decrypt }: EncryptionKeys): EncryptionKeys | undefined {
    const { receiving } = this.sessions.of(id);
    if (receiving === undefined) return undefined;
    return {
      encrypt: deriveSessionKey(encrypt, this.sessions.own, this.sessions.sendCipher(id)),
      decrypt: this.sessions
        .receiveCiphers(id)
        .flatMap((cipher) => decrypt.map((key) => deriveSessionKey(key, receiving, cipher))),
    };
  }

  #receiveKeys(index: number): WindowedKey[] {
    return [...this.keys.receiveKeys(index), ...this.keys.receiveKeys(index + 1)];
  }
}

function encodeTag(tag: number): Buffer {
  const bytes = Buffer.alloc(NODE_TAG_BYTES);
  bytes.writeUIntBE(tag, 0, NODE_TAG_BYTES);
  return bytes;
}
