/** A node is a busy relay for this time after each such amount. */
const BUSY_BYTES = 1_000_000;
const BUSY_MS = 600_000;

/** Notices when this node relays enough for GRO to matter. Its own paths and networks may give no sign of that. */
export class RelayActivity {
  #markBytes = 0;
  #busyUntilMs = Number.NEGATIVE_INFINITY;
  #isBusy = false;

  /** @param relayedBytes Since the start. @returns Whether the relay is busy, if that has changed. */
  update(relayedBytes: number, nowMs: number): boolean | undefined {
    if (relayedBytes - this.#markBytes >= BUSY_BYTES) {
      this.#markBytes = relayedBytes;
      this.#busyUntilMs = nowMs + BUSY_MS;
    }
    const isBusy = nowMs < this.#busyUntilMs;
    if (isBusy === this.#isBusy) return undefined;
    this.#isBusy = isBusy;
    return isBusy;
  }
}
