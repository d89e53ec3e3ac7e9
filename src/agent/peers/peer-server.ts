import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import {
  type ApiServer,
  HOP_HEADER,
  isLocalPortForward,
  PEER_HEADER,
  PEER_ROLE_HEADER,
  SHOAL_PREFIX,
  watchClose,
} from '../../api/index.ts';
import { addCount } from '../../base/collections.ts';
import { errorMessage } from '../../base/error.ts';
import type { HostPort } from '../../base/host-port.ts';
import type { Throttle } from '../../base/io/throttle.ts';
import { CLIENT_TUNNEL, type Gossip } from '../../gossip/index.ts';
import type { Log } from '../host/log.ts';
import type { NodeAcknowledgements } from './acknowledgements.ts';
import { readEnvelopes } from './envelope-streams.ts';
import { type ReadTaskLog, readLocalLogs } from './local-logs.ts';
import { serveLogChannel } from './log-channel.ts';
import { encodeLogFrames, HEARTBEAT_FRAME } from './log-frames.ts';
import {
  DOCKER_PREFIX,
  ENGINE_PREFIX,
  ENVELOPES_PATH,
  FACTS_PATH,
  factsMessage,
  HEARTBEAT_MS,
  LOG_CHANNEL_PATH,
  LOGS_PATH,
  type LogsRequest,
  logsRequest,
  MANAGERS_PATH,
  PEER_ANSWER_MS_MAX,
  readPeerJson,
} from './peer-protocol.ts';

export type NodeDocker = Pick<ApiServer, 'onRequest' | 'onUpgrade'>;

export interface PeerServerOptions {
  readonly gossip: Pick<Gossip, 'onTunnel'>;
  isManager(nodeId: string): boolean;
  readonly managers?: () => readonly HostPort[];
  readonly readLog: ReadTaskLog;
  /** Limits transfers for managers. */
  readonly throttle?: Throttle | undefined;
  readonly docker?: NodeDocker;
  /** Answers another node's request for confirmation. */
  readonly confirm: NodeAcknowledgements['confirm'];
  /** Receives the data path's envelopes, which are authenticated later. */
  readonly onEnvelopes?: (frames: Uint8Array) => void;
  readonly log: Log;
}

/** Only managers forward the streams of clients, and each tunnel can make this node buffer a window of data. */
const WORKER_CLIENT_TUNNELS_MAX = 128;

/** Routes of the Docker API that managers may use, by prefix. */
const DOCKER_ROUTES = [
  {
    prefix: DOCKER_PREFIX,
    // Requests about one container, or commands in it.
    paths:
      /^(?:\/v\d+\.\d+)?\/(?:containers\/(?!(?:json|create|prune)$)[^/]+(?:\/(?:json|logs|top|stats|exec|attach|resize|changes|archive|export|start|stop|restart|kill|pause|unpause|wait|update|rename))?|exec\/[^/]+\/(?:start|resize|json))$/,
  },
  {
    prefix: ENGINE_PREFIX,
    // Everything that the classic Swarm's endpoint needs.
    paths:
      /^(?:\/v\d+\.\d+)?\/(?:info|version|events|commit|system\/df|(?:containers|exec|images|volumes|networks)(?:\/.*)?)$/,
  },
] as const;

/**
 * Answers requests of other nodes. Any member may have facts confirmed and ask for the managers; logs and the Docker
 * API are for managers only. The table of routes says whom each Shoal route admits (`RouteRule.peers`).
 */
export class PeerServer {
  readonly #options: PeerServerOptions;
  readonly #server: Server;
  /** Node at the other end of each tunnel. */
  readonly #peers = new WeakMap<Duplex, string>();
  readonly #workerTunnels = new Map<string, number>();
  readonly #closing = new AbortController();
  readonly #unsubscribe: () => void;

