import { once } from 'node:events';
import { createServer, type Server, Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { resetSocket } from '../../../../base/io/reset-socket.ts';
import { withoutPrefix } from '../../../../base/ip-address.ts';
import type { Ticket } from '../../balance/backend-set.ts';
import { RESPONSE_TIMEOUT_MS } from '../../balance/config.ts';
import type { ChosenBackend, FlowEnd, OpenFlow } from '../../model.ts';
import { KEEPALIVE_MS } from '../../policy.ts';
import { ClientShares } from '../core/client-shares.ts';
import { Ipv4Only } from '../core/ipv4-only.ts';
import { type FlowAddress, proxyHeader } from '../wire/proxy-protocol.ts';
import { errnoOf, isWithoutIpv6, ListenSockets, type PortableOptions } from './listen-sockets.ts';

/** Open TCP flows, two descriptors each. */
const TCP_FLOWS_MAX = 16_384;
/** Limited by net.core.somaxconn. */
const BACKLOG = 4096;

/** Connect errors caused by this host and not by the backend. */
const LOCAL_ERRORS = new Set(['EMFILE', 'ENFILE', 'ENOBUFS', 'EADDRNOTAVAIL']);

/** Relays TCP connections on `node:net`, including half-close, backpressure and resets. */
export class TcpProxy {
  readonly #options: PortableOptions;
  readonly sockets = new ListenSockets<Server>((server) => server.close());
  readonly flows = new Set<TcpFlow>();
  readonly #flowsMax: number;
  readonly #shares: ClientShares;
  readonly #ipv4Only = new Ipv4Only();

  constructor(options: PortableOptions) {
    this.#options = options;
    this.#flowsMax = options.tcpFlowsMax ?? TCP_FLOWS_MAX;
    this.#shares = new ClientShares(this.#flowsMax);
  }

  open(listener: number, port: number, addresses: readonly string[]) {
    return this.sockets.open(listener, addresses, (address) =>
      this.#listen(listener, address, port),
    );
  }

  resetGone(): void {
    for (const flow of this.flows) flow.resetIfGone();
  }

  stop(): void {
    this.sockets.closeAll();
    for (const flow of this.flows) flow.reset('backend_gone');
  }

  async #listen(listener: number, address: string, port: number): Promise<Server> {
    const server = createServer(
      // Not read before a backend has accepted: until then, another backend can be tried.
      { allowHalfOpen: true, pauseOnConnect: true, noDelay: true, keepAlive: true },
      (socket) => this.#onConnection(listener, socket),
    );
    const fd = this.#options.takeSocket?.('tcp', address, port)?.fd;
    try {
      if (fd === undefined) await listen(server, address, port);
      else await once(server.listen({ fd }, BACKLOG), 'listening');
    } catch (error) {
      if (!isWithoutIpv6(address, error)) throw error;
      await listen(server, '0.0.0.0', port);
    }
    // Emitted if a single connection cannot be accepted (no descriptors); the server continues.
    server.on('error', () => undefined);
    return server;
  }

  #onConnection(listener: number, downstream: Socket): void {
    const { policy } = this.#options;
    policy.accepted(listener);
    const client = downstream.remoteAddress ?? '';
    if (this.flows.size >= this.#flowsMax || !this.#shares.acquire(client)) {
      downstream.on('error', () => undefined);
      resetSocket(downstream);
      policy.ended(listener, 'limit', 0, 0);
      return;
    }
    const flow: TcpFlow = new TcpFlow(this.#options, this.#ipv4Only, listener, downstream, () => {
      if (this.flows.delete(flow)) this.#shares.release(client);
    });
    this.flows.add(flow);
    flow.connect();
  }
}

/**
 * Source address of a connection to a backend, as in native/proxy/sockets.h: the client's address and port; the
 * client's address with another port, if its own is in use towards the backend; this node's address, to the backend's
 * IPv6 address, which shows whether anything listens there; this node's address.
 */
type Source = 'client' | 'client-any-port' | 'node-ipv6' | 'node';

const isAsClient = (source: Source) => source === 'client' || source === 'client-any-port';

/** A client's connection and the one to its backend. */
class TcpFlow {
  readonly #options: PortableOptions;
  readonly #ipv4Only: Ipv4Only;
  readonly listener: number;
  readonly #downstream: Socket;
  readonly #onEnd: () => void;
  readonly #startedMs = performance.now();
  readonly #tried: Ticket[] = [];
  #upstream: Socket | undefined;
  #ticket: Ticket | undefined;
  #isConnected = false;
  #hasResponse = false;
  #hasTimedOut = false;
  #responseTimer: NodeJS.Timeout | undefined;
  #requestMs: number | undefined;
  /** Further backends are connected from this node's address only. */
  #isSnatOnly = false;
  /** Nothing listens at the backend's IPv6 address. */
  #wasIpv6Refused = false;
  #end: FlowEnd | undefined;

