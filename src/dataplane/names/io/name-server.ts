import { createSocket, type RemoteInfo, type Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type Server } from 'node:net';
import { withTimeLimit } from '../../../base/io/abort-with.ts';
import { literalLookup } from '../../../base/io/literal-lookup.ts';
import { untilAborted } from '../../../base/io/until-aborted.ts';
import type { Logger } from '../../../base/logger.ts';
import { Prng } from '../../../base/prng.ts';
import { DESTINATIONS_MIN, type OutcomeTable, StrayFilter } from '../../../model/outcomes.ts';
import type { AnswerCache } from '../core/answer-cache.ts';
import type { Names } from '../core/name-table.ts';
import { type DnsTransport, type Lookup, type QueryOutcome, Resolver } from '../core/resolver.ts';
import { type DnsDrop, hasAnswers, isLameResponse } from '../wire/dns.ts';
import type { UpstreamSockets } from './forwarder.ts';
import type { LoopGuard, QuerySender } from './loop-guard.ts';
import { OutsideNames } from './outside-names.ts';
import { type NamespaceFaults, QueryFaults } from './query-faults.ts';
import { searchAddresses } from './search-domains.ts';
import { describeGroups, GroupForwarder, type ServerGroup } from './server-groups.ts';
import { DnsTcpConnections } from './tcp-connections.ts';

/** Queries waiting for upstream servers; further ones fail at once (`forwardsRefused`). */
const FORWARDS_MAX = 256;
/** How long the first lookup of a task's hostname waits for upstream servers; enough to try a second one. */
const OUTSIDE_CHECK_MS = 2000;
/** Time limit for trying all search domains. */
const SEARCH_MS = 2000;

type Forward = QueryOutcome & { kind: 'forward' };

let lastScope = 0;

/** The server takes ownership of these, even if `open` fails. */
export interface NameServerSockets {
  /** A bound UDP socket and a listening TCP socket, created in the namespace to serve. */
  readonly udpFd: number;
  readonly tcpFd: number;
  /** Set if the sockets are bound to another port than the one that clients query. */
  readonly redirect?: {
    /** Sends a UDP reply from the queried port. @returns Whether the kernel took it. */
    send(reply: Buffer, client: RemoteInfo): boolean;
    close(): void;
  };
}

export interface NameServerConfig extends NameServerSockets {
  readonly names: Names;
  /**
   * These come from `parseUpstreams`, and are reached from the host's namespace. One may include a port:
   * `10.0.0.1#5353`.
   */
  readonly upstreams: readonly string[];
  /** Servers that replace `upstreams` for good, and sockets in the served namespace to reach them. */
  readonly requested?:
    | { readonly servers: readonly string[]; readonly sockets: UpstreamSockets }
    | undefined;
  /** Set if clients and upstream servers share a namespace, so that a client may be one of the servers. */
  readonly loopGuard?: Pick<LoopGuard, 'chooseUpstreams'> | undefined;
  /** Returns the servers to ask now, given `upstreams`, if the namespace has an egress path that the host lacks. */
  readonly groupsOf?: (upstreams: readonly string[]) => readonly ServerGroup[];
  /** Returns the search domains of the namespace's clients. */
  readonly searchDomains?: () => readonly string[];
  /** May be shared with other servers, which never get this one's entries. */
  readonly cache?: AnswerCache | undefined;
  /** Seeds the order of addresses in replies. */
  readonly seed: number;
  readonly log: Logger;
  /** Gets the outcome of each query for an outside name, by the addresses of the upstream servers. */
  readonly outcomes?: OutcomeTable;
  /** Gets each lookup, unless an upstream server knows the name. */
  readonly onLookup?: (lookup: Lookup) => void;
}

export type NameServerStats = ReturnType<NameServer['stats']>;

/**
 * The name server of one network namespace, at 127.0.0.11 port 53, UDP and TCP.
 *
 * Its sockets keep the namespace alive: the kernel removes it only after `close`.
 */
