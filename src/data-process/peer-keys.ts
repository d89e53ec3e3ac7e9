import { deriveEncryptionKeys, type EncryptionKeys, type RingKey } from '../dataplane/io/index.ts';
import type { PeerKeysUpdate } from '../dataplane/paths/index.ts';

/** Derives each peer VTEP's keys from the swarm's key ring. `VtepKeys` makes them private to the two nodes. */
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
    return [...this.#peers].map(([index, peer]) => ({ index, peer, keys: this.#keysFor(peer) }));
  }

  /** @param peers Node ids by the index of the VTEP. */
  setPeers(peers: ReadonlyMap<number, string>): readonly PeerKeysUpdate[] {
    if (peers === this.#peers) return [];
    const updates: PeerKeysUpdate[] = [];
    for (const [index, peer] of this.#peers)
      if (!peers.has(index)) updates.push({ index, peer, keys: undefined });
    for (const [index, peer] of peers)
      if (this.#peers.get(index) !== peer) updates.push({ index, peer, keys: this.#keysFor(peer) });
    this.#peers = peers;
    return updates;
  }

  #keysFor(peer: string): EncryptionKeys | undefined {
    return deriveEncryptionKeys(this.#ring, this.#self, peer);
  }
}
