import { randomInt } from 'node:crypto';
import { addCounts, sumOf } from '../base/collections.ts';
import { errorMessage } from '../base/error.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import type { Logger } from '../base/logger.ts';
import type { BackupExit } from '../dataplane/host/index.ts';
import { listBoundSockets } from '../dataplane/io/index.ts';
import {
  AnswerCache,
  LoopGuard,
  NAME_SERVER_ADDRESS,
  NameServer,
  type NameServerStats,
  type Names,
  type NamespaceFaults,
  parseUpstreams,
  type ServerGroup,
  usableUpstreams,
} from '../dataplane/names/index.ts';
import { OutcomeTable } from '../model/outcomes.ts';
import { parseSearchDomains, SECOND_NAME_SERVER_ADDRESS } from '../model/resolv-conf.ts';
import { BackupServers } from './backup-servers.ts';
import type { Guest } from './guests/model/guest.ts';
import { tcpSocketIn, udpSocketIn } from './ingress-driver.ts';
import { currentIdentityOf } from './namespaces.ts';
import type { ResolverSockets } from './resolver-sockets.ts';

/** The firewall of a router namespace decides who reaches its resolver. */
const GATEWAY_ADDRESS = '0.0.0.0';

const serverKey = (netnsId: string, address: string) => `${netnsId} ${address}`;
const netnsIdOf = (key: string) => key.slice(0, key.lastIndexOf(' '));

/** Totals over all resolvers of this node since the proxy process started. */
export interface NameTotals {
  /** Gauge of open resolvers. */
  readonly servers: number;
  readonly queries: number;
  readonly byTransport: Readonly<Record<'udp' | 'tcp', number>>;
  readonly replies: Readonly<Record<'local' | 'forwarded', number>>;
  /** Queries and TCP connections dropped, by reason. */
  readonly refusals: Readonly<Record<string, number>>;
}

/** The cumulative counters of one resolver, without its gauges. */
function countersOf(stats: NameServerStats): Readonly<Record<string, number>> {
  const { drops, names: _names, connections: _now, forwardsWaiting: _waiting, ...rest } = stats;
  return { ...rest, ...drops };
}

export function hostUpstreams(): readonly string[] {
  return parseUpstreams(readOrEmpty('/etc/resolv.conf'));
}

export interface NamespaceNames {
  /** The path of the network namespace, or `undefined` for the host's. */
  readonly netns: string | undefined;
  readonly names: Names;
  /** The namespace is that of a task of this service. */
  readonly serviceId?: string | undefined;
  /** `hasUpstreams` is false if all networks of the namespace are internal, because queries could carry data out. */
  readonly hasUpstreams: boolean;
  /** The `--dns` of the task or container; read when the resolver opens. */
  readonly requested: readonly string[];
  /** The task's `--dns-search`, which replaces the host's search domains. */
  readonly search?: readonly string[];
  /** A resolver also listens at `SECOND_NAME_SERVER_ADDRESS`. */
  readonly hasSecondAddress?: boolean;
  readonly guest?: Guest;
  /** The resolver serves other endpoints, instead of its own namespace. */
  readonly isGateway?: boolean;
}

/** Tells how a namespace reaches the internet, apart from the host's default route. */
export interface EgressWays {
  backupExitsOf(netnsId: string): readonly BackupExit[] | undefined;
  /** Returns the overlay address of the other node through which the namespace's default route leads. */
  defaultGatewayOf(netnsId: string): string | undefined;
}

/** Keeps one resolver at 127.0.0.11 in each attached namespace, from its first attachment to its last. */
export class NameServers {
  readonly outcomes = new OutcomeTable('resolver');
  readonly lookups = new OutcomeTable('lookup');
  egress: EgressWays | undefined;
  readonly #backupServers = new BackupServers();
  readonly #cache = new AnswerCache();
  readonly #log: Logger;
  readonly #sockets: ResolverSockets;
  /** Maps a `serverKey` to its resolver. The promise resolves to `undefined` if opening failed. */
  readonly #servers = new Map<string, Promise<NameServer | undefined>>();
  readonly #open = new Map<string, NameServer>();
  readonly #withUpstreams = new Set<string>();
  #upstreams = hostUpstreams();
  #faults: ReadonlyMap<string, NamespaceFaults> = new Map();
  #closedTotals: Record<string, number> = {};

  constructor(log: Logger, sockets: ResolverSockets) {
    this.#sockets = sockets;
    this.#log = log;
  }

  /** Opens or updates the resolver of the namespace with this identity; `undefined` closes it. */
  set(id: string, namespace: NamespaceNames | undefined): void {
    const requested =
      namespace?.requested.filter((one) => one !== SECOND_NAME_SERVER_ADDRESS) ?? [];
    const first = namespace && { ...namespace, requested: usableUpstreams(requested) };
    this.setAt(id, NAME_SERVER_ADDRESS, first?.isGateway ? undefined : first);
    this.setAt(id, GATEWAY_ADDRESS, first?.isGateway ? first : undefined);
    // The resolver at the first address, Docker's or ours, knows the further servers.
    const second =
      first && requested.includes(NAME_SERVER_ADDRESS)
        ? { ...first, requested: [NAME_SERVER_ADDRESS] }
        : first;
    this.setAt(id, SECOND_NAME_SERVER_ADDRESS, first?.hasSecondAddress ? second : undefined);
  }

