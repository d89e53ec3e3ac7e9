import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import {
  type AddressInfo,
  createServer as createTcpServer,
  type Server,
  type Socket,
} from 'node:net';
import {
  createServer as createTlsServer,
  type TLSSocket,
  type Server as TlsServer,
} from 'node:tls';
import { errorCode } from '../../base/error.ts';
import { AcceptGuard } from '../../base/io/accept-guard.ts';
import { portHolder } from '../../base/io/port-holder.ts';
import type { ListenAddress } from '../../base/ip-address.ts';
import type { Logger } from '../../base/logger.ts';
import type { Caller } from '../../model/access.ts';
import { TCP_CONNECTIONS_MAX } from '../../model/api-limits.ts';
import { ApiError, forbidden } from '../wire/errors.ts';
import { adminCaller } from './admission.ts';
import { admitUnlisted } from './credentials.ts';
import { socketRefused } from './socket.ts';

/** Open connections on the port; further ones are dropped. As many again may be in their TLS handshake. */
const HANDSHAKE_MS_MAX = 10_000;

export interface TlsMaterial {
  readonly certPem: string;
  readonly keyPem: string;
  /** CAs of client certificates. */
  readonly caPem: string;
  /** Says who holds a certificate of those CAs; `undefined` rejects it. By default an admin does. */
  identify?(socket: Socket, certificate: X509Certificate): Promise<(() => Caller) | undefined>;
}

export interface TcpListener {
  readonly port: number;
  /** Applies to new connections. `undefined` rejects all of them. */
  useTls(material: TlsMaterial | undefined): void;
  close(): Promise<void>;
}

/**
 * Listens on a TCP port and passes accepted connections to `serve`. TLS requires a client certificate.
 * Without TLS every client that reaches the port has root access to this host.
 *
 * @throws ApiError API_SOCKET_TAKEN, API_SOCKET_REFUSED
 */
export async function openTcp(
  serve: (socket: Socket, caller: () => Caller) => void,
  { host, port }: ListenAddress,
  security: 'tls' | 'none',
  log: Logger,
  onRejected = (remote: string, _reason: string) =>
    log.warn({ remote }, 'API client certificate rejected'),
): Promise<TcpListener> {
  const open = new Set<Socket>();
  let material: TlsMaterial | undefined;
  const handshakes = new AcceptGuard({ total: TCP_CONNECTIONS_MAX });
  const accept = async (socket: Socket) => {
    handshakes.release(socket);
    handshakes.trust(socket);
    if (open.size >= TCP_CONNECTIONS_MAX) return void socket.on('error', () => {}).destroy();
    open.add(socket);
    socket.once('close', () => open.delete(socket)).on('error', () => socket.destroy());
    const admin = adminCaller(socket);
    const caller =
      security === 'none' ? () => admin : await identify(socket as TLSSocket, material);
    if (caller === undefined) {
      onRejected(admin.from, 'the certificate was not issued to a client of this API');
      socket.destroy();
    } else if (!socket.destroyed) serve(socket, caller);
  };
  const listener: Server =
    security === 'none'
      ? // After the end of a command's input the client still reads its output.
        createTcpServer({ allowHalfOpen: true }, accept)
      : createTlsServer(
          {
            allowHalfOpen: true,
            requestCert: true,
            rejectUnauthorized: true,
            minVersion: 'TLSv1.2',
            handshakeTimeout: HANDSHAKE_MS_MAX,
          },
          accept,
        );
  if (security === 'tls') listener.on('connection', (socket) => handshakes.admit(socket));
  // Node closes a connection with an invalid certificate before it reports that. The TCP socket keeps an address that was read.
  listener.on('connection', (socket) => void socket.remoteAddress);
  listener.on('tlsClientError', (error: Error, socket: TLSSocket & { _parent?: Socket }) => {
    const reason = socket.authorizationError;
    if (reason)
      onRejected(socket._parent?.remoteAddress ?? '', `the certificate is invalid: ${reason}`);
    log.debug({ remote: socket.remoteAddress, error: error.message }, 'API TLS handshake failed');
    // Node leaves the connection open after a handshake timeout.
    socket.destroy();
  });
  await once(listener.listen({ host, port }), 'listening').catch((error) => {
    const path = `${host}:${port}`;
    if (errorCode(error) !== 'EADDRINUSE') throw socketRefused(path, error.message);
    throw new ApiError(
      { code: 'API_SOCKET_TAKEN' },
      `${path} is in use by ${portHolder('tcp', port)}: stop it, or choose another address`,
    );
  });
  // An error of `accept` must not end the agent.
  listener.on('error', () => {});
  return {
    port: (listener.address() as AddressInfo).port,
    useTls(next) {
      material = next;
      if (next === undefined) return;
      const { certPem: cert, keyPem: key, caPem: ca } = next;
      (listener as TlsServer).setSecureContext({ cert, key, ca, minVersion: 'TLSv1.2' });
    },
    close: () =>
      new Promise((resolve) => {
        listener.close(() => resolve());
        handshakes.close();
        for (const socket of open) socket.destroy();
      }),
  };
}

/**
 * A browser that has a client certificate for the status page presents it for requests of any web site.
 *
 * @throws ApiError API_FORBIDDEN for those, except for links that the user follows.
 */
export function refuseCrossSite({ socket, method, headers }: IncomingMessage): void {
  if (!('encrypted' in socket)) return;
  const { origin, host, upgrade } = headers;
  const isLink = method === 'GET' && headers['sec-fetch-dest'] === 'document';
  // Not every browser sends Fetch Metadata for a WebSocket; all send the origin (RFC 6455 §10.2).
  const isForeign =
    upgrade?.toLowerCase() === 'websocket'
      ? origin !== undefined && !origin.endsWith(`//${host}`)
      : /^(?:cross|same)-site$/.test(String(headers['sec-fetch-site'])) && !isLink;
  if (isForeign)
    throw forbidden(
      'cross-origin requests are not allowed: use the docker or shoal CLI instead of a browser',
    );
}

function identify(socket: TLSSocket, material: TlsMaterial | undefined) {
  const certificate = socket.getPeerX509Certificate();
  if (!socket.authorized || certificate === undefined || material === undefined) return undefined;
  return (material.identify ?? admitUnlisted)(socket, certificate);
}