export class NameServer {
  readonly #udp: UdpSocket;
  readonly #tcp: Server;
  readonly #resolver: Resolver;
  readonly #config: Omit<NameServerConfig, 'names'>;
  readonly #strays = new StrayFilter(DESTINATIONS_MIN);
  readonly #connections = new DnsTcpConnections((query, send, client) => {
    this.#counters.queriesTcp += 1;
    const { remoteAddress: address = '', remotePort: port = 0 } = client;
    this.#handle(query, { address, port, transport: 'tcp' }, send);
  });
  readonly #closing = new AbortController();
  readonly #forwarder = new GroupForwarder();
  readonly #outsideNames = new OutsideNames({
    ask: (query, upstreams = this.#upstreams) =>
      withTimeLimit(OUTSIDE_CHECK_MS, [this.#closing.signal], (signal) =>
        this.#forwarder.forward(this.#groupsOf(upstreams), query, 'udp', signal),
      ),
    searchDomains: () => this.#config.searchDomains?.() ?? [],
    nowMs: () => performance.now(),
  });
  readonly #faults = new QueryFaults(() => ({
    names: this.#resolver.names,
    searchDomains: this.#config.searchDomains?.() ?? [],
  }));
  #upstreams: readonly string[];
  /** Identifies the entries of the cache that came from these servers to this one. */
  #scope = { id: 0, servers: '' };
  readonly #drops: Record<DnsDrop, number> = { dns_truncated: 0, dns_not_a_query: 0 };
  readonly #counters = {
    queriesUdp: 0,
    queriesTcp: 0,
    /** Including error replies. */
    repliesLocal: 0,
    repliesForwarded: 0,
    /** No upstream server responded in time. */
    forwardsFailed: 0,
    forwardsRefused: 0,
    /** Replies that could not be sent. */
    sendErrors: 0,
    forwardsWaiting: 0,
  };

  private constructor({ names, ...config }: NameServerConfig, udp: UdpSocket, tcp: Server) {
    this.#udp = udp;
    this.#tcp = tcp;
    this.#config = config;
    this.#upstreams = config.requested?.servers ?? config.upstreams;
    this.#resolver = new Resolver(new Prng(config.seed), this.#upstreams.length > 0);
    this.setNames(names);
    this.#udp.on('message', (message, client) => this.#onDatagram(message, client));
    this.#tcp.on('connection', (socket) => this.#connections.add(socket));
    for (const socket of [udp, tcp])
      socket.on('error', (error) => config.log.warn({ err: error }, 'name server socket failed'));
  }

  /** Rejects with the sockets' errors (`EBADF`, `EINVAL`). */
  static async open(config: NameServerConfig): Promise<NameServer> {
    const udp = createSocket({ type: 'udp4', lookup: literalLookup(4) });
    const tcp = createServer();
    const server = new NameServer(config, udp, tcp);
    try {
      await Promise.all([listen(udp, config.udpFd), listen(tcp, config.tcpFd)]);
    } catch (error) {
      await server.close();
      throw error;
    }
    return server;
  }

  setNames(names: Names): void {
    this.#resolver.setNames(names);
    const omitted = names.omittedCount;
    if (omitted > 0) this.#config.log.warn({ omitted }, 'invalid names or addresses omitted');
  }

  setUpstreams(upstreams: readonly string[]): void {
    if (this.#config.requested !== undefined) return;
    this.#upstreams = upstreams;
    this.#resolver.setHasUpstreams(upstreams.length > 0);
  }

  setFaults(faults: NamespaceFaults | undefined): void {
    this.#faults.active = faults;
  }

  /** The counters are monotonic, except `names` (with qualified forms), `forwardsWaiting` and TCP `connections`. */
  stats() {
    return {
      ...this.#counters,
      ...this.#connections.counters,
      drops: { ...this.#drops },
      names: this.#resolver.nameCount,
      connections: this.#connections.size,
    };
  }

  /** Closes both sockets. Queries waiting for upstream servers get no reply. */
  async close(): Promise<void> {
    if (this.#closing.signal.aborted) return;
    this.#closing.abort();
    this.#faults.close();
    this.#connections.close();
    this.#config.redirect?.close();
    await Promise.all([
      new Promise<void>((resolve) => this.#udp.close(() => resolve())),
      new Promise<void>((resolve) => this.#tcp.close(() => resolve())),
    ]);
  }

  #groupsOf(upstreams: readonly string[]): readonly ServerGroup[] {
    const { requested, groupsOf } = this.#config;
    const groups = (requested ? undefined : groupsOf?.(upstreams)) ?? [
      { servers: upstreams, sockets: requested?.sockets },
    ];
    return groups.filter(({ servers }) => servers.length > 0);
  }

  #onDatagram(message: Buffer, client: RemoteInfo): void {
    this.#counters.queriesUdp += 1;
    const { address, port } = client;
    this.#handle(message, { address, port, transport: 'udp' }, (reply) => {
      // `send` throws for port 0.
      if (reply === undefined || client.port === 0 || this.#closing.signal.aborted) return;
      const { redirect } = this.#config;
      if (redirect !== undefined) {
        if (!redirect.send(reply, client)) this.#counters.sendErrors += 1;
        return;
      }
      this.#udp.send(reply, client.port, client.address, (error) => {
        if (error !== null) this.#counters.sendErrors += 1;
      });
    });
  }

  /** @param send Called once; without a reply if there is none. */
  #handle(message: Buffer, sender: QuerySender, send: (reply: Buffer | undefined) => void): void {
    if (this.#faults.active === undefined) this.#answer(message, sender, send);
    else this.#faults.apply(message, () => this.#answer(message, sender, send), send);
  }

  #answer(message: Buffer, sender: QuerySender, send: (reply: Buffer | undefined) => void): void {
    // A host can lose all its servers with an uplink, while another way remains.
    if (this.#upstreams.length === 0) this.#resolver.setHasUpstreams(this.#groupsOf([]).length > 0);
    const outcome = this.#resolver.resolve(message, sender.transport);
    const { lookup } = outcome;
    if (outcome.kind === 'drop') {
      this.#drops[outcome.reason] += 1;
      send(undefined);
    } else if (outcome.kind === 'reply') {
      this.#counters.repliesLocal += 1;
      if (lookup) this.#config.onLookup?.(lookup);
      send(outcome.message);
    } else this.#answerExternal(message, sender, outcome, send);
  }

  #answerExternal(
    message: Buffer,
    sender: QuerySender,
    query: Forward & { lookup?: Lookup },
    send: (reply: Buffer | undefined) => void,
  ): void {
    const { cache, onLookup } = this.#config;
    const scope = cache && this.#scopeOf(query, sender.transport);
    const askedMs = performance.now();
    const cached = scope && cache.get(scope, message, askedMs);
    if (cached) {
      this.#counters.repliesForwarded += 1;
      send(cached);
    } else if (this.#counters.forwardsWaiting >= FORWARDS_MAX) {
      this.#counters.forwardsRefused += 1;
      send(query.failure);
    } else {
      // Never rejects: a failure is a reply too.
      void this.#forward(message, sender, query).then((reply) => {
        if (reply && scope) cache.set(scope, message, reply, askedMs);
        if (query.lookup && reply && !hasAnswers(reply)) onLookup?.(query.lookup);
        send(reply);
      });
    }
  }

  /** Returns the query's scope in the cache, or `undefined` if its response depends on more than the host's servers. */
  #scopeOf({ name, fallback }: Forward, transport: DnsTransport): string | undefined {
    const { requested, loopGuard } = this.#config;
    // Such names may belong to tasks. So may those of `--dns`, which can be Docker's resolver with its TTL of 10 min.
    if (!name.includes('.') || fallback || requested || loopGuard) return undefined;
    // A server on another way knows other names, and its responses must not outlast an outage of the first.
    const [group, second] = this.#groupsOf(this.#upstreams);
    const isPlain = group && !second && !group.sockets && !group.isDoubtful;
    const servers = isPlain ? group.servers.join() : '';
    if (servers !== this.#scope.servers) this.#scope = { id: ++lastScope, servers };
    return isPlain ? `${this.#scope.id} ${transport}` : undefined;
  }

  async #forward(
    message: Buffer,
    sender: QuerySender,
    query: Forward,
  ): Promise<Buffer | undefined> {
    const { failure, name, fallback } = query;
    this.#counters.forwardsWaiting += 1;
    const { signal } = this.#closing;
    const upstreams =
      (await this.#config.loopGuard?.chooseUpstreams(this.#upstreams, sender)) ?? this.#upstreams;
    const groups = this.#groupsOf(upstreams);
    if (groups.length === 0) {
      this.#counters.forwardsWaiting -= 1;
      this.#counters.repliesLocal += 1;
      return fallback ?? query.refuse();
    }
    const isLocal = fallback !== undefined && !(await this.#outsideNames.exists(name, upstreams));
    const answer = isLocal
      ? undefined
      : await this.#forwarder.forward(groups, message, sender.transport, signal);
    const searched = answer && (await this.#search(query, answer, upstreams));
    this.#counters.forwardsWaiting -= 1;
    if (signal.aborted) return undefined;
    if (isLocal) {
      this.#counters.repliesLocal += 1;
      return fallback;
    }
    const outcome = answer === undefined || isLameResponse(answer) ? 'error' : 'answered';
    const nowMs = performance.now();
    if (outcome === 'answered') this.#strays.addServed(name, nowMs);
    // An error reply may be the fault of one domain. A single label is no outside name.
    if (
      name.includes('.') &&
      (!answer || outcome === 'answered' || this.#strays.addFailure(name, nowMs))
    )
      this.#config.outcomes?.tally(describeGroups(groups)).add(outcome, nowMs);
    if (answer === undefined) {
      this.#counters.forwardsFailed += 1;
      return failure;
    }
    this.#counters.repliesForwarded += 1;
    return searched ?? answer;
  }

  /** Returns a reply from a search domain, if the upstream `response` leaves a single label unresolved. */
  async #search(
    { name, search }: Forward,
    response: Buffer,
    upstreams: readonly string[],
  ): Promise<Buffer | undefined> {
    if (search === undefined || hasAnswers(response)) return undefined;
    const { searchDomains } = this.#config;
    const wanted = { name, type: search.type, response, domains: searchDomains?.() ?? [] };
    const records = await withTimeLimit(SEARCH_MS, [this.#closing.signal], (signal) =>
      searchAddresses(wanted, (query, transport) =>
        this.#askForClient(name, upstreams, query, transport, signal),
      ),
    );
    return records && search.encode(records);
  }

  /** Forwards a query of a search for `name`. Faults apply as if the client had sent it, but only once per lookup. */
  #askForClient(
    name: string,
    upstreams: readonly string[],
    query: Buffer,
    transport: DnsTransport,
    signal: AbortSignal,
  ): Promise<Buffer | undefined> {
    const forward = () =>
      this.#forwarder.forward(this.#groupsOf(upstreams), query, transport, signal);
    if (this.#faults.active === undefined) return forward();
    const response = new Promise<Buffer | undefined>((resolve) =>
      this.#faults.apply(query, () => resolve(forward()), resolve, name),
    );
    return untilAborted(response, signal).catch(() => undefined);
  }
}

async function listen(socket: UdpSocket | Server, fd: number): Promise<void> {
  const listening = once(socket, 'listening');
  if ('bind' in socket) socket.bind({ fd });
  else socket.listen({ fd });
  await listening;
}
