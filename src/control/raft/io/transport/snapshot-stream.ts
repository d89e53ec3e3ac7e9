import type { Duplex } from 'node:stream';
import { type ConnectionEnd, RaftConnection } from './connection.ts';
import {
  decodeHello,
  decodeSnapshotFrame,
  type RaftHello,
  SNAPSHOT_FRAME_BYTES_MAX,
  type SnapshotFrame,
} from './frames.ts';

/** Received frames that were not requested yet: twice the number that a sender may have in flight. */
const INBOX_MAX = 16;
/** Idle timeout; both sides send keepalives. */
const SILENCE_MS_MAX = 2_000;

/** The stream ended, or received an unexpected frame. The message is the reason. */
export class SnapshotStreamEnd extends Error {}

/** A snapshot connection, with frames to be read one by one. */
export class SnapshotStream {
  readonly #connection: RaftConnection;
  readonly #inbox: Uint8Array[] = [];
  /** Called at the next frame, or at the end. */
  #wake: (() => void) | undefined;
  #end: ConnectionEnd | undefined;

  constructor(stream: Duplex) {
    this.#connection = new RaftConnection(stream, {
      frameBytesMax: SNAPSHOT_FRAME_BYTES_MAX,
      idleTimeoutMs: SILENCE_MS_MAX,
      keepalive: true,
      onFrame: (body) => this.#onFrame(body),
      onEnd: (end) => {
        this.#end = end;
        this.#wake?.();
      },
    });
  }

  get ended(): boolean {
    return this.#end !== undefined;
  }

  /** Resolves when the stream accepts more data. */
  write(frame: Uint8Array): Promise<void> {
    this.#connection.write(frame);
    return this.#connection.drained();
  }

  /** @throws SnapshotStreamEnd after `timeoutMs`, or for any other frame. */
  async receiveHello(timeoutMs: number): Promise<RaftHello> {
    const hello = decodeHello(await this.#receive(timeoutMs));
    return hello ?? this.#failMalformed();
  }

  /** @throws SnapshotStreamEnd after `timeoutMs`, or for a malformed frame. */
  async receive(timeoutMs: number): Promise<SnapshotFrame> {
    const frame = decodeSnapshotFrame(await this.#receive(timeoutMs));
    return frame ?? this.#failMalformed();
  }

  /** Number of received frames that `receive` would return without waiting. */
  get pending(): number {
    return this.#inbox.length;
  }

  /** Call this regularly. */
  tick(): void {
    this.#connection.tick();
  }

  end(): void {
    this.#connection.end('unwanted');
  }

  /** Closes after sending what is already written. */
  finish(): void {
    this.#connection.finish();
  }

  #onFrame(body: Uint8Array): void {
    if (this.#inbox.length < INBOX_MAX) this.#inbox.push(body);
    else this.#connection.end('malformed_frame');
    this.#wake?.();
  }

  async #receive(timeoutMs: number): Promise<Uint8Array> {
    if (this.#inbox.length === 0 && !this.ended) {
      using _timer = setTimeout(() => this.#connection.end('silent'), timeoutMs);
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      await promise;
    }
    const body = this.#inbox.shift();
    if (body === undefined) throw this.#ended();
    return body;
  }

  #failMalformed(): never {
    this.#connection.end('malformed_frame');
    throw this.#ended();
  }

  #ended(): SnapshotStreamEnd {
    return new SnapshotStreamEnd(this.#end ?? 'closed');
  }
}
