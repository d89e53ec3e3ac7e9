/**
 * Keeps the host's resolver from forwarding a query to the program that sent it.
 *
 * A cache on the host, such as systemd-resolved or dnsmasq, can be both an upstream server and a client of that resolver,
 * and each would then pass unknown names to the other. All local clients have the same address, and a cache changes the
 * ID of a query, so the packet does not tell them apart. The kernel does: the sender is the upstream server if one
 * process holds both the query's socket and the server's.
 */
import { networkInterfaces } from 'node:os';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import {
  findSocketHolders,
  listChildren,
  listSocketInodes,
} from '../../../base/io/socket-holders.ts';
import { canonicalAddress } from '../../../base/ip-address.ts';
import type { DnsTransport } from '../core/resolver.ts';
import { parseUpstreams } from '../core/upstreams.ts';
import { parseUpstream } from './forwarder.ts';

const RESOLVED_STUB = '127.0.0.53';
/** The servers of systemd-resolved, without those that serve only some domains; systemd-resolved(8). */
const RESOLVED_SERVERS_FILE = '/run/systemd/resolve/resolv.conf';
/** A search reads the descriptors of all processes, so one that found nothing is not repeated sooner. */
const SEARCH_PAUSE_MS = 10_000;
const SERVERS_MAX = 16;

export interface QuerySender {
  readonly address: string;
  readonly port: number;
  readonly transport: DnsTransport;
}

interface BoundSocket {
  readonly address: string;
  readonly port: number;
  readonly inode: number;
}

/** Lists the sockets of the host's namespace. */
type ListSockets = (transport: DnsTransport) => readonly BoundSocket[];

interface Search {
  readonly pids: Promise<readonly number[]>;
  readonly atMs: number;
}

const isLoopback = (address: string) => address.startsWith('127.') || address === '::1';
const isWildcard = (address: string) => address === '0.0.0.0' || address === '::';

const isOwnAddress = (address: string) =>
  isLoopback(address) ||
  isWildcard(address) ||
  Object.values(networkInterfaces()).some((all) => all?.some((one) => one.address === address));

const isBoundTo = (socket: BoundSocket, address: string) =>
  isWildcard(socket.address) || socket.address === address;

/** Returns the inodes of the UDP sockets at which an upstream server on this host receives queries. */
function findListeners(upstream: string, table: readonly BoundSocket[]): number[] {
  const { address: text, port } = parseUpstream(upstream);
  const address = canonicalAddress(text) ?? text;
  const bound = table.filter((one) => one.port === port && isBoundTo(one, address));
  return bound.length > 0 && isOwnAddress(address) ? bound.map(({ inode }) => inode) : [];
}

export class LoopGuard {
  /** The key is the inode of a server's socket. */
  readonly #searches = new Map<number, Search>();
  readonly #resolvedServers: () => readonly string[];
  readonly #listSockets: ListSockets;

  constructor(
    listSockets: ListSockets,
    resolvedServers = () => parseUpstreams(readOrEmpty(RESOLVED_SERVERS_FILE)),
  ) {
    this.#listSockets = listSockets;
    this.#resolvedServers = resolvedServers;
  }

  /** Returns the servers to which this sender's query may go. Never rejects. */
  async chooseUpstreams(
    upstreams: readonly string[],
    sender: QuerySender,
  ): Promise<readonly string[]> {
    try {
      return await this.#choose(upstreams, sender);
    } catch {
      // Without /proc, or out of descriptors, lookups must still work.
      return upstreams;
    }
  }

  async #choose(upstreams: readonly string[], sender: QuerySender): Promise<readonly string[]> {
    const table = this.#listSockets('udp');
    const find = (sockets: readonly BoundSocket[]) =>
      sockets.find((one) => one.port === sender.port && isBoundTo(one, sender.address))?.inode;
    const isLocal = (upstream: string) => findListeners(upstream, table).length > 0;
    if (![RESOLVED_STUB, ...upstreams].some(isLocal)) return upstreams;
    // A table that changes while it is read can lack a socket, so it is read twice.
    const socket =
      find(sender.transport === 'udp' ? table : this.#listSockets('tcp')) ??
      find(this.#listSockets(sender.transport));
    // The sender has closed its socket, as a cache does when another server was faster.
    if (socket === undefined) return isLoopback(sender.address) ? [] : upstreams;
    const isSender = async (upstream: string) => {
      for (const listener of findListeners(upstream, table))
        if (await this.#isHeldTogether(listener, socket)) return true;
      return false;
    };
    // systemd-resolved sends all names below a network's name here, and that may be a public domain, such as `app`. The
    // host's servers lead back to it, directly or through another cache, so the query goes to its own servers.
    const candidates = (await isSender(RESOLVED_STUB)) ? this.#resolvedServers() : upstreams;
    const areSenders = await Promise.all(candidates.map(isSender));
    return candidates.filter((_, i) => !areSenders[i]);
  }

  async #isHeldTogether(listener: number, socket: number): Promise<boolean> {
    const search = this.#search(listener);
    // dnsmasq forks for each TCP connection.
    const pids = (await search.pids).flatMap((pid) => [pid, ...listChildren(pid)]);
    const all = await Promise.all(pids.map(listSocketInodes));
    const holders = all.filter((inodes) => inodes.has(listener));
    if (holders.length > 0) return holders.some((inodes) => inodes.has(socket));
    // With socket activation, the socket outlives the server's process.
    if (pids.length === 0 && performance.now() - search.atMs < SEARCH_PAUSE_MS) return false;
    if (this.#searches.get(listener) === search) this.#searches.delete(listener);
    const found = await Promise.all((await this.#search(listener).pids).map(listSocketInodes));
    return found.some((inodes) => inodes.has(socket));
  }

  #search(listener: number): Search {
    const known = this.#searches.get(listener);
    if (known !== undefined) return known;
    if (this.#searches.size >= SERVERS_MAX) this.#searches.clear();
    // systemd holds the sockets that it activates, and all services are its children.
    const pids = findSocketHolders(listener).then((all) => all.filter((pid) => pid !== 1));
    const search = { pids, atMs: performance.now() };
    this.#searches.set(listener, search);
    return search;
  }
}
