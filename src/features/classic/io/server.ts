import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerResponse,
  STATUS_CODES,
} from 'node:http';
import type { Duplex } from 'node:stream';
import { json } from '../../../api/io/call.ts';
import {
  answerRaw,
  HEAD_BYTES_MAX,
  HEADERS_TIMEOUT_MS,
  internalError,
  KEEP_ALIVE_TIMEOUT_MS,
  readJson,
  send,
  toApiRefusal,
} from '../../../api/io/http.ts';
import type { ApiServer } from '../../../api/io/server.ts';
import { openTcp, type TcpListener } from '../../../api/io/tcp.ts';
import { splice } from '../../../api/io/upstream.ts';
import { badRequest } from '../../../api/wire/errors.ts';
import { engineRequest } from '../../../api/wire/member-names.ts';
import { API_VERSION_COMMON } from '../../../api/wire/system-json.ts';
import { attempt } from '../../../base/attempt.ts';
import type { ListenAddress } from '../../../base/ip-address.ts';
import type { Logger } from '../../../base/logger.ts';
import type { Prng } from '../../../base/prng.ts';
import type { Caller } from '../../../model/access.ts';
import type { ClassicStrategy } from '../../../model/classic.ts';
import { type ClassicBackend, ClassicCluster } from './cluster.ts';
import { ContainerLocations } from './container-locations.ts';
import { containerRoutes } from './containers.ts';
import { classicImageRoutes } from './images.ts';
import { classicNetworkRoutes } from './networks.ts';
import { ClassicPlacer } from './placer.ts';
import { Rescheduler } from './rescheduler.ts';
import type { ClassicRoute } from './route.ts';
import { classicSystemRoutes } from './system.ts';
import { volumeRoutes } from './volumes.ts';

const VERSION = /^\/v\d+\.\d+(?=\/)/;
const ATTACH = /^\/containers\/(?<ref>.+)\/(?<verb>attach(?:\/ws)?)$/;
const EXEC_START = /^\/exec\/(?<ref>[^/]+)\/start$/;

/** This node's own API. */
export type ClassicFallback = Pick<ApiServer, 'onRequest' | 'onUpgrade'>;

export interface ClassicServerOptions {
  readonly backend: ClassicBackend;
  readonly fallback: ClassicFallback;
  readonly strategy: ClassicStrategy;
  readonly prng: Prng;
  readonly log: Logger;
}

/**
 * The classic Swarm API: Docker's API, with the engines of all nodes as one. This node's own API serves all
 * other requests, such as those about services. The endpoint announces only the API version that applies between nodes.
 */
export class ClassicServer {
  readonly #server: Server;
  readonly #fallback: ClassicFallback;
  readonly #log: Logger;
  readonly #cluster: ClassicCluster;
  readonly #locations: ContainerLocations;
  readonly #routes: readonly ClassicRoute[];
  readonly #closing = new AbortController();
  #listener: TcpListener | undefined;

