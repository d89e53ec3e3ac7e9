/**
 * Batches envelopes on their way to the agent, which carries the `tcp` transport.
 *
 * Each message crosses two processes on either node, and costs far more than its bytes. The data process has the higher
 * CPU priority (ADR 92), so without batching it would wake the agent for almost every packet. An isolated packet is sent
 * immediately; those that follow it wait for the end of a short window.
 */
import { entryOf } from '../base/collections.js';

/** How long to collect packets after a send. A batch above `BULK_BYTES` selects the longer wait, trading latency for throughput. */
const WINDOW_MS = { interactive: 2, bulk: 10 };
const BULK_BYTES = 2048;
const BATCH_BYTES = 128 * 1024;

type Send = (peer: string, bytes: Buffer) => void;

export class EnvelopeBatcher {
  readonly #send: Send;
  readonly #queues = new Map<string, Uint8Array[]>();
  #queuedBytes = 0;
  #window: NodeJS.Timeout | undefined;

  constructor(send: Send) {
    this.#send = send;
  }

  add(peer: string, bytes: Uint8Array): void {
    entryOf(this.#queues, peer, (): Uint8Array[] => []).push(bytes);
    this.#queuedBytes += bytes.length;
    if (this.#window === undefined || this.#queuedBytes >= BATCH_BYTES) this.#flush();
  }

  #flush(): void {
    clearTimeout(this.#window);
    this.#window = undefined;
    if (this.#queues.size === 0) return;
    for (const [peer, chunks] of this.#queues) this.#send(peer, Buffer.concat(chunks));
    const windowMs = this.#queuedBytes > BULK_BYTES ? WINDOW_MS.bulk : WINDOW_MS.interactive;
    this.#queues.clear();
    this.#queuedBytes = 0;
    this.#window = setTimeout(() => this.#flush(), windowMs).unref();
  }
}