  setAt(id: string, address: string, namespace: NamespaceNames | undefined): void {
    const key = serverKey(id, address);
    const opening = this.#servers.get(key);
    // An internal network does not confine the host.
    if (namespace && (namespace.hasUpstreams || namespace.netns === undefined))
      this.#withUpstreams.add(key);
    else this.#withUpstreams.delete(key);
    if (namespace === undefined) {
      const open = this.#open.get(key);
      this.#servers.delete(key);
      this.#open.delete(key);
      // Close it at once if possible, because the next update may open it again.
      if (open !== undefined) void this.#close(open);
      else void opening?.then((server) => this.#close(server));
    } else if (opening === undefined) {
      this.reloadUpstreams();
      this.#servers.set(key, this.#openServer(id, address, namespace));
    } else {
      void opening.then((server) => {
        server?.setNames(namespace.names);
        server?.setUpstreams(this.#upstreamsOf(key));
      });
    }
  }

  /** Replaces the injected faults of all namespaces, including those whose resolvers open later. */
  setFaults(byNamespace: ReadonlyMap<string, NamespaceFaults>): void {
    this.#faults = byNamespace;
    for (const [key, server] of this.#open) server.setFaults(byNamespace.get(netnsIdOf(key)));
  }

  reloadUpstreams(): void {
    const before = this.#upstreams;
    this.#upstreams = hostUpstreams();
    if (before.join() === this.#upstreams.join()) return;
    for (const [key, opening] of this.#servers)
      void opening.then((server) => server?.setUpstreams(this.#upstreamsOf(key)));
  }

  /** Resolves when each namespace passed to `set` has its resolver, or opening it has failed. */
  async opened(): Promise<void> {
    await Promise.all(this.#servers.values());
  }

  stats(): NameTotals {
    let totals = this.#closedTotals;
    for (const server of this.#open.values())
      totals = addCounts(totals, countersOf(server.stats()));
    const { queriesUdp = 0, queriesTcp = 0, ...rest } = totals;
    const { repliesLocal = 0, repliesForwarded = 0, ...refusals } = rest;
    return {
      servers: this.#open.size,
      queries: queriesUdp + queriesTcp,
      byTransport: { udp: queriesUdp, tcp: queriesTcp },
      replies: { local: repliesLocal, forwarded: repliesForwarded },
      refusals,
    };
  }

  async close(): Promise<void> {
    const servers = [...this.#servers.values()];
    this.#servers.clear();
    this.#open.clear();
    await Promise.all(servers.map(async (server) => this.#close(await server)));
  }

  #upstreamsOf(key: string): readonly string[] {
    return this.#withUpstreams.has(key) ? this.#upstreams : [];
  }

  /** The gateway of a default route comes last, so that names resolve as on the host while that works. */
  #groupsOf(id: string, netns: string | undefined, servers: readonly string[]): ServerGroup[] {
    const exits = this.egress?.backupExitsOf(id);
    const gateway = this.egress?.defaultGatewayOf(id);
    const routed = gateway && requestedIn(netns, [gateway]);
    return [
      ...((exits && this.#backupServers.groupsOf(exits)) ?? [{ servers }]),
      ...(routed ? [{ ...routed, via: 'its route' }] : []),
    ];
  }

  async #close(server: NameServer | undefined): Promise<void> {
    if (server === undefined) return;
    this.#closedTotals = addCounts(this.#closedTotals, countersOf(server.stats()));
    await server.close();
  }

  async #openServer(
    id: string,
    address: string,
    { netns, names, requested, search, serviceId }: NamespaceNames,
  ): Promise<NameServer | undefined> {
    // The namespace may have been deleted since the agent saw it.
    if (currentIdentityOf(netns) !== id) return undefined;
    try {
      const key = serverKey(id, address);
      const server = await NameServer.open({
        ...this.#sockets.open(id, netns, address),
        names,
        upstreams: this.#upstreamsOf(key),
        requested: requestedIn(netns, requested),
        loopGuard: netns === undefined ? new LoopGuard(listBoundSockets) : undefined,
        groupsOf: (servers) =>
          this.#withUpstreams.has(key) ? this.#groupsOf(id, netns, servers) : [],
        searchDomains: () => search ?? parseSearchDomains(readOrEmpty('/etc/resolv.conf')),
        // A gateway's resolver has many clients.
        cache: address === GATEWAY_ADDRESS ? undefined : this.#cache,
        seed: randomInt(2 ** 32),
        log: this.#log,
        outcomes: this.outcomes,
        onLookup: ({ name, result }) =>
          serviceId &&
          this.lookups.tally(`${serviceId} ${name}`).addLookup(result, performance.now()),
      });
      server.setFaults(this.#faults.get(id));
      if (this.#servers.has(key)) this.#open.set(key, server);
      return server;
    } catch (error) {
      // The namespace's networks work without names.
      const detail = { netns: netns ?? 'host', error: errorMessage(error) };
      this.#log.warn(detail, 'opening the resolver failed');
      return undefined;
    }
  }
}

/** The servers of `--dns` may be on an overlay, so they are queried from the container's namespace, as in Docker. */
function requestedIn(netns: string | undefined, servers: readonly string[]) {
  if (netns === undefined || servers.length === 0) return undefined;
  const udp = (address: string) => udpSocketIn(netns, address);
  const tcp = (address: string) => tcpSocketIn(netns, address);
  return { servers, sockets: { udp, tcp } };
}

export function addNameTotals(all: readonly NameTotals[]): NameTotals {
  return {
    servers: sumOf(all, (one) => one.servers),
    queries: sumOf(all, (one) => one.queries),
    byTransport: all.reduce((sum, one) => addCounts(sum, one.byTransport), { udp: 0, tcp: 0 }),
    replies: all.reduce((sum, one) => addCounts(sum, one.replies), { local: 0, forwarded: 0 }),
    refusals: all.reduce((sum, one) => addCounts(sum, one.refusals), {}),
  };
}
