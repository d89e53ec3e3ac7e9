import type { Duplex } from 'node:stream';
import { FrameDecoder } from '../../base/frames.ts';
import { decodeJson, encodeControlFrame, MESSAGE_BYTES_MAX } from '../wire/frame.ts';

/** Unsent bytes after which the connection to a slow peer is closed. */
const SEND_BUFFER_BYTES_MAX = 16 << 20;

/** Time for the peer to close the connection after `end`. */
const ENDING_MS_MAX = 1_000;

export interface ChannelConfig {
  readonly receiveBytesMax?: number;
  /** Called with each message as an unvalidated JSON value. */
  readonly onMessage: (value: unknown) => void;
  /** Called once. */
  readonly onClose: () => void;
}

/** Length-prefixed JSON messages on a stream. Never throws on received data. */
export class Channel {
  readonly #stream: Duplex;
  readonly #config: ChannelConfig;
  readonly #decoder: FrameDecoder;
  #closed = false;
  #ending: NodeJS.Timeout | undefined;

  constructor(stream: Duplex, config: ChannelConfig) {
    this.#stream = stream;
    this.#config = config;
    this.#decoder = new FrameDecoder(config.receiveBytesMax ?? MESSAGE_BYTES_MAX);
    stream.on('data', (chunk: Buffer) => this.#onData(chunk));
    stream.on('error', () => stream.destroy());
    stream.on('end', () => stream.destroy());
    stream.once('close', () => this.#onClose());
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** @returns False if the connection is closed, also because the peer is too slow. */
  send(message: unknown): boolean {
    return !this.#closed && this.sendFrame(encodeControlFrame(message));
  }

  /** Sends a message that is already encoded, so that many channels can share one encoding. */
  sendFrame(frame: Uint8Array): boolean {
    if (this.#closed || this.#stream.writableEnded) return false;
    if (this.#stream.writableLength > SEND_BUFFER_BYTES_MAX) {
      this.destroy();
      return false;
    }
    this.#stream.write(frame);
    return true;
  }

  /**
   * Closes the connection after pending messages are sent. Incoming data is read and dropped: closing a
   * socket with unread data would send a reset, and the peer could lose the last message.
   */
  end(): void {
    if (this.#closed || this.#ending !== undefined) return;
    this.#ending = setTimeout(() => this.#stream.destroy(), ENDING_MS_MAX);
    this.#stream.end();
  }

  destroy(): void {
    this.#stream.destroy();
  }

  #onData(chunk: Buffer): void {
    if (this.#ending !== undefined) return;
    for (const body of this.#decoder.push(chunk)) {
      if (this.#closed || this.#ending !== undefined) return;
      this.#config.onMessage(decodeJson(body));
    }
    if (this.#decoder.broken) this.destroy();
  }

  #onClose(): void {
    if (this.#closed) return;
    this.#closed = true;
    clearTimeout(this.#ending);
    this.#config.onClose();
  }
}

/** Closes a connection that has no listeners yet. Without one, a late error would end the process. */
export function discardStream(stream: Duplex): void {
  stream.on('error', () => {});
  stream.destroy();
}
