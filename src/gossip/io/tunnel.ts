import { Duplex } from 'node:stream';
import type { Connection, Stream } from '@libp2p/interface';
import { addCount } from '../../base/collections.ts';
import { withTimeLimit } from '../../base/io/abort-with.ts';
import { noteStreamed } from '../../base/io/stream-garbage.ts';
import { CONNECTIONS_MAX, TCP_CONNECTIONS_MAX } from '../../model/api-limits.ts';
import { SwarmError } from '../../model/swarm-error.ts';

export interface TunnelKind {
  readonly protocol: string;
  /** Concurrent tunnels per member and direction. */
  readonly perMemberMax: number;
  /** Without this, a tunnel may last as long as its connection. */
  readonly idleMsMax?: number;
}

/** The agents' own requests. The idle time is long enough for an interactive shell left open. */
export const REQUEST_TUNNEL: TunnelKind = {
  protocol: '/shoal/tunnel/1',
  perMemberMax: 64,
  idleMsMax: 4 * 3_600_000,
};
/**
 * What a node forwards for the clients of its API, such as logs, exec and ports. A client may hold such a tunnel for as
 * long as it likes, so they are counted apart. Each API connection needs at most one to a node.
 */
export const CLIENT_TUNNEL: TunnelKind = {
  ...REQUEST_TUNNEL,
  protocol: '/shoal/port/1',
  perMemberMax: CONNECTIONS_MAX + TCP_CONNECTIONS_MAX,
};
/** Limit for dialing a live member and opening the stream. It exceeds that of a handshake. */
const TUNNEL_OPEN_MS_MAX = 30_000;
/** At this interval, the wait for any other member ends. */
const LIVENESS_CHECK_MS = 10_000;
/**
 * By default, yamux grows the window of a fast sender to four times the size of the receiver's
 * buffer, and aborts the stream if its reader pauses.
 */
const WINDOW_BYTES_MAX = 1 << 20;

/** Internal field of a yamux stream that limits its window. */
interface Windowed {
  maxStreamWindowSize?: number;
}

export interface TunnelConnections {
  /** Returns an open connection, dialing the member if necessary. */
  connect(member: string, signal: AbortSignal): Promise<Connection>;
  /** Keeps connections to the member open even if no ring needs them. @returns Ends that. */
  pin?(member: string): () => void;
  /** Whether a member that does not answer may only be slow. */
  isLive?(member: string): boolean;
  /** The member's gossip port, if it is known. */
  portOf?(member: string): number | undefined;
}

/** Called with each tunnel from another member. `from` is authenticated. */
export type TunnelHandler = (tunnel: Duplex, from: string, kind: TunnelKind) => void;

type Direction = 'inbound' | 'outbound';

/** Byte streams of one kind between this member and others, in both directions. */
export class Tunnels {
  readonly kind: TunnelKind;
  readonly #connections: TunnelConnections;
  /** Open tunnels by direction and member. */
  readonly #open = { inbound: new Map<string, number>(), outbound: new Map<string, number>() };
  readonly #closing = new AbortController();
  #handler: TunnelHandler | undefined;

  constructor(kind: TunnelKind, connections: TunnelConnections) {
    this.kind = kind;
    this.#connections = connections;
  }

