/** How long fragments wait for their first one. Networks reorder by far less. */
export const EARLY_FRAGMENT_MS = 1000;
/** Packets whose fragments wait at a time; one more displaces the oldest. */
export const EARLY_PACKETS_MAX = 64;
/** The limit for one packet: the largest has 64 KiB, and each of its fragments has headers. */
const PACKET_BYTES_MAX = 96 * 1024;
/** A smaller fragment counts as this much, which limits their number. */
const FRAGMENT_BYTES_MIN = 512;

interface Waiting<Context> {
  readonly context: Context;
  readonly sinceMs: number;
  readonly frames: Buffer[];
  bytes: number;
}

/** Keeps fragments that have overtaken the first one of their packet, which alone has the ports that name the flow. */
export class EarlyFragments<Context> {
  /** Oldest first. */
  readonly #packets = new Map<string, Waiting<Context>>();
  readonly #onGiveUp: (frame: Buffer, context: Context) => void;

  /** @param onGiveUp Called for each frame that has waited too long, or for which there is no room. */
  constructor(onGiveUp: (frame: Buffer, context: Context) => void) {
    this.#onGiveUp = onGiveUp;
  }

  get isEmpty(): boolean {
    return this.#packets.size === 0;
  }

  /** Keeps a copy of the frame. @param name The same for all fragments of a packet. */
  hold(name: string, context: Context, frame: Buffer, nowMs: number): void {
    const packet = this.#packets.get(name) ?? { context, sinceMs: nowMs, frames: [], bytes: 0 };
    this.#packets.set(name, packet);
    packet.bytes += Math.max(frame.length, FRAGMENT_BYTES_MIN);
    if (packet.bytes > PACKET_BYTES_MAX) this.#onGiveUp(frame, context);
    else packet.frames.push(Buffer.from(frame));
    this.expire(nowMs);
  }

  /** Removes and returns the buffered frames of a packet. */
  take(name: string): readonly Buffer[] {
    const frames = this.#packets.get(name)?.frames ?? [];
    this.#packets.delete(name);
    return frames;
  }

  waiting(): [name: string, context: Context][] {
    return Array.from(this.#packets, ([name, { context }]) => [name, context]);
  }

  expire(nowMs: number): void {
    for (const [name, { context, sinceMs }] of this.#packets) {
      if (nowMs - sinceMs < EARLY_FRAGMENT_MS && this.#packets.size <= EARLY_PACKETS_MAX) return;
      for (const frame of this.take(name)) this.#onGiveUp(frame, context);
    }
  }
}
