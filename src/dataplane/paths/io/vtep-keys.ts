import { MultiMap } from '../../../base/collections.js';
import {
  derivePrivateKey,
  deriveSessionKey,
  type EncryptionKeys,
  type PacketIo,
} from '../../io/index.js';
import type { PathSessions } from '../core/sessions.js';
import type { RingCipher } from './cipher.js';

export interface PeerKeysUpdate {
  readonly index: number;
  readonly peer: string;
  /** The keys that follow from the ring alone. `undefined`: delete the keys. */
  readonly keys: EncryptionKeys | undefined;
}

/** Gives the driver the keys of encrypted networks: each VTEP's pair keys, and the session keys that follow from them. */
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

  /** A peer whose public key is unknown gets no keys, rather than the shared ones. */
  #pairKeys(peer: string, shared: EncryptionKeys): EncryptionKeys | undefined {
    const secret = this.#secrets.pairSecret(peer);
    if (secret === undefined) return undefined;
    const { sendsPrivate, acceptsShared } = this.#sessions.scopes.of(peer);
    return {
      encrypt: sendsPrivate ? derivePrivateKey(shared.encrypt, secret) : shared.encrypt,
      decrypt: [
        ...shared.decrypt.map((key) => derivePrivateKey(key, secret)),
        ...(acceptsShared ? shared.decrypt : []),
      ],
    };
  }

  #install({ index, peer, keys: shared }: PeerKeysUpdate): void {
    const keys = shared && this.#pairKeys(peer, shared);
    const { sending, receiving } = this.#sessions.of(peer);
    const cipher = this.#sessions.sendCipher(peer);
    const accepted = this.#sessions.receiveCiphers(peer);
    this.#io.setKeys(
      index,
      keys && {
        encrypt:
          sending === undefined ? keys.encrypt : deriveSessionKey(keys.encrypt, sending, cipher),
        decrypt: keys.decrypt.flatMap((key) =>
          receiving === undefined
            ? key
            : [key, ...accepted.map((one) => deriveSessionKey(key, receiving, one))],
        ),
      },
    );
  }
}
