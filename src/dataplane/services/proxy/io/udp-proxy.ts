import { createSocket, type RemoteInfo, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { performance } from 'node:perf_hooks';
import { bindUdp } from '../../../../base/io/bind-udp.ts';
import { literalLookup } from '../../../../base/io/literal-lookup.ts';
import { withoutPrefix } from '../../../../base/ip-address.ts';
import type { Ticket } from '../../balance/backend-set.ts';
import type { ChosenBackend, FlowEnd, OpenFlow } from '../../model.ts';
import { IDLE_MS } from '../../policy.ts';
import { BriefFlows } from '../core/brief-flows.ts';
import { ClientShares } from '../core/client-shares.ts';
import { proxyHeader } from '../wire/proxy-protocol.ts';
import { isWithoutIpv6, ListenSockets, type PortableOptions } from './listen-sockets.ts';

/** Open UDP flows, one socket each. */
const UDP_FLOWS_MAX = 4096;
/** Datagrams queued per flow while its socket is opened. */
const WAITING_MAX = 16;
const SWEEP_INTERVAL_MS = 2000;
/** When there is no room, any flow may be evicted after this fraction of the idle timeout, and a brief one sooner. */
const FULL_IDLE_DIVISOR = 4;
const EVICTION_INTERVAL_MS = 100;

/**
 * Relays UDP flows on `node:dgram`. A flow is identified by the client's address and port, the published port and the
 * address it listens on. When it has to leave its backend, its next datagram selects another one.
 */
export class UdpProxy {
  readonly #options: PortableOptions;
  readonly #idleMs: number;
  readonly sockets = new ListenSockets<Socket>((socket) => this.#closeSocket(socket));
  readonly flows = new Map<string, UdpFlow>();
  readonly #flowsMax: number;
  readonly #shares: ClientShares;
  readonly #brief: BriefFlows<string>;
  readonly #sweeper: NodeJS.Timeout;
  #evictedMs = Number.NEGATIVE_INFINITY;

  constructor(options: PortableOptions) {
    this.#options = options;
    this.#idleMs = options.udpIdleTimeoutMs ?? IDLE_MS.proxiedUdp;
    this.#flowsMax = options.udpFlowsMax ?? UDP_FLOWS_MAX;
    this.#shares = new ClientShares(this.#flowsMax);
    this.#brief = new BriefFlows(this.#shares);
    const sweepMs = Math.min(SWEEP_INTERVAL_MS, this.#idleMs);
    this.#sweeper = setInterval(() => this.#sweep(this.#idleMs), sweepMs);
    this.#sweeper.unref();
  }

  open(listener: number, port: number, addresses: readonly string[]) {
    return this.sockets.open(listener, addresses, async (listenAddress) => {
      const inherited = this.#options.takeSocket?.('udp', listenAddress, port);
      const socket = inherited
        ? socketFor(inherited.isIpv6 ? '::' : '0.0.0.0').bind({ fd: inherited.fd })
        : await bindAt(listenAddress, port);
      socket.on('error', () => undefined);
      socket.on('message', (datagram, client) =>
        this.#onDatagram(listener, listenAddress, socket, datagram, client),
      );
      return socket;
    });
  }

  /** Closes sockets to backends that are gone; the next datagram selects a new backend. */
  resetGone(): void {
    for (const flow of this.flows.values()) flow.checkBackend('isLive');
  }

  stop(): void {
    clearInterval(this.#sweeper);
    this.sockets.closeAll();
  }

  /** Also ends the socket's flows. */
  #closeSocket(socket: Socket): void {
    socket.close();
    for (const [key, flow] of this.flows)
      if (flow.downstream === socket) this.#drop(key, flow, 'closed');
  }

  #onDatagram(
    listener: number,
    listenAddress: string,
    socket: Socket,
    datagram: Buffer,
    client: RemoteInfo,
  ): void {
    const key = `${listener} ${listenAddress} ${client.address} ${client.port}`;
    let flow = this.flows.get(key);
    if (flow === undefined) {
      this.#options.policy.accepted(listener);
      if (!this.#admit(client.address)) {
        this.#options.policy.ended(listener, 'limit', 0, 0);
        return;
      }
      flow = new UdpFlow(this.#options, listener, client, socket, (nowMs) =>
        this.#brief.count(key, 'down', nowMs),
      );
      this.flows.set(key, flow);
      this.#brief.add(key, client.address, performance.now());
    }
    flow.lastMs = performance.now();
    this.#brief.count(key, 'up', flow.lastMs);
    const failed = flow.send(datagram);
    if (failed !== undefined) this.#drop(key, flow, failed);
  }

  #admit(client: string): boolean {
    let isAdmitted = this.#shares.acquire(client);
    if (!isAdmitted) {
      this.#evictIdle((flow) => this.#shares.isSameClient(flow.client.address, client));
      isAdmitted =
        this.#shares.acquire(client) || (this.#evictBrief(client) && this.#shares.acquire(client));
    }
    if (!isAdmitted) return false;
    if (this.flows.size >= this.#flowsMax) this.#evictIdle(() => true);
    if (this.flows.size < this.#flowsMax || this.#evictBrief()) return true;
    this.#shares.release(client);
    return false;
  }

  /** Ends idle flows to make room. At its limit, a client evicts only its own. */
  #evictIdle(matches: (flow: UdpFlow) => boolean): void {
    const nowMs = performance.now();
    if (nowMs - this.#evictedMs < EVICTION_INTERVAL_MS) return;
    this.#evictedMs = nowMs;
    this.#sweep(this.#idleMs / FULL_IDLE_DIVISOR, matches);
  }

  /** Ends the oldest brief flow, of this client if one is given, unless its datagrams have yet to be sent. */
  #evictBrief(client?: string): boolean {
    const key = this.#brief.findOldest(client) ?? '';
    const flow = this.flows.get(key);
    if (flow === undefined || flow.hasQueued) return false;
    this.#drop(key, flow, 'closed');
    return true;
  }

  #sweep(idleMs: number, matches: (flow: UdpFlow) => boolean = () => true): void {
    const idleSinceMs = performance.now() - idleMs;
    for (const [key, flow] of this.flows)
      if (flow.lastMs < idleSinceMs && matches(flow)) this.#drop(key, flow, 'closed');
  }

  #drop(key: string, flow: UdpFlow, end: FlowEnd): void {
    this.flows.delete(key);
    this.#brief.delete(key);
    this.#shares.release(flow.client.address);
    flow.releaseBackend();
    this.#options.policy.ended(flow.listener, end, flow.bytesUp, flow.bytesDown);
  }
}

