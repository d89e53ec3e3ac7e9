/**
 * Batches envelopes on their way from the packet thread to the agent, which carries the `tcp` transport.
 *
 * Each batch crosses three threads on either node, and costs far more than its bytes. An isolated packet is sent
 * immediately; those that follow it wait until the main thread acknowledges the previous batch. The packet thread has
 * no precise timer, so the main thread sets the pace: it delays each acknowledgement by `tcpWindowMs`.
 */
import { encodeFrames, FRAME_HEADER_BYTES } from '../../../base/frames.ts';

const WINDOW_MS = { interactive: 2, bulk: 10 };
const BULK_BYTES = 2048;
/** A batch of this size does not wait. */
const BATCH_BYTES = 128 * 1024;
/** Bounds the queued and the unacknowledged bytes together. */
const PENDING_BYTES_MAX = 2 << 20;

/** How long to collect packets after a batch. A large one selects the longer wait, trading latency for throughput. */
export const tcpWindowMs = (batchBytes: number): number =>
  batchBytes > BULK_BYTES ? WINDOW_MS.bulk : WINDOW_MS.interactive;

type Send = (peer: string, frames: Buffer) => void;

export class TcpBatcher {
  readonly #send: Send;
  readonly #queues = new Map<string, Uint8Array[]>();
  #queuedBytes = 0;
  #unacknowledgedBytes = 0;

  constructor(send: Send) {
    this.#send = send;
  }

  /** @returns False if the envelope was dropped, because the main thread has fallen behind. */
  add(peer: string, envelope: Uint8Array): boolean {
    if (this.#queuedBytes + this.#unacknowledgedBytes > PENDING_BYTES_MAX) return false;
    this.#queues.getOrInsertComputed(peer, (): Uint8Array[] => []).push(envelope);
    this.#queuedBytes += FRAME_HEADER_BYTES + envelope.length;
    return true;
  }

  acknowledge(bytes: number): void {
    this.#unacknowledgedBytes -= bytes;
    this.flushIfDue();
  }

  flushIfDue(): void {
    if (this.#queuedBytes === 0) return;
    if (this.#unacknowledgedBytes > 0 && this.#queuedBytes < BATCH_BYTES) return;
    for (const [peer, envelopes] of this.#queues) this.#send(peer, encodeFrames(envelopes));
    this.#queues.clear();
    this.#unacknowledgedBytes += this.#queuedBytes;
    this.#queuedBytes = 0;
  }
}
