/**
 * Agrees with each peer on the keys and the cipher for data frames, through fields of the path probes.
 *
 * The keys come from a `Handshake` (ADR 108). Releases up to 0.8 have none, and derive theirs from the ring. A node that
 * is restored from a disk image would repeat its nonces under those, which breaks both ciphers (RFC 5116 §5.1.1). So
 * every data process draws a random *session* value at startup and mixes it into its sending keys (ADR 61). Each probe
 * and reply carries the sender's session and an echo of the receiver's, so one round trip repairs any lost state.
 *
 * The cipher is negotiated in the same authenticated messages (ADR 90). A node without AES instructions sets
 * `wantsChaCha`. If either node of a pair wants it, each installs ChaCha20-Poly1305 receive keys beside its AES ones, and
 * sets `acceptsChaCha`. Releases up to 0.6 ignore both flags, and keep using AES.
 *
 * Invariant: a node sends only under a key that the peer has confirmed. Until then it uses the *pair keys*, which both
 * nodes derive from the ring without any message, so no frame waits for the negotiation.
 */
import { CIPHERS, type CipherName, type CipherSupport } from '../../core/encryption.ts';
import { NO_ECHO, SESSION_ECHO_BYTES, type SessionOffer } from '../wire/messages.ts';
import { type AgreedKeys, type EphemeralKey, Handshake, NO_AGREED_KEYS } from './handshake.ts';
import { KeyScopes } from './key-scopes.ts';

const ECHO_DIGITS = 2 * SESSION_ECHO_BYTES;

/**
 * The encryption parameters negotiated with one peer. A "session" is a random value that a node mixes into its sending
 * keys.
 */
export interface PeerSessions {
  /**
   * The random value (session) that we mix into our sending key, set once the peer has confirmed it by echoing it.
   * While it is `undefined`, we encrypt with a fallback key that both nodes derive without any message.
   */
  readonly sending: string | undefined;
  /**
   * The random value (session) that the peer mixes into its sending key, and that we need to decrypt; `undefined` if
   * unknown.
   */
  readonly receiving: string | undefined;
  /** The number of encryption threads that the peer has announced, if more than one. */
  readonly lanes?: number | undefined;
  /**
   * Whether the peer asks for ChaCha20 because its CPU lacks AES instructions, and (below) whether it is ready to
   * decrypt it.
   */
  readonly wantsChaCha?: true | undefined;
  readonly acceptsChaCha?: true | undefined;
}

const NONE: PeerSessions = { sending: undefined, receiving: undefined };
const FIELDS = ['sending', 'receiving', 'lanes', 'wantsChaCha', 'acceptsChaCha'] as const;

export class PathSessions {
  /**
   * Called when the encryption parameters for a peer change. Listeners must install the new keys synchronously, because
   * our next message tells the peer that it may use them.
   */
  readonly onChange = new Set<(peer: string) => void>();
  readonly scopes = new KeyScopes((peer) => this.#notify(peer));
  readonly own: string;
  /** The number of encryption threads that this node announces. */
  lanes = 1;
  readonly #support: CipherSupport;
  readonly #peers = new Map<string, PeerSessions>();
  readonly #handshakes = new Map<string, Handshake>();
  readonly #generate: (peer: string) => EphemeralKey;

  constructor(
    own: string,
    generate: (peer: string) => EphemeralKey,
    support: CipherSupport = { lacksAes: false, hasChaCha: true },
  ) {
    this.own = own;
    this.#generate = generate;
    this.#support = support;
  }

  of(peer: string): PeerSessions {
    return this.#peers.get(peer) ?? NONE;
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

  /** Returns whether the peer has confirmed an agreement or this node's session, so that frames need no pair key. */
  isConfirmed(peer: string): boolean {
    return this.agreedKeys(peer).sending !== undefined || this.of(peer).sending !== undefined;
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
    const handshake = this.handshakeWith(peer).fields();
    const echoed = handshake.agreement === undefined ? this.of(peer).receiving : undefined;
    return {
      own: this.own,
      echo: echoed?.slice(0, ECHO_DIGITS) ?? NO_ECHO,
      hasPrivateKeys: true,
      handshake,
      ...(this.lanes > 1 && { lanes: this.lanes }),
      ...(lacksAes && hasChaCha && { wantsChaCha: true }),
      ...(this.#acceptsChaCha(peer) && { acceptsChaCha: true }),
    };
  }

  /**
   * Records the key and cipher parameters from a peer's latest message, and notifies listeners if they have changed.
   * @param offer `undefined` if the peer runs an older release that does not negotiate keys.
   * @returns Whether the handshake has advanced, and the peer waits for this node's next step.
   */
  accept(peer: string, offer: SessionOffer | undefined): boolean {
    const handshake = this.handshakeWith(peer);
    const before = handshake.keys;
    handshake.accept(offer?.handshake, offer?.echo === NO_ECHO);
    const hasNewKeys = handshake.keys !== before;
    if (this.#record(peer, offer) || hasNewKeys) this.#notify(peer);
    return hasNewKeys && offer?.handshake?.share !== undefined;
  }

  remove(peer: string): void {
    this.#handshakes.delete(peer);
    this.scopes.removePeer(peer);
    if (this.#peers.delete(peer)) this.#notify(peer);
  }

  /** @returns Whether the parameters have changed. */
  #record(peer: string, offer: SessionOffer | undefined): boolean {
    const isEchoed = offer !== undefined && this.own.slice(0, ECHO_DIGITS) === offer.echo;
    this.scopes.onProbe(peer, offer?.hasPrivateKeys === true, isEchoed);
    const next: PeerSessions = {
      sending: isEchoed ? this.own : undefined,
      receiving: offer?.own,
      lanes: offer?.lanes,
      wantsChaCha: offer?.wantsChaCha,
      acceptsChaCha: offer?.acceptsChaCha,
    };
    const previous = this.of(peer);
    if (FIELDS.every((field) => next[field] === previous[field])) return false;
    if (offer === undefined) this.#peers.delete(peer);
    else this.#peers.set(peer, next);
    return true;
  }

  /**
   * After a restart or upgrade of this process, restores a peer's saved key parameters. The peer keeps sending under
   * the same keys, so its frames can be decrypted without waiting for a new negotiation.
   */
  restore(
    peer: string,
    session: string,
    lanes?: number,
    wantsChaCha?: boolean,
    agreed = NO_AGREED_KEYS,
  ): void {
    this.handshakeWith(peer).restore(agreed);
    this.#record(peer, {
      own: session,
      echo: '',
      ...(lanes !== undefined && { lanes }),
      ...(wantsChaCha && { wantsChaCha }),
    });
    this.#notify(peer);
  }

  #notify(peer: string): void {
    for (const listener of this.onChange) listener(peer);
  }

  #acceptsChaCha(peer: string): boolean {
    const { lacksAes, hasChaCha } = this.#support;
    return hasChaCha && (lacksAes || this.of(peer).wantsChaCha === true);
  }
}
