import { connect, type TLSSocket } from 'node:tls';
import { errorCode, errorMessage } from '../../base/error.js';
import { formatHostPort } from '../../base/host-port.js';
import type { ControlAddress } from '../wire/model.js';
import { ALPN_DISPATCH, MANAGER_NAME } from '../wire/protocol.js';
import { Channel, discardStream } from './channel.js';
import { verifyManager } from './verify-manager.js';

const KEEPALIVE_MS = 10_000;
/**
 * These apply to names with several addresses. Node gives up an address after this time; its default is less than a
 * slow round trip.
 */
const NAME_ATTEMPTS = { autoSelectFamily: true, autoSelectFamilyAttemptTimeout: 1_200 };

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

/** Sessions have heartbeats instead, whose interval suits the link. */
export function keepAlive(socket: TLSSocket): void {
  if (socket.alpnProtocol !== ALPN_DISPATCH) socket.setKeepAlive(true, KEEPALIVE_MS);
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
  /** Without this the server is not verified, which is allowed only to fetch the CA certificate. */
  readonly caPem?: string;
  readonly keyPem?: string;
  readonly certPem?: string;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/** Opens a TLS 1.3 connection to a manager. Rejects with the cause. */
export function connectTls(options: ConnectOptions): Promise<TLSSocket> {
  const { remote, caPem, keyPem, certPem, signal } = options;
  return new Promise((resolve, reject) => {
    const socket = connect({
      host: remote.address,
      port: remote.port,
      ...NAME_ATTEMPTS,
      servername: MANAGER_NAME,
      ALPNProtocols: [options.alpn],
      minVersion: 'TLSv1.3',
      // Verified below, before anything is sent.
      rejectUnauthorized: false,
      // Without a list, Node would parse all its public root certificates.
      ca: caPem ?? [],
      ...(keyPem === undefined || certPem === undefined ? {} : { key: keyPem, cert: certPem }),
    });
    const settle = (error?: Error) => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', onAbort);
      if (error === undefined) resolve(socket);
      else {
        discardStream(socket);
        reject(error);
      }
    };
    const onAbort = () => settle(new Error('cancelled'));
    const onTimeout = () => settle(new Error(socket.connecting ? NO_ANSWER : NO_HANDSHAKE));
    const timer = setTimeout(onTimeout, options.timeoutMs);
    if (signal?.aborted === true) return onAbort();
    signal?.addEventListener('abort', onAbort, { once: true });
    socket.once('error', settle);
    socket.once('close', () => settle(new Error('connection closed')));
    socket.once('secureConnect', () => {
      socket.removeListener('error', settle);
      const refusal = caPem === undefined ? undefined : verifyManager(socket, caPem);
      if (refusal !== undefined) return settle(refusal);
      if (socket.alpnProtocol !== options.alpn) return settle(new Error('not a control port'));
      socket.setNoDelay(true);
      keepAlive(socket);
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
