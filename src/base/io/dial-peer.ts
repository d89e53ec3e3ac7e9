import dns, { type LookupAddress } from 'node:dns';
import { once } from 'node:events';
import { isIP, Socket } from 'node:net';
import { errorCode, errorMessage } from '../error.ts';
import type { HostPort } from '../host-port.ts';
import { withTimeLimit } from './abort-with.ts';
import { beginAttempt } from './peer-sockets.ts';
import { loadTcpCalls } from './tcp-calls.ts';
import { untilAborted } from './until-aborted.ts';

/** Time for each of a name's addresses except the last. It allows for a slow round trip. */
const ADDRESS_MS_MAX = 1_200;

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
export async function dialPeer(remote: HostPort, options: DialOptions): Promise<Socket> {
  if (isIP(remote.address) !== 0) return dialAddress(remote, options);
  const addresses = await untilAborted(resolveName(remote.address), options.signal);
  const errors: unknown[] = [];
  for (const address of addresses) {
    const dial = (signal: AbortSignal) =>
      dialAddress({ ...remote, address }, { ...options, signal });
    try {
      return await (address === addresses.at(-1)
        ? dial(options.signal)
        : withTimeLimit(ADDRESS_MS_MAX, [options.signal], dial));
    } catch (error) {
      options.signal.throwIfAborted();
      errors.push(error);
    }
  }
  // A refusal shows that the host was reached, which says more than the failure of another address.
  const cause = errors.find((error) => errorCode(error) === 'ECONNREFUSED') ?? errors.at(-1);
  throw Object.assign(new AggregateError(errors, errorMessage(cause)), { code: errorCode(cause) });
}

/** Returns a name's addresses with alternating families (RFC 8305 §4), so that a broken family costs one attempt. */
async function resolveName(name: string): Promise<string[]> {
  const all = await new Promise<LookupAddress[]>((resolve, reject) =>
    dns.lookup(name, { all: true, hints: dns.ADDRCONFIG }, (error, found) =>
      error ? reject(error) : resolve(found),
    ),
  );
  const preferred = all.filter(({ family }) => family === all[0]?.family);
  const others = all.filter(({ family }) => family !== all[0]?.family);
  const ordered = all.flatMap((_, index) => [preferred[index] ?? [], others[index] ?? []].flat());
  return [...new Set(ordered.map(({ address }) => address))];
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