class UdpFlow {
  readonly listener: number;
  readonly #options: PortableOptions;
  readonly client: RemoteInfo;
  readonly downstream: Socket;
  readonly #onReply: (nowMs: number) => void;
  readonly #startedMs = performance.now();
  #upstream: Socket | undefined;
  #backend: ChosenBackend | undefined;
  #isReady = false;
  #queued: Buffer[] = [];
  /** The last datagram to the task's IPv6 address, until it responds. It is repeated over IPv4 if it is refused. */
  #unconfirmed6: Buffer | undefined;
  #isTryingIpv6 = false;
  lastMs = 0;
  bytesUp = 0;
  bytesDown = 0;

  constructor(
    options: PortableOptions,
    listener: number,
    client: RemoteInfo,
    downstream: Socket,
    onReply: (nowMs: number) => void,
  ) {
    this.#options = options;
    this.#onReply = onReply;
    this.listener = listener;
    this.client = client;
    this.downstream = downstream;
  }

  get hasQueued(): boolean {
    return this.#queued.length > 0;
  }

  view(): OpenFlow {
    const ticket = this.#backend?.ticket;
    return {
      listener: this.listener,
      clientAddress: this.client.address,
      clientPort: this.client.port,
      startedMs: this.#startedMs,
      ...(ticket !== undefined && { ticket }),
      bytesUp: this.bytesUp,
      bytesDown: this.bytesDown,
    };
  }

