import { connect, type TLSSocket } from 'node:tls';
import type { ControlAddress } from '../wire/model.js';
import { MANAGER_NAME } from '../wire/protocol.js';
import { Channel } from './channel.js';
import { verifyManager } from './verify-manager.js';

export interface ConnectOptions {
  readonly remote: ControlAddress;
  readonly alpn: string;
  /** Absent: the server is not verified, which is allowed only to fetch the CA certificate. */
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
      servername: MANAGER_NAME,
      ALPNProtocols: [options.alpn],
      minVersion: 'TLSv1.3',
      // Verified below, before anything is sent.
      rejectUnauthorized: false,
      ...(caPem === undefined ? {} : { ca: caPem }),
      ...(keyPem === undefined || certPem === undefined ? {} : { key: keyPem, cert: certPem }),
    });
    const settle = (error?: Error) => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', onAbort);
      if (error === undefined) resolve(socket);
      else {
        socket.on('error', () => {});
        socket.destroy();
        reject(error);
      }
    };
    const onAbort = () => settle(new Error('cancelled'));
    const timer = setTimeout(() => settle(new Error('connection timed out')), options.timeoutMs);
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
      socket.setKeepAlive(true, 10_000);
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
    const settle = (settled: () => void) => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', onAbort);
      channel.destroy();
      settled();
    };
    const onAbort = () => settle(() => reject(new Error('cancelled')));
    const timer = setTimeout(
      () => settle(() => reject(new Error('response timed out'))),
      timeoutMs,
    );
    const channel = new Channel(socket, {
      onMessage: (value) => settle(() => resolve(value)),
      onClose: () => settle(() => reject(new Error('connection closed'))),
    });
    signal?.addEventListener('abort', onAbort, { once: true });
    channel.send(message);
  });
}
