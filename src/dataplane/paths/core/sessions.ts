import { SESSION_ECHO_BYTES, type SessionOffer } from '../wire/messages.js';

const ECHO_DIGITS = 2 * SESSION_ECHO_BYTES;

/** Names the sessions whose keys protect the frames between this node and a peer. `undefined` means the pair keys. */
export interface PeerSessions {
  /** This node's session, while the peer's last probe or answer has echoed it. */
  readonly sending: string | undefined;
  readonly receiving: string | undefined;
  /** `SessionOffer.lanes` of the peer. */
  readonly lanes?: number | undefined;
}

const NONE: PeerSessions = { sending: undefined, receiving: undefined };

/**
 * A session is a random number that a data process draws at its start, and mixes into the keys of its frames (ADR 61).
 * Each probe and answer carries it, with an echo of the peer's. So one round trip repairs whatever either side has lost.
 */
export class PathSessions {
  /** Each listener is called before the echo of a new session leaves, and must install its keys at once. */
  readonly onChange = new Set<(peer: string) => void>();
  readonly own: string;
  /** The number of lanes that this node announces. */
  lanes = 1;
  readonly #peers = new Map<string, PeerSessions>();

  constructor(own: string) {
    this.own = own;
  }

  of(peer: string): PeerSessions {
    return this.#peers.get(peer) ?? NONE;
  }

  offerTo(peer: string): SessionOffer {
    const echo = this.of(peer).receiving?.slice(0, ECHO_DIGITS) ?? '0'.repeat(ECHO_DIGITS);
    return { own: this.own, echo, ...(this.lanes > 1 && { lanes: this.lanes }) };
  }

  /** @param offer `undefined` if the peer's release has no sessions, or if the peer was removed. */
  accept(peer: string, offer: SessionOffer | undefined): void {
    const isEchoed = offer !== undefined && this.own.slice(0, ECHO_DIGITS) === offer.echo;
    const next = {
      sending: isEchoed ? this.own : undefined,
      receiving: offer?.own,
      lanes: offer?.lanes,
    };
    const { sending, receiving, lanes } = this.of(peer);
    if (next.sending === sending && next.receiving === receiving && next.lanes === lanes) return;
    if (offer === undefined) this.#peers.delete(peer);
    else this.#peers.set(peer, next);
    for (const listener of this.onChange) listener(peer);
  }

  /** Takes a peer's session from an earlier process, because the peer goes on using it. */
  restore(peer: string, session: string, lanes?: number): void {
    this.accept(peer, { own: session, echo: '', ...(lanes !== undefined && { lanes }) });
  }
}
