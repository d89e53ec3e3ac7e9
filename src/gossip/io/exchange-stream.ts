import type { Stream } from '@libp2p/interface';
import { toError } from '../../base/error.ts';
import { encodeFrame, FrameDecoder } from '../../base/frames.ts';
import {
  decodeExchange,
  EXCHANGE_MESSAGE_BYTES_MAX,
  type ExchangeDrop,
  type ExchangeMessage,
  encodeExchange,
} from '../wire/record-exchange.ts';

/** Closes leaked streams. The core times out earlier. */
const INACTIVITY_MS = 60_000;
const CLOSE_MS = 2_000;

export interface ExchangeListener {
  onMessage(message: ExchangeMessage): void;
  /** The peer sent an invalid message and the stream was aborted. `onClosed` follows. */
  onDrop(reason: ExchangeDrop): void;
  /** The stream ended. May be called several times. */
  onClosed(): void;
}

/**
 * Anti-entropy messages on a libp2p stream. Messages sent before the stream is open are queued.
 *
 * Backpressure is not needed: the next page is sent only after the peer requested it.
 */
export class ExchangeStream {
  readonly #listener: ExchangeListener;
  readonly #decoder = new FrameDecoder(EXCHANGE_MESSAGE_BYTES_MAX);
  #stream: Stream | undefined;
  #early: ExchangeMessage[] = [];
  #ended: 'close' | 'abort' | undefined;

  constructor(listener: ExchangeListener) {
    this.#listener = listener;
  }

  attach(stream: Stream): void {
    this.#stream = stream;
    stream.inactivityTimeout = INACTIVITY_MS;
    stream.addEventListener('message', ({ data }) => this.#onData(data.subarray()));
    stream.addEventListener('end', () => this.#listener.onClosed());
    stream.addEventListener('close', () => this.#listener.onClosed());
    const early = this.#early;
    this.#early = [];
    for (const message of early) this.send(message);
    if (this.#ended === 'close') this.#close(stream);
    if (this.#ended === 'abort') this.abort();
  }

  send(message: ExchangeMessage): void {
    if (this.#stream === undefined) {
      this.#early.push(message);
      return;
    }
    try {
      this.#stream.send(encodeFrame(encodeExchange(message)));
    } catch (error) {
      // The stream was closed in the meantime. The core starts another exchange.
      this.#stream.abort(toError(error));
      this.#listener.onClosed();
    }
  }

  /** Closes the stream after all messages are sent. */
  close(): void {
    this.#ended = 'close';
    if (this.#stream !== undefined) this.#close(this.#stream);
  }

  abort(): void {
    this.#ended = 'abort';
    this.#stream?.abort(new Error('exchange aborted'));
  }

  #close(stream: Stream): void {
    stream.close({ signal: AbortSignal.timeout(CLOSE_MS) }).catch((error) => stream.abort(error));
  }

  #onData(bytes: Uint8Array): void {
    for (const frame of this.#decoder.push(bytes)) {
      if (this.#ended !== undefined) return;
      const message = decodeExchange(frame);
      if (typeof message === 'string') {
        this.#drop(message);
        return;
      }
      this.#listener.onMessage(message);
    }
    if (this.#decoder.broken && this.#ended === undefined) this.#drop('exchange_oversized');
  }

  #drop(reason: ExchangeDrop): void {
    this.abort();
    this.#listener.onDrop(reason);
    this.#listener.onClosed();
  }
}
