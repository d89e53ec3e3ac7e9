import { createHash } from 'node:crypto';
import { keyAgreement } from '../../../base/io/ed25519.ts';
import type { CipherSupport, EncryptionKeys, ReplayMark } from '../../core/encryption.ts';
import {
  deriveAgreedKey,
  deriveEncryptionKeys,
  fingerprintOf,
  type loadNative,
  NativeKeys,
  type RingKey,
} from '../../io/index.ts';
import type { EnvelopeCipher } from '../core/carrier.ts';
import type { AgreedKeys } from '../core/handshake.ts';
import { PathSessions, type PeerOptions } from '../core/sessions.ts';
import {
  ENVELOPE_HEADER_BYTES,
  ENVELOPE_MARKER,
  ENVELOPE_OVERHEAD_BYTES,
  NODE_TAG_BYTES,
  SENDER_OFFSET,
} from '../wire/envelope.ts';
import { generateEphemeralKey } from './ephemeral-key.ts';
import { deriveFrameKeys } from './frame-keys.ts';
import { messageOf, PortableKeys } from './portable-keys.ts';

const LABEL = 'shoal path 1';
const STATIC_LABEL = 'shoal static path 1';

/**
 * A peer has one entry in the table of keys for each key that may encrypt. Probes do not share the frames' key, because
 * a probe on a slow route would fall behind their replay window.
 */
const SLOT = { ring: 0, frames: 1, static: 2, agreed: 3 } as const;
const SLOTS = 4;

interface Peer {
  /** The index of the peer's first `SLOT`. */
  readonly index: number;
  readonly tag: number;
  readonly publicKey: Uint8Array;
  /** The secret is computed on first use. */
  pairSecret?: Buffer | undefined;
  /** Keys are derived on first use, and again after the ring or a session has changed. */
  hasKeys: boolean;
  /** The fingerprints of the receive keys that were last derived. */
  fingerprints: readonly string[];
  /** An earlier process left these replay marks. They are kept here until the keys are derived. */
  marks?: readonly ReplayMark[] | undefined;
}

export interface PeerMarks extends Pick<PeerOptions, 'lanes' | 'wantsChaCha'> {
  readonly peer: string;
  readonly marks: readonly ReplayMark[];
  readonly agreed: AgreedKeys;
}

export function nodeTag(id: string): number {
  return createHash('sha256').update(id).digest().readUIntBE(0, NODE_TAG_BYTES);
}

/**
 * Holds the keys of envelopes, for each peer and direction. All depend on the pair secret, so that no relay can derive
 * them. Probes carry a handshake under a static key, and everything else uses the keys that it agrees on (ADR 108). The
 * swarm's ring gives the keys for frames before the first handshake.
 */
export class RingCipher implements EnvelopeCipher {
  readonly keys: NativeKeys | PortableKeys;
  readonly sessions: PathSessions;
  readonly #self: string;
  readonly #agree: ReturnType<typeof keyAgreement>;
  readonly #peers = new Map<string, Peer>();
  readonly #idsByTag = new Map<number, string>();
  /** The position is the peer's index, divided by `SLOTS`. */
  readonly #idsByIndex: (string | undefined)[] = [];
  #ring: readonly RingKey[] = [];

