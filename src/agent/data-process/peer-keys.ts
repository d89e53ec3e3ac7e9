import {
  deriveEncryptionKeys,
  type EncryptionKeys,
  type RingKey,
} from '../../dataplane/io/index.js';

/** New keys for one VTEP of the packet thread. */
export interface PeerKeysUpdate {
  readonly index: number;
  /** `undefined`: delete the keys. */
  readonly keys: EncryptionKeys | undefined;
}

/** Derives the encryption keys of each peer VTEP from the swarm's key ring. */
export class PeerKeys {
  readonly #self: string;
  #ring: readonly RingKey[];
  /** Peer of each VTEP index that has keys. */
  #peers: ReadonlyMap<number, string> = new Map();

  /** @param ring The first key encrypts; all keys decrypt. */
  constructor(self: string, ring: readonly RingKey[]) {
    this.#self = self;
    this.#ring = ring;
  }

  setRing(ring: readonly RingKey[]): readonly PeerKeysUpdate[] {
    const isSame =
      ring.length === this.#ring.length &&
      ring.every(({ secret }, i) => Buffer.from(secret).equals(this.#ring[i]?.secret ?? secret));
    this.#ring = ring;
    if (isSame) return [];
    return [...this.#peers].map(([index, peer]) => ({ index, keys: this.#keysFor(peer) }));
  }

  /** @param peers Node ids by the index of the VTEP. */
  setPeers(peers: ReadonlyMap<number, string>): readonly PeerKeysUpdate[] {
    if (peers === this.#peers) return [];
    const updates: PeerKeysUpdate[] = [];
    for (const index of this.#peers.keys())
      if (!peers.has(index)) updates.push({ index, keys: undefined });
    for (const [index, peer] of peers)
      if (this.#peers.get(index) !== peer) updates.push({ index, keys: this.#keysFor(peer) });
    this.#peers = peers;
    return updates;
  }

  #keysFor(peer: string): EncryptionKeys | undefined {
    return deriveEncryptionKeys(this.#ring, this.#self, peer);
  }
}
