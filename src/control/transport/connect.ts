import type { Socket } from 'node:net';
import { connect, type TLSSocket } from 'node:tls';
import { errorCode, errorMessage } from '../../base/error.ts';
import { formatHostPort } from '../../base/host-port.ts';
import { dialPeer } from '../../base/io/dial-peer.ts';
import {
  QUIET_PEER_DEAD_MS,
  setPeerTimeouts,
  watchPeerSocket,
} from '../../base/io/peer-sockets.ts';
import type { ControlAddress } from '../wire/model.ts';
import { ALPN_DISPATCH, MANAGER_NAME } from '../wire/protocol.ts';
import { Channel, discardStream } from './channel.ts';
import { verifyManager } from './verify-manager.ts';

const KEEPALIVE_MS = 10_000;

export const NO_ANSWER =
  'no answer: check that the host is up and that no firewall drops this TCP port';
const NO_HANDSHAKE =
  'TLS handshake timed out: the host is overloaded, or the path drops large packets';
const CAUSES: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'connection refused: check that a manager runs there',
  EHOSTUNREACH: 'host unreachable: check the address, and that the host is up',
  ENETUNREACH: 'network unreachable: this host has no route to that address',
  ENOTFOUND: 'unknown host name: check the name',
  EAI_AGAIN: 'name lookup failed: check the DNS servers of this host',
  ETIMEDOUT: NO_ANSWER,
};

/** Returns why a manager cannot be used, for operators. */
export function describeFailure(remote: ControlAddress, error: unknown): string {
  const cause = CAUSES[errorCode(error)] ?? errorMessage(error);
  return `manager ${formatHostPort(remote)}: ${cause}`;
}

/** Sessions need no TCP keepalive: they have heartbeats, whose interval suits the link. */
export function watchControlSocket(
  socket: TLSSocket,
  alpn: string,
  direction: 'inbound' | 'outbound',
): void {
  watchPeerSocket(socket, direction);
  if (alpn !== ALPN_DISPATCH) setPeerTimeouts(socket, { keepAliveMs: KEEPALIVE_MS });
  else if (direction === 'inbound') setPeerTimeouts(socket, { deadMs: QUIET_PEER_DEAD_MS });
}

export interface TlsCredentials {
  readonly keyPem: string;
  readonly certPem: string;
  /** PEM of all trusted root CAs. */
  readonly caPem: string;
}

export interface ConnectOptions {
  readonly remote: ControlAddress;
  readonly alpn: string;
  /** Also offered, for a server that lacks `alpn`. */
  readonly fallbackAlpn?: string | undefined;
  /** Without this the server is not verified, which is allowed only to fetch the CA certificate. */
  readonly caPem?: string;
  readonly keyPem?: string;
  readonly certPem?: string;
  /** Applies to the TCP connection, and again to the TLS handshake. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
  /** Replaces `dialPeer`. */
  readonly dial?: (signal: AbortSignal) => Promise<Socket>;
}

/** Opens a TLS 1.3 connection to a manager. Rejects with the cause. */
export async function connectTls(options: ConnectOptions): Promise<TLSSocket> {
  const ending = new AbortController();
  let tcp: Socket | undefined;
  const onAbort = () => ending.abort(new Error('cancelled'));
  const onTimeout = () => ending.abort(new Error(tcp === undefined ? NO_ANSWER : NO_HANDSHAKE));
  const timer = setTimeout(onTimeout, options.timeoutMs);
  if (options.signal?.aborted === true) onAbort();
  options.signal?.addEventListener('abort', onAbort);
  try {
    const { remote, dial = (signal) => dialPeer(remote, { signal }) } = options;
    tcp = await dial(ending.signal);
    timer.refresh();
    return await handshake(tcp, options, ending.signal);
  } catch (error) {
    tcp?.destroy();
    throw error;
  } finally {
    clearTimeout(timer);
    options.signal?.removeEventListener('abort', onAbort);
  }
}

function handshake(tcp: Socket, options: ConnectOptions, signal: AbortSignal): Promise<TLSSocket> {
  const { caPem, keyPem, certPem, alpn, fallbackAlpn } = options;
  const protocols = fallbackAlpn === undefined ? [alpn] : [alpn, fallbackAlpn];
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const socket = connect({
      socket: tcp,
      servername: MANAGER_NAME,
      ALPNProtocols: protocols,
      minVersion: 'TLSv1.3',
      // Verified below, before anything is sent.
      rejectUnauthorized: false,
      // Without a list, Node would parse all its public root certificates.
      ca: caPem ?? [],
      ...(keyPem === undefined || certPem === undefined ? {} : { key: keyPem, cert: certPem }),
    });
    watchControlSocket(socket, options.alpn, 'outbound');
    const settle = (error?: Error) => {
      signal.removeEventListener('abort', onAbort);
      if (error === undefined) resolve(socket);
      else {
        discardStream(socket);
        reject(error);
      }
    };
    const onAbort = () => settle(signal.reason);
    signal.addEventListener('abort', onAbort);
    socket.once('error', settle);
    socket.once('close', () => settle(new Error('connection closed')));
    socket.once('secureConnect', () => {
      socket.removeListener('error', settle);
      const refusal = caPem === undefined ? undefined : verifyManager(socket, caPem);
      if (refusal !== undefined) return settle(refusal);
      if (!protocols.includes(socket.alpnProtocol || ''))
        return settle(new Error('not a control port'));
      settle();
    });
  });
}

/** Sends one message, resolves to the next one received, and closes the connection. */
export function ask(
  socket: TLSSocket,
  message: unknown,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const settle = (error?: string, value?: unknown) => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', onAbort);
      channel.destroy();
      if (error === undefined) resolve(value);
      else reject(new Error(error));
    };
    const onAbort = () => settle('cancelled');
    const timer = setTimeout(settle, timeoutMs, 'response timed out');
    const channel = new Channel(socket, {
      onMessage: (value) => settle(undefined, value),
      onClose: () => settle('connection closed'),
    });
    signal?.addEventListener('abort', onAbort, { once: true });
    channel.send(message);
  });
}