  constructor(
    options: PortableOptions,
    ipv4Only: Ipv4Only,
    listener: number,
    downstream: Socket,
    onEnd: () => void,
  ) {
    this.#options = options;
    this.#ipv4Only = ipv4Only;
    this.listener = listener;
    this.#downstream = downstream;
    this.#onEnd = onEnd;
    downstream.setKeepAlive(true, KEEPALIVE_MS);
    downstream.on('error', () => this.reset('client_reset'));
    downstream.on('close', () => this.#onClose());
  }

  view(): OpenFlow {
    const { remoteAddress = '', remotePort = 0, bytesWritten } = this.#downstream;
    const ticket = this.#ticket;
    return {
      listener: this.listener,
      clientAddress: remoteAddress,
      clientPort: remotePort,
      startedMs: this.#startedMs,
      ...(ticket !== undefined && { ticket }),
      bytesUp: this.#upstream?.bytesWritten ?? 0,
      bytesDown: bytesWritten,
    };
  }

  connect(): void {
    const { policy } = this.#options;
    const { remoteAddress = '', remotePort = 0 } = this.#downstream;
    const upstream = policy.choose(this.listener, remoteAddress, remotePort, this.#tried);
    if (upstream === 'refused' || upstream === undefined) {
      this.reset(upstream ?? (this.#tried.length === 0 ? 'no_backend' : 'unreachable'));
      return;
    }
    this.#ticket = upstream.ticket;
    this.#wasIpv6Refused = false;
    this.#attempt(upstream, this.#firstSource(upstream));
  }

  #firstSource(upstream: ChosenBackend): Source {
    if (upstream.asClient !== true || this.#isSnatOnly) return 'node';
    const address = this.#separateIpv6(upstream);
    return address === undefined || this.#ipv4Only.shouldTry(address, performance.now())
      ? 'client'
      : 'node';
  }

  /** Names the backend's separate address for IPv6 clients; `undefined` if this client uses the common one. */
  #separateIpv6({ address6, port }: ChosenBackend): string | undefined {
    const isV6 = addressOf(this.#downstream).includes(':');
    return isV6 && address6 !== undefined ? `${address6} ${port}` : undefined;
  }

  #attempt(upstream: ChosenBackend, source: Source): void {
    const { policy } = this.#options;
    const address = this.#separateIpv6(upstream);
    let socket: Socket;
    try {
      socket = this.#open(upstream, source);
    } catch {
      if (source === 'client') this.#attempt(upstream, 'client-any-port');
      else if (source !== 'node') this.#attempt(upstream, 'node');
      else this.#onRefused();
      return;
    }
    this.#upstream = socket;
    const startedMs = performance.now();
    const timer = setTimeout(() => {
      // Responses to the client's address may be misrouted; the next backend is not tried that source.
      this.#isSnatOnly ||= isAsClient(source);
      if (source !== 'node' && address !== undefined)
        this.#ipv4Only.refused(address, performance.now());
      socket.destroy();
      this.#onRefused();
    }, upstream.connectMs);
    socket.once('connect', () => {
      clearTimeout(timer);
      if (address !== undefined && source !== 'node') this.#ipv4Only.accepted(address);
      else if (address !== undefined && this.#wasIpv6Refused)
        this.#ipv4Only.refused(address, performance.now());
      policy.connected(this.listener, upstream.ticket, performance.now() - startedMs);
      this.#relay(socket, upstream);
    });
    socket.on('error', (error) => {
      clearTimeout(timer);
      if (socket !== this.#upstream) return;
      if (this.#isConnected) this.reset('backend_reset');
      else if (source !== 'node' && this.#end === undefined)
        this.#attempt(upstream, this.#nextSource(upstream, source, errnoOf(error)));
      else if (LOCAL_ERRORS.has(errnoOf(error))) this.reset('limit');
      else this.#onRefused();
    });
    socket.on('close', () => {
      clearTimeout(timer);
      if (socket === this.#upstream && this.#isConnected) this.#onClose();
    });
  }

  /** Ends the flow and resets both connections. */
  reset(end: FlowEnd): void {
    if (this.#end !== undefined) return;
    if (
      end === 'backend_reset' &&
      !this.#hasResponse &&
      !this.#hasTimedOut &&
      this.#ticket !== undefined
    )
      this.#options.policy.failed(this.listener, this.#ticket);
    this.#finish(end);
    resetSocket(this.#downstream);
    if (this.#upstream !== undefined) resetSocket(this.#upstream);
  }

  resetIfGone(): void {
    if (this.#ticket === undefined || !this.#isConnected) return;
    if (!this.#options.policy.isLive(this.listener, this.#ticket)) this.reset('backend_gone');
  }

  /**
   * Selects the next source address after a connection failed from the client's: another node may use the same address
   * and port, or nothing listens at the backend's IPv6 address. The latter is verified from this node's address.
   */
  #nextSource(upstream: ChosenBackend, source: Source, errno: string): Source {
    const hasSeparateIpv6 = this.#separateIpv6(upstream) !== undefined;
    const isRefused = errno === 'ECONNREFUSED';
    this.#wasIpv6Refused = source === 'node-ipv6' && isRefused;
    // EADDRNOTAVAIL: this node uses the address and port itself.
    if (source === 'client' && (isRefused || errno === 'EADDRNOTAVAIL')) return 'client-any-port';
    return source === 'client-any-port' && hasSeparateIpv6 && isRefused ? 'node-ipv6' : 'node';
  }

  #open(upstream: ChosenBackend, source: Source): Socket {
    const { address6, port } = upstream;
    const hasSeparateIpv6 = source !== 'node' && this.#separateIpv6(upstream) !== undefined;
    const host = hasSeparateIpv6 && address6 !== undefined ? address6 : upstream.address;
    const socket = this.#openSocket(upstream, source, host);
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEPALIVE_MS);
    socket.connect({ host, port });
    return socket;
  }

  #openSocket(backend: ChosenBackend, source: Source, host: string): Socket {
    const { netns, link: link4 } = backend;
    const { sockets } = this.#options;
    const link = host.includes(':') ? undefined : link4;
    const from = isAsClient(source)
      ? addressOf(this.#downstream)
      : link && withoutPrefix(link.cidr);
    if (from === undefined)
      return netns === undefined
        ? new Socket({ allowHalfOpen: true })
        : sockets.tcp(netns, host, backend.source);
    if (sockets.as === undefined) throw new Error('this driver has no such sockets');
    const port = source === 'client' ? this.#downstream.remotePort : undefined;
    return sockets.as(from, port ?? 0, link?.name);
  }

  /** Selects another backend; no data of the client is lost, since none was sent yet. */
  #onRefused(): void {
    this.#upstream = undefined;
    const ticket = this.#ticket;
    if (this.#end !== undefined || ticket === undefined) return;
    this.#ticket = undefined;
    this.#tried.push(ticket);
    this.#options.policy.failed(this.listener, ticket);
    this.#options.policy.released(this.listener, ticket);
    this.connect();
  }

  #relay(upstream: Socket, { proxyProtocol }: ChosenBackend): void {
    if (this.#end !== undefined) {
      resetSocket(upstream);
      return;
    }
    this.#isConnected = true;
    if (proxyProtocol !== undefined)
      upstream.write(proxyHeader(proxyProtocol, 'tcp', ...this.#endpoints()));
    this.#downstream.once('data', () => this.#onRequest());
    upstream.once('data', () => this.#onResponse(true));
    pump(this.#downstream, upstream);
    pump(upstream, this.#downstream);
  }

  /** The client's endpoint, and the one it connected to. */
  #endpoints(): readonly [FlowAddress, FlowAddress] {
    const { remoteAddress, remotePort, localAddress, localPort } = this.#downstream;
    return [
      { address: remoteAddress ?? '', port: remotePort ?? 0 },
      { address: localAddress ?? '', port: localPort ?? 0 },
    ];
  }

  #onRequest(): void {
    if (this.#hasResponse) return;
    this.#requestMs = performance.now();
    this.#responseTimer = setTimeout(() => {
      this.#hasTimedOut = true;
      if (this.#ticket !== undefined) this.#options.policy.timedOut(this.listener, this.#ticket);
    }, RESPONSE_TIMEOUT_MS);
  }

  #onResponse(hasData: boolean): void {
    if (this.#hasResponse) return;
    this.#hasResponse = true;
    clearTimeout(this.#responseTimer);
    if ((this.#hasTimedOut && !hasData) || this.#ticket === undefined) return;
    const waitedMs = this.#requestMs && performance.now() - this.#requestMs;
    const response = this.#hasTimedOut ? 'late' : hasData ? 'data' : 'none';
    this.#options.policy.responded(this.listener, this.#ticket, waitedMs, response);
  }

  /** One of the connections has closed; the flow ends when both have. */
  #onClose(): void {
    if (this.#end !== undefined) return;
    const upstream = this.#upstream;
    if (!this.#isConnected) {
      this.reset('client_reset');
      return;
    }
    if (!this.#downstream.destroyed || (upstream !== undefined && !upstream.destroyed)) {
      // Closed without FIN, for example destroyed: the other side gets one.
      const other = this.#downstream.destroyed ? upstream : this.#downstream;
      if (other !== undefined && other.writableEnded !== true) other.end();
      return;
    }
    this.#onResponse(false);
    this.#finish('closed');
  }

  #finish(end: FlowEnd): void {
    this.#end = end;
    clearTimeout(this.#responseTimer);
    this.#onEnd();
    const { policy } = this.#options;
    if (this.#ticket !== undefined) policy.released(this.listener, this.#ticket);
    const up = this.#upstream?.bytesWritten ?? 0;
    policy.ended(this.listener, end, up, this.#downstream.bytesWritten);
  }
}

/** The peer's address, converted to IPv4 if mapped. */
function addressOf({ remoteAddress = '' }: Socket): string {
  return remoteAddress.replace(/^::ffff:/, '');
}

/** Relays one direction, then its FIN. */
function pump(from: Socket, to: Socket): void {
  from.on('data', (chunk) => {
    if (!to.write(chunk)) from.pause();
  });
  to.on('drain', () => from.resume());
  from.on('end', () => to.end());
  from.resume();
}

async function listen(server: Server, host: string, port: number): Promise<void> {
  server.listen({ host, port, backlog: BACKLOG, ipv6Only: false });
  await once(server, 'listening');
}