  constructor(options: PeerServerOptions) {
    this.#options = options;
    this.#server = createServer({ headersTimeout: PEER_ANSWER_MS_MAX, requestTimeout: 0 });
    this.#server.on('request', (request, response) => void this.#serve(request, response));
    this.#server.on('upgrade', (request, socket, head) => this.#upgrade(request, socket, head));
    this.#unsubscribe = options.gossip.onTunnel((raw, peer, kind) => {
      if (kind === CLIENT_TUNNEL && !options.isManager(peer) && !this.#admit(raw, peer)) return;
      const tunnel = (options.isManager(peer) && options.throttle?.wrap(raw)) || raw;
      this.#peers.set(tunnel, peer);
      this.#server.emit('connection', tunnel);
    });
  }

  close(): void {
    this.#unsubscribe();
    this.#closing.abort();
  }

  #admit(tunnel: Duplex, worker: string): boolean {
    addCount(this.#workerTunnels, worker);
    tunnel.once('close', () => addCount(this.#workerTunnels, worker, -1));
    if ((this.#workerTunnels.get(worker) ?? 0) > WORKER_CLIENT_TUNNELS_MAX) tunnel.destroy();
    return !tunnel.destroyed;
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    response.on('error', () => response.destroy());
    try {
      if (request.method === 'POST' && request.url === FACTS_PATH) {
        await this.#serveFacts(request, response);
      } else if (this.#options.managers !== undefined && request.url === MANAGERS_PATH) {
        answer(response, 200, { managers: this.#options.managers() });
      } else if (this.#options.onEnvelopes !== undefined && request.url === ENVELOPES_PATH) {
        await readEnvelopes(request, this.#options.onEnvelopes);
        response.end();
      } else if (this.#options.docker !== undefined && request.url?.startsWith(SHOAL_PREFIX)) {
        request.headers[PEER_HEADER] = this.#peers.get(request.socket) ?? '';
        request.headers[PEER_ROLE_HEADER] = this.#isFromManager(request) ? 'manager' : 'worker';
        this.#options.docker.onRequest(request, response);
      } else if (!this.#isFromManager(request)) {
        answer(response, 403, { message: 'only managers are allowed to do this' });
      } else if (request.method === 'POST' && request.url === LOGS_PATH) {
        await this.#serveLogs(request, response);
      } else if (request.method === 'POST' && request.url === LOG_CHANNEL_PATH) {
        const closed = watchClose(response, this.#closing.signal);
        await serveLogChannel(request, response, (...batch) => this.#readLogs(...batch), closed);
      } else if (this.#options.docker !== undefined && dockerPathOf(request) !== undefined) {
        this.#options.docker.onRequest(toLocal(request), response);
      } else {
        answer(response, 404, { message: 'no such route' });
      }
    } catch (error) {
      this.#options.log.debug({ error: errorMessage(error) }, 'request of a peer failed');
      if (response.headersSent) response.destroy();
      else answer(response, 400, { message: errorMessage(error) });
    }
  }

  #upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const { docker } = this.#options;
    const isAllowed = docker !== undefined && this.#isFromManager(request);
    if (isAllowed && isLocalPortForward(request.url)) docker.onUpgrade(request, socket, head);
    else if (isAllowed && dockerPathOf(request) !== undefined)
      docker.onUpgrade(toLocal(request), socket, head);
    else
      socket
        .resume()
        .end('HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 0\r\n\r\n');
  }

  /** Checked for each request: the peer may have been demoted since it opened the tunnel. */
  #isFromManager({ socket }: IncomingMessage): boolean {
    const peer = this.#peers.get(socket);
    return peer !== undefined && this.#options.isManager(peer);
  }

  async #serveFacts(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const peer = this.#peers.get(request.socket) ?? '';
    const { facts } = await readPeerJson(request, factsMessage);
    const signal = watchClose(response, this.#closing.signal);
    answer(response, 200, { facts: await this.#options.confirm(peer, facts, signal) });
  }

  async #serveLogs(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const batch = await readPeerJson(request, logsRequest);
    const signal = watchClose(response, this.#closing.signal);
    response.writeHead(200, { 'Content-Type': 'application/octet-stream' });
    response.flushHeaders();
    using _heartbeat = setInterval(() => response.write(HEARTBEAT_FRAME), HEARTBEAT_MS);
    for await (const bytes of this.#readLogs(batch, signal)) {
      // Rejects if the client disconnects; the loop ends then.
      if (!response.write(bytes)) await once(response, 'drain', { signal }).catch(() => undefined);
    }
    response.end();
  }

  async *#readLogs({ tasks, ...query }: LogsRequest, signal: AbortSignal): AsyncIterable<Buffer> {
    const indexes = new Map(tasks.map((id, index) => [id, index]));
    for await (const block of readLocalLogs(this.#options.readLog, tasks, query, signal))
      yield encodeLogFrames(block, indexes);
  }
}

/** Path on the local Docker API; `undefined` if the request is not allowed. */
function dockerPathOf({ url = '' }: IncomingMessage): string | undefined {
  const route = DOCKER_ROUTES.find(
    ({ prefix, paths }) =>
      url.startsWith(`${prefix}/`) && paths.test(url.slice(prefix.length).replace(/\?.*/s, '')),
  );
  return route && url.slice(route.prefix.length);
}

/** Rewrites the request for the local Docker API, which must not forward it to other nodes again. */
function toLocal(request: IncomingMessage): IncomingMessage {
  request.url = dockerPathOf(request) ?? '/';
  request.headers[HOP_HEADER] = '1';
  return request;
}

function answer(response: ServerResponse, status: number, body: object): void {
  response.writeHead(status, { 'Content-Type': 'application/json' });
  response.end(`${JSON.stringify(body)}\n`);
}