  private constructor({ backend, fallback, strategy, prng, log }: ClassicServerOptions) {
    this.#fallback = fallback;
    this.#log = log;
    const cluster = new ClassicCluster(backend);
    const locations = new ContainerLocations(cluster);
    const placer = new ClassicPlacer(cluster, strategy, prng);
    this.#cluster = cluster;
    this.#locations = locations;
    const rescheduler = new Rescheduler(cluster, placer, log, this.#closing.signal);
    this.#routes = [
      ...classicSystemRoutes(cluster, strategy),
      ...containerRoutes(cluster, placer, locations, rescheduler),
      ...classicImageRoutes(cluster),
      ...volumeRoutes(cluster),
      ...classicNetworkRoutes(cluster, placer, locations),
    ];
    this.#server = createServer({
      maxHeaderSize: HEAD_BYTES_MAX,
      headersTimeout: HEADERS_TIMEOUT_MS,
      keepAliveTimeout: KEEP_ALIVE_TIMEOUT_MS,
      // `docker cp` may send its body for hours.
      requestTimeout: 0,
    });
    this.#server.on('request', (request, response) => void this.#serve(request, response));
    this.#server.on(
      'upgrade',
      (request, socket, head) => void this.#upgrade(request, socket, head),
    );
    this.#server.on('clientError', (_error, socket) =>
      answerRaw(socket, {}, '400 Bad Request', 'the request is not HTTP'),
    );
  }

  /** @throws ApiError API_SOCKET_TAKEN, API_SOCKET_REFUSED */
  static async open(
    address: ListenAddress,
    security: 'tls' | 'none',
    options: ClassicServerOptions,
  ): Promise<ClassicServer> {
    const classic = new ClassicServer(options);
    await classic.#listen(address, security).catch(async (error) => {
      // Otherwise an endpoint that never opened would go on rescheduling containers.
      await classic.close();
      throw error;
    });
    return classic;
  }

  async #listen(address: ListenAddress, security: 'tls' | 'none'): Promise<void> {
    // The classic API knows no roles.
    const serve = (socket: Duplex, caller: () => Caller) => {
      if (attempt(caller)?.role === 'admin') this.#server.emit('connection', socket);
      else answerRaw(socket, {}, '403 Forbidden', 'the classic endpoint needs the role admin');
    };
    this.#listener = await openTcp(serve, address, security, this.#log);
  }

  get port(): number {
    return this.#listener?.port ?? 0;
  }

  /** Replaces the certificate and the CAs: see `TcpListener.useTls`. */
  useTls(...material: Parameters<TcpListener['useTls']>): void {
    this.#listener?.useTls(...material);
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#listener?.close();
    this.#server.closeAllConnections();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    response.on('error', () => response.destroy());
    const disconnected = new AbortController();
    response.once('close', () => disconnected.abort());
    try {
      const { version, path, query } = partsOf(request.url ?? '/');
      for (const route of this.#routes) {
        if (!route.methods.includes(request.method ?? '')) continue;
        const match = route.path.exec(path);
        if (match === null) continue;
        const reply = await route.handle({
          ref: decoded(match.groups?.['ref'] ?? ''),
          verb: match.groups?.['verb'] ?? '',
          version,
          query,
          body: async () => engineRequest(await readJson(request)),
          request,
          disconnected: disconnected.signal,
        });
        if (reply === undefined) break;
        response.setHeader('Api-Version', API_VERSION_COMMON);
        if (reply.kind === 'raw') await reply.serve(request, response);
        else send(response, request.method === 'HEAD', reply, this.#closing.signal);
        return;
      }
      this.#fallback.onRequest(request, response, API_VERSION_COMMON);
    } catch (error) {
      this.#refuse(error, request, response);
    }
  }

  #refuse(error: unknown, request: IncomingMessage, response: ServerResponse): void {
    const refusal = toApiRefusal(error, undefined);
    if (refusal === undefined)
      this.#log.error({ err: error, url: request.url }, 'cluster API request failed');
    const { status, message } = refusal ?? internalError(error);
    if (response.headersSent) response.destroy();
    else send(response, request.method === 'HEAD', json({ message }, status), this.#closing.signal);
  }

  /** Routes attach and exec to the container's node, all other upgrades to this node's API. */
  async #upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    socket.on('error', () => socket.destroy());
    try {
      const { version, path } = partsOf(request.url ?? '/');
      const search = /\?.*/s.exec(request.url ?? '')?.[0] ?? '';
      const attach = ATTACH.exec(path)?.groups;
      const exec = EXEC_START.exec(path)?.groups?.['ref'];
      const execNode = exec === undefined ? undefined : this.#locations.ofExec(exec);
      if (attach !== undefined) {
        const { nodeId, id } = await this.#locations.ofContainer(decoded(attach['ref'] ?? ''));
        request.url = `${version}/containers/${id}/${attach['verb']}${search}`;
        await splice(this.#cluster.upstream(nodeId), request, socket, head);
      } else if (execNode !== undefined) {
        await splice(this.#cluster.upstream(execNode), request, socket, head);
      } else {
        this.#fallback.onUpgrade(request, socket, head);
      }
    } catch (error) {
      const { status, message } = toApiRefusal(error, undefined) ?? internalError(error);
      answerRaw(socket, {}, `${status} ${STATUS_CODES[status] ?? ''}`, message);
    }
  }
}

function partsOf(url: string) {
  const [whole = '', search] = url.split(/\?(.*)/s);
  const version = VERSION.exec(whole)?.[0] ?? '';
  const query = new URLSearchParams(search);
  return { version, path: whole.slice(version.length), query };
}

function decoded(ref: string): string {
  try {
    return decodeURIComponent(ref);
  } catch {
    throw badRequest('the path is not percent-encoded UTF-8');
  }
}
