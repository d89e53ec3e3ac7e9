import { once } from 'node:events';
import { Socket } from 'node:net';
import type { HostPort } from '../host-port.ts';
import { dialHost } from './dial-host.ts';
import { beginAttempt } from './peer-sockets.ts';
import { loadTcpCalls } from './tcp-calls.ts';

export interface DialOptions {
  /** Cancels the dial. It has no effect on the connected socket. */
  readonly signal: AbortSignal;
  /** Applies unless the source chooser has a source for the peer. */
  readonly localAddress?: string | undefined;
}

/**
 * Opens a TCP connection to another node, from the source that `setSourceChooser` selects. Starts again if `recheck`
 * finds that the path has changed meanwhile. Pass a connection that stays open to `watchPeerSocket`.
 */
export function dialPeer(remote: HostPort, options: DialOptions): Promise<Socket> {
  return dialHost(remote, options.signal, (one, signal) =>
    dialAddress(one, { ...options, signal }),
  );
}

async function dialAddress({ address, port }: HostPort, options: DialOptions): Promise<Socket> {
  for (;;) {
    options.signal.throwIfAborted();
    const attempt = new AbortController();
    const abort = () => attempt.abort();
    const { path, end } = beginAttempt(address, abort);
    options.signal.addEventListener('abort', abort);
    let socket: Socket | undefined;
    try {
      const { localAddress } = path.kind === 'chosen' ? path : options;
      socket = path.kind === 'chosen' ? (await loadTcpCalls()).openOnDevice(path) : new Socket();
      socket.on('error', () => {});
      socket.connect({ host: address, port, ...(localAddress && { localAddress }) });
      await once(socket, 'connect', { signal: attempt.signal });
      return socket.setNoDelay();
    } catch (error) {
      socket?.destroy();
      if (!attempt.signal.aborted) throw error;
    } finally {
      end();
      options.signal.removeEventListener('abort', abort);
    }
  }
}
