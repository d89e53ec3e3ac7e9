// Workarounds for libp2p. test/library-internals.test.ts checks the internal members that this directory uses.

import { EventEmitter, setMaxListeners } from 'node:events';
import type { Server, Socket } from 'node:net';
import type {
  ComponentLogger,
  Connection,
  Libp2p,
  Logger,
  StreamMuxerFactory,
  Transport,
} from '@libp2p/interface';
import type { Multiaddr } from '@multiformats/multiaddr';
import { attempt } from '../../base/attempt.ts';
import { toError } from '../../base/error.ts';

const ignore = () => {};
const NO_LOG: Logger = Object.assign(() => {}, {
  error: ignore,
  trace: ignore,
  enabled: false,
  newScope: () => NO_LOG,
});

/** libp2p's own logger builds three functions with accessors for each stream, even while it is switched off. */
export const NO_LOGS: ComponentLogger = { forComponent: () => NO_LOG };

/**
 * libp2p locks, decodes and encodes the peer's entry for each dial and stream. Nothing reads those entries: the members'
 * addresses come from SWIM, and all members speak the same protocols. Sorting the node's own addresses would load ICU.
 */
export function disablePeerStore({ peerStore }: Libp2p): void {
  peerStore.merge =
    peerStore.patch =
    peerStore.get =
      async (id) => ({
        id,
        addresses: [],
        protocols: [],
        metadata: new Map(),
        tags: new Map(),
      });
}

const STREAM_ESTABLISHED = 3;

/** Internal members of yamux. */
interface GuardedStream {
  readonly state: number;
  readonly recvWindow: number;
  readonly recvWindowCapacity: number;
  sendWindowUpdate(): void;
  abort(error: Error): void;
}

interface GuardedMuxer {
  _newStream?(...args: unknown[]): GuardedStream;
}

/**
 * Prevents a crash when a connection closes while a stream opens.
 *
 * yamux announces a new stream in a microtask and may increase its window there. If the connection
 * was closed in the meantime, the send throws where no caller can catch it. (js-libp2p #3512 fixed
 * this for `drain` only.) The wrapper aborts the stream instead.
 */
export function guardedYamux<Factory extends StreamMuxerFactory>(
  yamux: () => Factory,
): () => Factory {
  return () => {
    const factory = yamux();
    const createStreamMuxer = factory.createStreamMuxer.bind(factory);
    factory.createStreamMuxer = (connection) => {
      const muxer = createStreamMuxer(connection);
      guardMuxer(muxer as unknown as GuardedMuxer);
      // yamux leaves the connection open after an error of either side. No stream would open, and no dial would replace it.
      const abort = muxer.abort.bind(muxer);
      muxer.abort = (error) => {
        attempt(() => abort(error));
        connection.abort(error);
      };
      // Each stream waits on the signal while it closes. When libp2p stops, it passes one that allows ten listeners.
      const close = muxer.close.bind(muxer);
      muxer.close = (options) => {
        if (options?.signal)
          setMaxListeners(muxer.streams.length + EventEmitter.defaultMaxListeners, options.signal);
        return close(options);
      };
      return muxer;
    };
    return factory;
  };
}

function guardMuxer(muxer: GuardedMuxer): void {
  const newStream = muxer._newStream?.bind(muxer);
  if (newStream === undefined) return;
  muxer._newStream = (...args) => {
    const stream = newStream(...args);
    const sendWindowUpdate = stream.sendWindowUpdate.bind(stream);
    stream.sendWindowUpdate = () => {
      // yamux would answer every data frame. The sender has more than three quarters of its window left.
      if (
        stream.state === STREAM_ESTABLISHED &&
        stream.recvWindowCapacity > 0.75 * stream.recvWindow
      )
        return;
      try {
        sendWindowUpdate();
      } catch (error) {
        stream.abort(toError(error));
      }
    };
    return stream;
  };
}

export interface SocketHooks {
  connect(address: Multiaddr, options: { readonly signal: AbortSignal }): Promise<Socket>;
  onListening(server: Server): void;
}

/** The TCP transport has no options for its sockets, so this uses its internal members `_connect` and `server`. */
export function withSocketHooks<Components>(
  tcp: (components: Components) => Transport,
  { connect, onListening }: SocketHooks,
): (components: Components) => Transport {
  return (components) => {
    const transport = Object.assign(tcp(components), { _connect: connect });
    const createListener = transport.createListener.bind(transport);
    transport.createListener = (options) => {
      const listener = createListener(options);
      const { server } = listener as unknown as { readonly server: Server };
      server.on('listening', () => onListening(server));
      return listener;
    };
    return transport;
  };
}

/** The TCP socket, from private fields; `undefined` for a relayed connection. */
export function socketOf(connection: Connection): Socket | undefined {
  return (connection as unknown as { readonly maConn: { readonly socket?: Socket } }).maConn.socket;
}

/** libp2p writes the length and the body of each frame separately: sends those of one tick in one system call. */
export function gatherWrites(connection: Connection): void {
  const socket = socketOf(connection);
  if (socket === undefined) return;
  const write = socket.write.bind(socket) as (...args: unknown[]) => boolean;
  socket.write = (...args: unknown[]) => {
    if (socket.writableCorked === 0) {
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    return write(...args);
  };
}