  /** @returns Why the flow ends if it has no backend. */
  send(datagram: Buffer): FlowEnd | undefined {
    const failed = this.checkBackend('keepsDatagrams') ? undefined : this.#open([]);
    if (failed !== undefined) return failed;
    this.bytesUp += datagram.length;
    if (this.#isReady) this.#sendUp(datagram);
    else if (this.#queued.length < WAITING_MAX) this.#queued.push(datagram);
    return undefined;
  }

  /** Returns whether the flow has a backend that meets this rule; otherwise releases it. */
  checkBackend(rule: 'isLive' | 'keepsDatagrams'): boolean {
    if (this.#backend === undefined) return false;
    if (this.#options.policy[rule](this.listener, this.#backend.ticket)) return true;
    this.releaseBackend();
    return false;
  }

  releaseBackend(): void {
    const { policy } = this.#options;
    if (this.#backend !== undefined) policy.released(this.listener, this.#backend.ticket);
    this.#backend = undefined;
    this.#isReady = false;
    this.#queued = [];
    this.#unconfirmed6 = undefined;
    this.#upstream?.close();
    this.#upstream = undefined;
  }

  #open(tried: readonly Ticket[]): FlowEnd | undefined {
    const { policy } = this.#options;
    const { address, port } = this.client;
    const backend = policy.choose(this.listener, address, port, tried);
    if (backend === undefined || backend === 'refused') return backend ?? 'no_backend';
    this.#backend = backend;
    // An ingress port would also have to handle a client that enters through two nodes, as the native driver does.
    void this.#connect(backend, backend.asClient === true && backend.isHostMode === true);
    return undefined;
  }

  async #connect(backend: ChosenBackend, asClient: boolean): Promise<void> {
    const source = asClient ? this.client.address.replace(/^::ffff:/, '') : undefined;
    this.#isTryingIpv6 = source?.includes(':') === true;
    let socket: Socket;
    try {
      socket = await this.#socketFor(backend, source);
    } catch {
      if (this.#backend === backend) this.#onRefused(backend);
      return;
    }
    if (this.#backend !== backend) {
      socket.close();
      return;
    }
    this.#upstream = socket;
    this.#isReady = true;
    socket.on('error', () => {
      if (this.#upstream === socket) this.#onRefused(backend);
    });
    socket.once('message', () => {
      this.#isTryingIpv6 = false;
      this.#unconfirmed6 = undefined;
      this.#options.policy.responded(this.listener, backend.ticket);
    });
    socket.on('message', (datagram) => {
      this.lastMs = performance.now();
      this.#onReply(this.lastMs);
      this.bytesDown += datagram.length;
      this.downstream.send(datagram, this.client.port, this.client.address, sent);
    });
    for (const datagram of this.#queued.splice(0)) this.#sendUp(datagram);
  }

  #sendUp(datagram: Buffer): void {
    const backend = this.#backend;
    const socket = this.#upstream;
    if (this.#isTryingIpv6) this.#unconfirmed6 = datagram;
    socket?.send(this.#withHeader(datagram), (error) => {
      // The kernel reports a refusal only once, to whichever call comes next.
      if (error !== null && backend !== undefined && this.#upstream === socket)
        this.#onRefused(backend);
    });
  }

  /** The destination address of the client's datagram is unknown here: the header contains the unspecified address. */
  #withHeader(datagram: Buffer): Buffer {
    const protocol = this.#backend?.proxyProtocol;
    if (protocol === undefined) return datagram;
    const { address, port } = this.client;
    const isV4 = !address.includes(':') || address.startsWith('::ffff:');
    const target = { address: isV4 ? '0.0.0.0' : '::', port: this.downstream.address().port };
    return Buffer.concat([proxyHeader(protocol, 'udp', { address, port }, target), datagram]);
  }

  async #socketFor(backend: ChosenBackend, client: string | undefined): Promise<Socket> {
    const { sockets } = this.#options;
    const { port, netns } = backend;
    const address = (client?.includes(':') && backend.address6) || backend.address;
    const link = address.includes(':') ? undefined : backend.link;
    const source = client ?? (link && withoutPrefix(link.cidr));
    const bind = async (from: number) =>
      source === undefined ? undefined : sockets.udpAs?.(source, from, link?.name);
    // Another socket of the node may have the client's port.
    const bound = await (client ? bind(this.client.port).catch(() => bind(0)) : bind(0));
    const socket =
      bound ??
      (netns === undefined
        ? socketFor(address)
        : await sockets.udp(netns, address, backend.source));
    try {
      const connected = once(socket, 'connect');
      socket.connect(port, address);
      await connected;
    } catch (error) {
      socket.close();
      throw error;
    }
    return socket;
  }

  /** Nothing listens there (ICMP error). Queued and future datagrams go to another backend. */
  #onRefused(backend: ChosenBackend): void {
    if (this.#isTryingIpv6) {
      this.#retryOverIpv4(backend);
      return;
    }
    const { policy } = this.#options;
    policy.failed(this.listener, backend.ticket);
    const queued = this.#queued;
    this.releaseBackend();
    if (this.#open([backend.ticket]) !== undefined) return;
    this.#queued = queued;
  }

  #retryOverIpv4(backend: ChosenBackend): void {
    if (this.#unconfirmed6 !== undefined) this.#queued.push(this.#unconfirmed6);
    this.#unconfirmed6 = undefined;
    this.#isReady = false;
    this.#upstream?.close();
    this.#upstream = undefined;
    void this.#connect(backend, false);
  }
}

function socketFor(address: string): Socket {
  const family = address.includes(':') ? 6 : 4;
  return createSocket({ type: `udp${family}`, lookup: literalLookup(family) });
}

/** Ignores send errors: datagrams may be lost. */
function sent(): void {}

async function bindAt(address: string, port: number): Promise<Socket> {
  try {
    // Without `ipv6Only`, a socket at `::` receives IPv4 too.
    return await bindUdp(socketFor(address), { address, port });
  } catch (error) {
    if (!isWithoutIpv6(address, error)) throw error;
    return bindAt('0.0.0.0', port);
  }
}
