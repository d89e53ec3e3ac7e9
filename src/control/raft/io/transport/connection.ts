import type { Duplex } from 'node:stream';
import { FRAME_HEADER_BYTES, FrameDecoder } from '../../../../base/frames.ts';
import { nowMs } from '../../../../base/io/driver.ts';

/** Time for a frame to arrive completely. */
export const FRAME_MS_MAX = 10_000;
/** Time for the other side to close after the last frame. */
const FINISH_MS_MAX = 500;
/** A side that has written within this share of `idleTimeoutMs` expects its next frame to replace a keepalive. */
const ACK_DELAY_SHARE = 0.15;

/** Reasons for the end of a connection; also counter names. */
export type ConnectionEnd =
  /** Closed by the stream or the other side. */
  | 'closed'
  /** Frame larger than `frameBytesMax`. */
  | 'oversized_frame'
  /** Frame not complete within `frameMs`. */
  | 'slow_frame'
  /** Frame that cannot be decoded, or not expected. */
  | 'malformed_frame'
  /** Nothing received for `idleTimeoutMs` after sending. */
  | 'silent'
  /** Replaced by a newer connection of the same peer. */
  | 'replaced'
  /** Closed by this side. */
  | 'unwanted';

export interface ConnectionConfig {
  readonly frameBytesMax: number;
  /** Default `FRAME_MS_MAX`. */
  readonly frameMs?: number;
  /** Time after sending in which something must be received. */
  readonly idleTimeoutMs: number;
  /** Sends a keepalive at every tick, not only in reply. Set on both sides. */
  readonly keepalive?: boolean;
  /** Called with the body of each frame, which is never empty. */
  readonly onFrame: (body: Uint8Array) => void;
  /** Called once. */
  readonly onEnd: (end: ConnectionEnd) => void;
}

const KEEPALIVE = Buffer.alloc(FRAME_HEADER_BYTES);

/**
 * Length-prefixed frames over a stream. Received frames are acknowledged, so that the sender can detect a dead
 * connection: TCP alone would take minutes. Any frame counts as an acknowledgement. An empty one, a keepalive, is sent
 * only if this side has nothing else to send.
 */
export class RaftConnection {
  readonly #stream: Duplex;
  readonly #config: ConnectionConfig;
  readonly #decoder: FrameDecoder;
  readonly openedMs = nowMs();
  /** Bytes received of an incomplete frame. */
  #partialBytes = 0;
  #partialSinceMs = 0;
  /** Time of the first frame sent since something was last received. */
  #unackedSinceMs: number | undefined;
  #ackDue = false;
  #writtenMs = Number.NEGATIVE_INFINITY;
  #ended = false;

  constructor(stream: Duplex, config: ConnectionConfig) {
    this.#stream = stream;
    this.#config = config;
    this.#decoder = new FrameDecoder(config.frameBytesMax);
    stream.on('error', () => this.end('closed'));
    stream.on('end', () => this.end('closed'));
    stream.once('close', () => this.end('closed'));
    stream.on('data', (chunk: Buffer) => this.#onData(chunk));
    if (stream.destroyed) queueMicrotask(() => this.end('closed'));
  }

  /** Written bytes that the stream has not sent yet. */
  get backlogBytes(): number {
    return this.#stream.writableLength;
  }

  /** When the last frame other than a keepalive was written. */
  get writtenMs(): number {
    return this.#writtenMs;
  }

  /** @param frame Including its header. */
  write(frame: Uint8Array): void {
    if (this.#ended) return;
    this.#writtenMs = nowMs();
    this.#unackedSinceMs ??= this.#writtenMs;
    this.#ackDue = false;
    this.#stream.write(frame);
  }

  /** Resolves when the stream accepts more data, or has ended. */
  drained(): Promise<void> {
    if (this.#ended || !this.#stream.writableNeedDrain) return Promise.resolve();
    return new Promise((resolve) => {
      const done = () => {
        this.#stream.removeListener('drain', done);
        this.#stream.removeListener('close', done);
        resolve();
      };
      this.#stream.once('drain', done);
      this.#stream.once('close', done);
    });
  }

  /** Call this regularly. It sends keepalives, and ends the connection on a timeout. */
  tick(): void {
    if (this.#ended) return;
    const now = nowMs();
    const { idleTimeoutMs, frameMs = FRAME_MS_MAX, keepalive = false } = this.#config;
    if (this.#partialBytes > 0 && now - this.#partialSinceMs > frameMs) this.end('slow_frame');
    else if (this.#unackedSinceMs !== undefined && now - this.#unackedSinceMs > idleTimeoutMs)
      this.end('silent');
    else if (
      keepalive ||
      (this.#ackDue && now - this.#writtenMs > ACK_DELAY_SHARE * idleTimeoutMs)
    ) {
      this.#ackDue = false;
      if (keepalive) this.#unackedSinceMs ??= now;
      this.#stream.write(KEEPALIVE);
    }
  }

  /** Closes the stream immediately. */
  end(end: ConnectionEnd): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#stream.destroy();
    this.#config.onEnd(end);
  }

  /** Sends what is already written, then closes; takes at most `FINISH_MS_MAX`. */
  finish(): void {
    if (this.#ended) return;
    this.#ended = true;
    const stream = this.#stream;
    const timer = setTimeout(() => stream.destroy(), FINISH_MS_MAX);
    stream.once('close', () => clearTimeout(timer));
    // Incoming data is still read and discarded: closing with unread data would reset the connection, and the last
    // frame could be lost.
    stream.end();
    this.#config.onEnd('unwanted');
  }

  #onData(chunk: Buffer): void {
    if (this.#ended) return;
    this.#unackedSinceMs = undefined;
    const partialBefore = this.#partialBytes;
    this.#partialBytes += chunk.length;
    for (const body of this.#decoder.push(chunk)) {
      this.#partialBytes -= FRAME_HEADER_BYTES + body.length;
      if (body.length === 0) continue;
      this.#ackDue = true;
      this.#config.onFrame(body);
      if (this.#ended) return;
    }
    if (this.#decoder.broken) {
      this.end('oversized_frame');
      return;
    }
    if (this.#partialBytes > FRAME_HEADER_BYTES) this.#ackDue = true;
    // Restart the timer if the incomplete frame began with this chunk.
    if (this.#partialBytes < partialBefore + chunk.length || partialBefore === 0)
      this.#partialSinceMs = nowMs();
  }
}