  get count(): number {
    let count = 0;
    for (const perMember of Object.values(this.#open))
      for (const n of perMember.values()) count += n;
    return count;
  }

  /** Accepts tunnels from other members. @returns Stops accepting. */
  onTunnel(handler: TunnelHandler): () => void {
    this.#handler = handler;
    return () => {
      if (this.#handler === handler) this.#handler = undefined;
    };
  }

  /** @throws SwarmError SWARM_UNREACHABLE, SWARM_EXHAUSTED */
  async open(member: string, signal: AbortSignal): Promise<Duplex> {
    const release = this.#reserve('outbound', member);
    if (release === undefined) {
      const what = `tunnels to node ${member}`;
      throw new SwarmError({ code: 'SWARM_EXHAUSTED', what }, `too many ${what}: close some first`);
    }
    const gone = new AbortController();
    using _checks = setInterval(() => {
      if (!this.#connections.isLive?.(member)) gone.abort();
    }, LIVENESS_CHECK_MS).unref();
    try {
      const signals = [signal, this.#closing.signal, gone.signal];
      const stream = await withTimeLimit(TUNNEL_OPEN_MS_MAX, signals, (ending) =>
        this.#openStream(member, ending),
      );
      return this.#wrap(stream, release);
    } catch (error) {
      release();
      signal.throwIfAborted();
      if (error instanceof SwarmError) throw error;
      throw unreachableMember(member, this.#connections.portOf?.(member), error);
    }
  }

  /** Handles an incoming stream. `member` is undefined if the peer is not a member. */
  accept(stream: Stream, member: string | undefined): void {
    const release = member === undefined ? undefined : this.#reserve('inbound', member);
    if (release === undefined || member === undefined || this.#handler === undefined) {
      release?.();
      stream.abort(new Error('tunnel rejected'));
      return;
    }
    this.#handler(this.#wrap(stream, release), member, this.kind);
  }

  /** Open tunnels end when their connections close. */
  close(): void {
    this.#closing.abort();
    this.#handler = undefined;
  }

  /**
   * The member keeps a connection for a tunnel only once it has accepted it, and may close it as stalled or unused
   * before. No data has been sent by then, so one more attempt is safe.
   */
  async #openStream(member: string, signal: AbortSignal, mayRetry = true): Promise<Stream> {
    const { protocol, perMemberMax } = this.kind;
    const connection = await this.#connections.connect(member, signal);
    try {
      return await connection.newStream(protocol, { signal, maxOutboundStreams: perMemberMax });
    } catch (error) {
      if (!mayRetry || signal.aborted || connection.status === 'open') throw error;
      return this.#openStream(member, signal, false);
    }
  }

  #wrap(stream: Stream, release: () => void): Duplex {
    const tunnel = new TunnelDuplex(stream, this.kind.idleMsMax);
    tunnel.once('close', release);
    // Without a listener, an error before or after use would end the process.
    tunnel.on('error', () => undefined);
    return tunnel;
  }

  /** Reserves a tunnel. @returns Releases it; `undefined` if there are too many. */
  #reserve(direction: Direction, member: string): (() => void) | undefined {
    const counts = this.#open[direction];
    const count = counts.get(member) ?? 0;
    if (count >= this.kind.perMemberMax || this.#closing.signal.aborted) return undefined;
    counts.set(member, count + 1);
    const unpin = this.#connections.pin?.(member);
    let isOpen = true;
    return () => {
      if (!isOpen) return;
      isOpen = false;
      addCount(counts, member, -1);
      unpin?.();
    };
  }
}

export function unreachableMember(
  member: string,
  port: number | undefined,
  cause?: unknown,
): SwarmError {
  const which = port === undefined ? 'gossip port' : `port ${port}/tcp`;
  return new SwarmError(
    { code: 'SWARM_UNREACHABLE', node: member },
    `node ${member} is unreachable: check that it is up and that its ${which} is open`,
    { cause },
  );
}

/**
 * A libp2p stream as a Node.js Duplex, with backpressure and half-close. If the peer did not close
 * the stream, its end is an error, so that a broken connection is not mistaken for the end of data.
 */
class TunnelDuplex extends Duplex {
  readonly #stream: Stream;
  readonly #idle: NodeJS.Timeout | undefined;
  #hasEnded = false;
  #isPaused = false;
  #isResuming = false;
  #waiting: (() => void) | undefined;

  constructor(stream: Stream, idleMsMax: number | undefined) {
    super({ allowHalfOpen: true });
    this.#stream = stream;
    (stream as Windowed).maxStreamWindowSize = WINDOW_BYTES_MAX;
    if (idleMsMax !== undefined)
      this.#idle = setTimeout(
        () => this.destroy(new Error('tunnel idle for too long')),
        idleMsMax,
      ).unref();
    stream.addEventListener('message', ({ data }) => this.#onData(data.subarray()));
    stream.addEventListener('remoteCloseWrite', () => {
      this.#hasEnded = true;
    });
    stream.addEventListener('end', () => this.#onEnd());
    stream.addEventListener('close', ({ error }) => {
      if (error !== undefined) this.destroy(error);
    });
    // The stream first sends its own buffer, in a microtask queued before this one.
    stream.addEventListener('drain', () => queueMicrotask(() => this.#onDrain()));
    // The stream may have ended before the listeners were added.
    this.#hasEnded = stream.remoteWriteStatus === 'closed' && stream.status === 'open';
    if (stream.readableEnded) this.#onEnd();
    else if (stream.status !== 'open') this.destroy(new Error('tunnel broke'));
  }

  override _read(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    // The stream delivers its buffer before it reopens the window. A pause in between would leave the window open, and
    // the stream would abort when its buffer overflows.
    this.#isResuming = true;
    if (this.#stream.readStatus === 'paused') this.#stream.resume();
    this.#isResuming = false;
    if (this.#isPaused) this.#pause();
  }

  override _write(chunk: Buffer, _encoding: string, done: (error?: Error) => void): void {
    this.#idle?.refresh();
    noteStreamed(chunk.length);
    try {
      this.#stream.send(chunk);
    } catch (error) {
      done(error as Error);
      return;
    }
    if (this.#stream.writableNeedsDrain) this.#waiting = done;
    else done();
  }

  /** HTTP writes each chunk of a body in four pieces, which libp2p would frame and encrypt one by one. */
  override _writev(pieces: { chunk: Buffer }[], done: (error?: Error) => void): void {
    this._write(Buffer.concat(pieces.map(({ chunk }) => chunk)), 'buffer', done);
  }

  override _final(done: (error?: Error) => void): void {
    this.#stream.close().then(() => done(), done);
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    clearTimeout(this.#idle);
    this.#waiting = undefined;
    this.#stream.abort(error ?? new Error('tunnel closed'));
    done(error);
  }

  #onData(bytes: Uint8Array): void {
    this.#idle?.refresh();
    noteStreamed(bytes.length);
    if (this.destroyed || this.push(bytes)) return;
    this.#isPaused = true;
    if (!this.#isResuming) this.#pause();
  }

  #pause(): void {
    if (this.#stream.readStatus === 'readable') this.#stream.pause();
  }

  #onEnd(): void {
    if (this.destroyed) return;
    if (this.#hasEnded) this.push(null);
    else this.destroy(new Error('tunnel broke'));
  }

  #onDrain(): void {
    if (this.#stream.writableNeedsDrain) return;
    const done = this.#waiting;
    this.#waiting = undefined;
    done?.();
  }
}