  /** @param seed This node's private key. */
  constructor(
    self: string,
    seed: Uint8Array,
    native?: ReturnType<typeof loadNative>,
    support?: CipherSupport,
  ) {
    this.sessions = new PathSessions(
      (peer) => generateEphemeralKey(self, peer, () => this.pairSecret(peer)),
      support,
    );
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

  addPeer(id: string, publicKey: Uint8Array): void {
    const known = this.#peers.get(id);
    if (known === undefined || Buffer.compare(known.publicKey, publicKey) !== 0)
      this.#replacePeer(id, publicKey);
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
    this.#peers.set(id, {
      index: SLOTS * position,
      tag,
      publicKey,
      hasKeys: false,
      fingerprints: [],
    });
    this.#idsByTag.set(tag, id);
    this.#idsByIndex[position] = id;
    this.sessions.notify(id);
  }

  removePeer(id: string): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    for (const slot of Object.values(SLOT)) this.keys.setKeys(peer.index + slot, undefined);
    this.#idsByIndex[peer.index / SLOTS] = undefined;
    this.#idsByTag.delete(peer.tag);
    this.#peers.delete(id);
    this.sessions.remove(id);
  }

  replayMarks(): PeerMarks[] {
    const byKey = new Map(this.keys.replayMarks().map((mark) => [mark.key, mark]));
    return Array.from(this.#peers, ([peer, { marks, fingerprints }]) => ({
      peer,
      marks: marks ?? fingerprints.flatMap((key) => byKey.get(key) ?? []),
      lanes: this.sessions.of(peer).lanes,
      wantsChaCha: this.sessions.of(peer).wantsChaCha,
      agreed: this.sessions.agreedKeys(peer),
    }));
  }

  setReplayMarks(all: readonly PeerMarks[]): void {
    for (const { peer: id, marks, lanes, wantsChaCha, agreed } of all) {
      const peer = this.#peers.get(id);
      if (peer === undefined) continue;
      if (agreed.receiving.length > 0) this.sessions.restore(id, agreed, { lanes, wantsChaCha });
      if (peer.hasKeys) this.keys.setReplayMarks(marks);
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
    return this.#idsByIndex[Math.floor(index / SLOTS)];
  }

  /** Derives the peer's keys if necessary. @returns The index in `keys` that encrypts the message; -1 if there is none. */
  prepare(id: string, isProbe = false): number {
    if (isProbe) return this.#indexOf(id, SLOT[this.sessions.handshakeWith(id).probeKey]);
    return this.#indexOf(id, this.sessions.isConfirmed(id) ? SLOT.frames : SLOT.ring);
  }

  #indexOf(id: string, slot: number): number {
    const peer = this.#peers.get(id);
    return peer !== undefined && (peer.hasKeys || this.#derive(id, peer)) ? peer.index + slot : -1;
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
    const index = peer === undefined ? -1 : this.#indexOf(peer, 0);
    if (peer === undefined || index === -1) return undefined;
    const copy = Buffer.from(envelope);
    return this.keys.decrypt(index, copy, index + SLOTS - 1)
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
    const fingerprints: string[] = [];
    const set = (slot: number, value: EncryptionKeys | undefined) => {
      this.keys.setKeys(index + slot, value, encodeTag(peer.tag));
      fingerprints.push(...(value?.decrypt.map(fingerprintOf) ?? []));
    };
    set(SLOT.ring, keys);
    const { encrypt, decrypt } = deriveFrameKeys(this.sessions, id, 'envelope');
    set(SLOT.frames, { encrypt: encrypt ?? keys.encrypt, decrypt });
    set(SLOT.static, deriveEncryptionKeys([{ secret: pairSecret }], this.#self, id, STATIC_LABEL));
    set(SLOT.agreed, this.#agreedProbeKeys(id));
    if (marks !== undefined) this.keys.setReplayMarks(marks);
    peer.marks = undefined;
    peer.fingerprints = fingerprints;
    peer.hasKeys = true;
    return true;
  }

  /** Without a confirmed agreement the key that encrypts is a placeholder, which `prepare` never selects. */
  #agreedProbeKeys(id: string): EncryptionKeys | undefined {
    const { receiving, sending = receiving[0] } = this.sessions.agreedKeys(id);
    return (
      sending && {
        encrypt: deriveAgreedKey(sending.send, 'probe'),
        decrypt: receiving.map(({ receive }) => deriveAgreedKey(receive, 'probe')),
      }
    );
  }
}

function encodeTag(tag: number): Buffer {
  const bytes = Buffer.alloc(NODE_TAG_BYTES);
  bytes.writeUIntBE(tag, 0, NODE_TAG_BYTES);
  return bytes;
}
