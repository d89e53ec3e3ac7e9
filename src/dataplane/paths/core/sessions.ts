/**
 * Agrees with each peer on the keys and the cipher for data frames, through fields of the path probes.
 *
 * The keys come from a `Handshake` (ADR 108). The cipher is negotiated in the same authenticated messages (ADR 90). A
 * node without AES instructions sets `wantsChaCha`. If either node of a pair wants it, each installs ChaCha20-Poly1305
 * receive keys beside its AES ones, and sets `acceptsChaCha`.
 *
 * Invariant: a node sends only under a key that the peer has confirmed. Until then it uses the *pair keys*, which both
 * nodes derive from the ring and their pair secret without any message, so no frame waits for the negotiation.
 */
import { CIPHERS, type CipherName, type CipherSupport } from '../../core/encryption.ts';
import type { SessionOffer } from '../wire/messages.ts';
import { type AgreedKeys, type EphemeralKey, Handshake, NO_AGREED_KEYS } from './handshake.ts';

/** What a peer has announced in its latest probe or reply. */
export type PeerOptions = {
  readonly [Field in (typeof OPTIONS)[number]]?: SessionOffer[Field] | undefined;
};

const OPTIONS = ['lanes', 'wantsChaCha', 'acceptsChaCha'] as const;
const NO_OPTIONS: PeerOptions = {};

export class PathSessions {
  /**
   * Called when the encryption parameters for a peer change. Listeners must install the new keys synchronously, because
   * our next message tells the peer that it may use them.
   */
  readonly onChange = new Set<(peer: string) => void>();
  /** The number of encryption threads that this node announces. */
  lanes = 1;
  readonly #support: CipherSupport;
  readonly #options = new Map<string, PeerOptions>();
  readonly #handshakes = new Map<string, Handshake>();
  readonly #generate: (peer: string) => EphemeralKey;

  constructor(
    generate: (peer: string) => EphemeralKey,
    support: CipherSupport = { lacksAes: false, hasChaCha: true },
  ) {
    this.#generate = generate;
    this.#support = support;
  }

  of(peer: string): PeerOptions {
    return this.#options.get(peer) ?? NO_OPTIONS;
  }

  handshakeWith(peer: string): Handshake {
    return this.#handshakes.getOrInsertComputed(
      peer,
      () => new Handshake(() => this.#generate(peer)),
    );
  }

  agreedKeys(peer: string): AgreedKeys {
    return this.#handshakes.get(peer)?.keys ?? NO_AGREED_KEYS;
  }

  /** Returns whether the peer has confirmed an agreement, so that frames need no pair key. */
  isConfirmed(peer: string): boolean {
    return this.agreedKeys(peer).sending !== undefined;
  }

  /** The cipher of the frames that are sent to a peer. */
  sendCipher(peer: string): CipherName {
    const isAgreed =
      this.isConfirmed(peer) && this.of(peer).acceptsChaCha && this.#support.hasChaCha;
    return isAgreed ? 'chacha20-poly1305' : 'aes-256-gcm';
  }

  /** The ciphers that a peer may use. AES is always among them, so frames in flight survive a switch. */
  receiveCiphers(peer: string): readonly CipherName[] {
    return this.#acceptsChaCha(peer) ? CIPHERS : ['aes-256-gcm'];
  }

  offerTo(peer: string): SessionOffer {
    const { lacksAes, hasChaCha } = this.#support;
    return {
      handshake: this.handshakeWith(peer).fields(),
      ...(this.lanes > 1 && { lanes: this.lanes }),
      ...(lacksAes && hasChaCha && { wantsChaCha: true }),
      ...(this.#acceptsChaCha(peer) && { acceptsChaCha: true }),
    };
  }

  /**
   * Records the key and cipher parameters from a peer's latest message, and notifies listeners if they have changed.
   *
   * @returns Whether the handshake has advanced, and the peer waits for this node's next step.
   */
  accept(peer: string, { handshake: fields, ...options }: SessionOffer): boolean {
    const handshake = this.handshakeWith(peer);
    const before = { keys: handshake.keys, options: this.of(peer) };
    handshake.accept(fields);
    this.#options.set(peer, options);
    const hasNewKeys = handshake.keys !== before.keys;
    if (hasNewKeys || OPTIONS.some((field) => options[field] !== before.options[field]))
      this.notify(peer);
    return hasNewKeys && fields.share !== undefined;
  }

  remove(peer: string): void {
    this.#handshakes.delete(peer);
    this.#options.delete(peer);
    this.notify(peer);
  }

  /**
   * After a restart or upgrade of this process, restores a peer's saved key parameters. The peer keeps sending under
   * the same keys, so its frames can be decrypted without waiting for a new negotiation.
   */
  restore(peer: string, agreed: AgreedKeys, options: PeerOptions): void {
    this.handshakeWith(peer).restore(agreed);
    this.#options.set(peer, options);
    this.notify(peer);
  }

  /** Makes the listeners derive the peer's keys again. */
  notify(peer: string): void {
    for (const listener of this.onChange) listener(peer);
  }

  #acceptsChaCha(peer: string): boolean {
    const { lacksAes, hasChaCha } = this.#support;
    return hasChaCha && (lacksAes || this.of(peer).wantsChaCha === true);
  }
}
