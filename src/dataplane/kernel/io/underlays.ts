import { isDeepStrictEqual } from 'node:util';
import {
  chooseSource,
  findRoute,
  isErrno,
  type Link,
  Netlink,
  NO_SOURCE,
  queryLink,
  removeFilter,
  setFilter,
  type VtepSource,
} from '../../io/index.js';
import { parseAddress } from '../../wire/address.js';
import type { UnderlayRoute } from '../core/kernel-tables.js';
import { Mirror } from '../core/mirror.js';
import { indexKey, PRESENT } from '../wire/layout.js';
import { isOwnLink, RECEIVE_FILTER } from './devices.js';
import type { Programs } from './programs.js';

/**
 * The routes to the VTEPs, and the receive programs on the links that they use. Datagrams that arrive on other
 * links go to the packet thread.
 */
export class Underlays {
  readonly #programs: Programs;
  readonly #onNewLink: (index: number) => void;
  readonly #queries = new Netlink();
  readonly #map: Mirror;
  readonly #routes = new Map<string, UnderlayRoute | undefined>();
  readonly #links = new Map<number, Link>();
  #source = NO_SOURCE;

  /** @param onNewLink Must lead to a call of `attach`. */
  constructor(programs: Programs, onNewLink: (index: number) => void) {
    this.#programs = programs;
    this.#onNewLink = onNewLink;
    this.#map = new Mirror(programs.maps.underlays);
  }

  has(index: number): boolean {
    return this.#links.has(index);
  }

  /** The routes follow at the next `refresh`. */
  setSource(source: VtepSource): void {
    this.#source = source;
    const bytes = parseAddress(source.address ?? '');
    if (bytes !== undefined) this.#programs.maps.source.set(indexKey(0), Buffer.from(bytes));
  }

  routeTo(address: string): UnderlayRoute | undefined {
    if (!this.#routes.has(address)) this.#routes.set(address, this.#find(address));
    return this.#routes.get(address);
  }

  /**
   * Looks routes up again, and forgets those that are not in use.
   *
   * @returns The addresses whose route has changed.
   */
  refresh(inUse: ReadonlySet<string>, isAffected: (address: string) => boolean): Set<string> {
    for (const index of this.#links.keys()) this.#readLink(index);
    const changed = new Set<string>();
    for (const [address, old] of this.#routes) {
      if (!inUse.has(address)) this.#routes.delete(address);
      else if (isAffected(address)) {
        const route = this.#find(address);
        this.#routes.set(address, route);
        if (!isDeepStrictEqual(route, old)) changed.add(address);
      }
    }
    return changed;
  }

  async attach(netlink: Netlink, index: number): Promise<void> {
    const framing = this.#links.get(index)?.framing;
    if (framing === undefined || framing === 'other') return;
    try {
      await setFilter(netlink, index, this.#programs.fds[`from_${framing}`], RECEIVE_FILTER);
      this.#map.write(indexKey(index), PRESENT);
    } catch (error) {
      if (!isErrno(error, 'ENODEV')) throw error;
    }
  }

  /** Removes an earlier agent's program from the links that no route uses. */
  async settle(netlink: Netlink, links: readonly Link[]): Promise<void> {
    this.#map.settle();
    for (const link of links)
      if (!isOwnLink(link) && !this.has(link.index))
        for (const rank of [0, RECEIVE_FILTER]) await removeFilter(netlink, link.index, rank);
  }

  close(): void {
    this.#queries.close();
  }

  #find(address: string): UnderlayRoute | undefined {
    const chosen = chooseSource(this.#source, address);
    const route = findRoute(this.#queries, address, chosen);
    const links =
      route?.links.flatMap((index) => this.#links.get(index) ?? this.#readLink(index) ?? []) ?? [];
    const [link] = links;
    if (route === undefined || link === undefined) return undefined;
    const { source, nextHop } = route;
    const mtuBytes = Math.min(route.mtuBytes ?? link.mtuBytes, ...links.map((one) => one.mtuBytes));
    if (link.framing !== 'ethernet' || source?.length !== 4 || nextHop === undefined) {
      // The oldest kernels cannot give the vxlan device a source address, so it gets one only where that matters.
      const isImplied = () =>
        links.length === 1 && isDeepStrictEqual(findRoute(this.#queries, address)?.source, source);
      return { mtuBytes, needsSource: chosen !== undefined && !isImplied() };
    }
    return {
      mtuBytes,
      needsSource: chosen !== undefined,
      direct: {
        ifindex: link.index,
        source: source.readUInt32BE(),
        nextHop: nextHop.readUInt32BE(),
      },
    };
  }

  #readLink(index: number): Link | undefined {
    const link = queryLink(this.#queries, index);
    if (link === undefined) {
      this.#links.delete(index);
      this.#map.write(indexKey(index), undefined);
      return undefined;
    }
    const isNew = !this.has(index);
    this.#links.set(index, link);
    if (isNew) this.#onNewLink(index);
    return link;
  }
}
