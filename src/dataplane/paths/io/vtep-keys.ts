import { MultiMap } from '../../../base/collections.ts';
import { derivePrivateKey, type EncryptionKeys, type PacketIo } from '../../io/index.ts';
import type { PathSessions } from '../core/sessions.ts';
import type { RingCipher } from './cipher.ts';
import { deriveFrameKeys } from './frame-keys.ts';

export interface PeerKeysUpdate {
  readonly index: number;
  readonly peer: string;
  /** The keys that follow from the ring alone, to be mixed with the pair secret. `undefined`: delete the keys. */
  readonly keys: EncryptionKeys | undefined;
}

/** Gives the driver the keys of encrypted networks: each VTEP's pair keys, and those that follow from its probes. */
export class VtepKeys {
  readonly #io: Pick<PacketIo, 'setKeys'>;
  readonly #sessions: PathSessions;
  readonly #secrets: Pick<RingCipher, 'pairSecret'>;
  readonly #byIndex = new Map<number, PeerKeysUpdate>();
  readonly #byPeer = new MultiMap<string, PeerKeysUpdate>();

  constructor(io: Pick<PacketIo, 'setKeys'>, cipher: Pick<RingCipher, 'sessions' | 'pairSecret'>) {
    const { sessions } = cipher;
    this.#secrets = cipher;
    this.#io = io;
    this.#sessions = sessions;
    sessions.onChange.add((peer) => {
      for (const vtep of this.#byPeer.get(peer)) this.#install(vtep);
    });
  }

  apply(updates: readonly PeerKeysUpdate[]): void {
    for (const update of updates) {
      const before = this.#byIndex.get(update.index);
      if (before !== undefined) this.#byPeer.set(before.peer, before, false);
      this.#byIndex.delete(update.index);
      this.#install(update);
      if (update.keys === undefined) continue;
      this.#byIndex.set(update.index, update);
      this.#byPeer.set(update.peer, update);
    }
  }

  #install({ index, peer, keys: shared }: PeerKeysUpdate): void {
    const secret = shared && this.#secrets.pairSecret(peer);
    // A peer whose public key is unknown gets no keys.
    if (shared === undefined || secret === undefined) {
      this.#io.setKeys(index, undefined);
      return;
    }
    const agreed = deriveFrameKeys(this.#sessions, peer, 'vxlan');
    this.#io.setKeys(index, {
      encrypt: agreed.encrypt ?? derivePrivateKey(shared.encrypt, secret),
      decrypt: [...agreed.decrypt, ...shared.decrypt.map((key) => derivePrivateKey(key, secret))],
    });
  }
}
