/**
 * Decides for each peer whether encrypted networks use *private* keys, which only the two nodes can derive, or the
 * *shared* keys of releases up to 0.7, which every member can derive (ADR 101).
 *
 * Private keys are always accepted, and are used as soon as a probe says that the peer has them. Shared keys are dropped
 * once the managers list the peer as upgraded. That list survives a restart, so suppressing or replaying probes cannot
 * bring them back.
 */

/** A node registers before it replaces its data process. This also covers a probe, and the frames in flight. */
export const SHARED_KEYS_GRACE_MS = 30_000;

export interface KeyScope {
  readonly sendsPrivate: boolean;
  readonly acceptsShared: boolean;
}

interface Peer {
  isListed: boolean;
  /** Its latest probe has announced private keys. */
  hasAnnounced: boolean;
  /** It has proven that it runs an older release, which the managers have not reported yet. */
  isDowngraded: boolean;
}

export class KeyScopes {
  readonly #onChange: (peer: string) => void;
  readonly #peers = new Map<string, Peer>();
  /** The ends of the grace periods, earliest first. */
  readonly #graceEndsMs = new Map<string, number>();
  #nowMs = 0;

  constructor(onChange: (peer: string) => void) {
    this.#onChange = onChange;
  }

  of(id: string): KeyScope {
    const { isListed = true, hasAnnounced = false, isDowngraded } = this.#peers.get(id) ?? {};
    const acceptsShared = !isListed || isDowngraded || this.#graceEndsMs.has(id);
    return { acceptsShared, sendsPrivate: hasAnnounced || !acceptsShared };
  }

  /** @param isListed The managers say that the peer supports private keys. */
  setPeer(id: string, isListed: boolean): void {
    if (!this.#peers.has(id)) {
      this.#peers.set(id, { isListed, hasAnnounced: false, isDowngraded: false });
      this.#onChange(id);
    }
    this.#update(id, (peer) => {
      if (isListed && !peer.isListed) this.#startGrace(id, peer);
      peer.isListed = isListed;
    });
  }

  removePeer(id: string): void {
    this.#graceEndsMs.delete(id);
    if (this.#peers.delete(id)) this.#onChange(id);
  }

  /** @param isFresh The probe echoes this process's session, so it was not recorded before a restart. */
  onProbe(id: string, hasPrivateKeys: boolean, isFresh: boolean): void {
    this.#update(id, (peer) => {
      peer.hasAnnounced = hasPrivateKeys;
      if (hasPrivateKeys && peer.isDowngraded) this.#startGrace(id, peer);
      if (!hasPrivateKeys && isFresh && !this.of(id).acceptsShared) peer.isDowngraded = true;
    });
  }

  /** Continues with the keys of the previous process. @param saved Absent if that was an older release. */
  restore(id: string, saved: KeyScope = { sendsPrivate: false, acceptsShared: true }): void {
    this.#update(id, (peer) => {
      peer.hasAnnounced = saved.sendsPrivate;
      if (saved.acceptsShared) this.#startGrace(id, peer);
    });
  }

  /** Sets the time, and ends the grace periods that are over. */
  advance(nowMs: number): void {
    this.#nowMs = nowMs;
    if (this.#graceEndsMs.size === 0) return;
    for (const [id, endMs] of this.#graceEndsMs) {
      if (endMs > nowMs) return;
      this.#update(id, () => this.#graceEndsMs.delete(id));
    }
  }

  #startGrace(id: string, peer: Peer): void {
    peer.isDowngraded = false;
    this.#graceEndsMs.delete(id);
    this.#graceEndsMs.set(id, this.#nowMs + SHARED_KEYS_GRACE_MS);
  }

  #update(id: string, change: (peer: Peer) => void): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    const before = this.of(id);
    change(peer);
    const { sendsPrivate, acceptsShared } = this.of(id);
    if (sendsPrivate !== before.sendsPrivate || acceptsShared !== before.acceptsShared)
      this.#onChange(id);
  }
}
