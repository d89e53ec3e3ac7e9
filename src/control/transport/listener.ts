import { once } from 'node:events';
import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import { errorCode } from '../../base/error.ts';
import { AcceptGuard } from '../../base/io/accept-guard.ts';
import { portHolder } from '../../base/io/port-holder.ts';
import { loadTcpCalls } from '../../base/io/tcp-calls.ts';
import { plainAddress } from '../../base/ip-address.ts';
import type { Logger } from '../../base/logger.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { ControlAddress } from '../wire/model.ts';
import { discardStream } from './channel.ts';
import { type TlsCredentials, watchControlSocket } from './connect.ts';

/** Open connections; further ones are closed. */
const CONNECTIONS_MAX = 16_384;
/** Unfinished TLS handshakes, in total and per remote address. */
const HANDSHAKES_MAX = { total: 512, perAddress: 128 };
const HANDSHAKE_MS_MAX = 5_000;

export interface ListenerConfig extends TlsCredentials {
  /** Port 0: any free port. */
  readonly listen: ControlAddress;
  readonly log: Logger;
  /** Accepted ALPN names. */
  readonly protocols: readonly string[];
  /** Called with unauthenticated connections: the handler of each protocol checks the peer. */
  readonly onSocket: (socket: TLSSocket, remoteAddress: string) => void;
}

/** The control port: a TLS 1.3 listener for several protocols, selected by ALPN. */
export class Listener {
  readonly #config: ListenerConfig;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  readonly #handshakes = new AcceptGuard(HANDSHAKES_MAX);
  /** Connections were closed as `overflows` because there were too many, and as `strangers` for an unknown ALPN name. */
  readonly #counts = { failedHandshakes: 0, overflows: 0, strangers: 0 };

  private constructor(config: ListenerConfig) {
    this.#config = config;
    this.#server = createServer({
      key: config.keyPem,
      cert: config.certPem,
      ca: config.caPem,
      ALPNProtocols: [...config.protocols],
      minVersion: 'TLSv1.3',
      // Joining nodes have no certificate yet; each protocol checks the peer itself.
      requestCert: true,
      rejectUnauthorized: false,
      handshakeTimeout: HANDSHAKE_MS_MAX,
    });
    this.#server.maxConnections = CONNECTIONS_MAX;
    this.#server.on('connection', (socket: Socket) => this.#onConnection(socket));
    this.#server.on('secureConnection', (socket) => this.#onSecure(socket));
    this.#server.on('tlsClientError', (_error, socket) => {
      this.#counts.failedHandshakes++;
      socket.destroy();
    });
    this.#server.on('drop', () => this.#counts.overflows++);
  }

  /** @throws SwarmError `SWARM_PORT_TAKEN`, `SWARM_BAD_ADDRESS`. */
  static async open(config: ListenerConfig): Promise<Listener> {
    const listener = new Listener(config);
    const { address, port } = config.listen;
    const { limitSegments } = await loadTcpCalls();
    // 0.0.0.0 includes IPv6, as in Docker. Without a host, Node binds `::` where IPv6 exists.
    const host = address === '0.0.0.0' ? undefined : address;
    try {
      await once(listener.#server.listen({ host, port, backlog: 1024 }), 'listening');
      limitSegments(listener.#server);
    } catch (error) {
      throw listenError(error, port);
    }
    listener.#server.on('error', (error) => config.log.error({ err: error }, 'control port error'));
    return listener;
  }

  get port(): number {
    const address = this.#server.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  stats() {
    const { size: handshakes, evictions } = this.#handshakes;
    const overflows = this.#counts.overflows + evictions;
    return { connections: this.#sockets.size, handshakes, ...this.#counts, overflows };
  }

  /** Applies to new connections only. */
  setCertificate(keyPem: string, certPem: string, caPem: string): void {
    this.#server.setSecureContext({ key: keyPem, cert: certPem, ca: caPem, minVersion: 'TLSv1.3' });
  }

  /** @param graceMs Time for pending messages before connections are closed. */
  async close(graceMs = 200): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    const timer = setTimeout(() => {
      for (const socket of this.#sockets) socket.destroy();
    }, graceMs);
    await closed;
    clearTimeout(timer);
  }

  #onConnection(socket: Socket): void {
    this.#sockets.add(socket);
    socket.on('error', () => socket.destroy()).once('close', () => this.#sockets.delete(socket));
    this.#handshakes.admit(socket);
  }

  #onSecure(socket: TLSSocket): void {
    this.#handshakes.release(socket);
    if (socket.authorized) this.#handshakes.trust(socket);
    socket.setNoDelay(true);
    watchControlSocket(socket, socket.alpnProtocol || '', 'inbound');
    const remoteAddress = plainAddress(socket.remoteAddress);
    if (this.#config.protocols.includes(socket.alpnProtocol || ''))
      this.#config.onSocket(socket, remoteAddress);
    else {
      this.#counts.strangers++;
      discardStream(socket);
    }
  }
}

function listenError(error: unknown, port: number): unknown {
  const code = errorCode(error);
  if (code === 'EADDRINUSE') {
    const by = portHolder('tcp', port);
    return new SwarmError(
      { code: 'SWARM_PORT_TAKEN', port, protocol: 'tcp', by },
      `tcp port ${port} is taken by ${by}: free it, or choose another with --listen-addr`,
    );
  }
  if (code === 'EADDRNOTAVAIL' || code === 'ENOTFOUND' || code === 'EINVAL')
    return new SwarmError(
      { code: 'SWARM_BAD_ADDRESS', kind: 'listen' },
      'the listen address is not an address of this host: choose one with --listen-addr',
    );
  return error;
}
