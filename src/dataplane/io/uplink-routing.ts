import { attempt } from '../../base/attempt.ts';
import type { UplinkObstacle } from '../../model/uplinks.ts';
import { decodeAddress, queryAddresses } from './netlink/addresses.ts';
import { queryLink } from './netlink/links.ts';
import { findRoute, INTERNET, isLocalAddress, matchRoute } from './netlink/route-lookup.ts';
import { Netlink } from './netlink/socket.ts';

/** Results are kept this long, in case a notification of the kernel is lost. */
const CACHE_MS = 10_000;
/** VPNs override the default route with two /1 routes. */
const DEFAULT_PREFIX_MAX = 1;

/** A socket that is bound to both sends through the uplink, whichever route the host prefers. */
export interface UplinkBinding {
  readonly device: string;
  readonly localAddress: string;
}

interface Exit extends UplinkBinding {
  readonly index: number;
  readonly prefixLength: number;
}

/** Reads the host's routing for a node that lists uplinks. It changes nothing. */
export class UplinkRouting {
  readonly #names: readonly string[];
  readonly #netlink = new Netlink();
  readonly #cache = new Map<string, unknown>();
  #clearedMs = 0;

  constructor(names: readonly string[]) {
    this.#names = names;
  }

  /** Call it when links, addresses or routes have changed. */
  refresh(): void {
    this.#cache.clear();
    this.#clearedMs = performance.now();
  }

  /**
   * Returns whether the choice of the uplink applies to an address: the host reaches it by a default route, by equally
   * specific routes on several uplinks, or not at all. The site's LAN and a VPN's prefixes keep their routes.
   */
  isRemote(address: string): boolean {
    return this.#cached(`remote ${address}`, false, () => {
      if (isLocalAddress(this.#netlink, address)) return false;
      const route = matchRoute(this.#netlink, address);
      if (route === 'forbidden') return false;
      if (route === undefined || route.prefixLength <= DEFAULT_PREFIX_MAX) return true;
      // Two routers often have the same factory subnet, which does not make the LAN reachable through both.
      if (!route.hasGateway) return false;
      const isEqual = (exit: Exit | UplinkObstacle) =>
        typeof exit !== 'string' &&
        exit.index !== route.link &&
        exit.prefixLength === route.prefixLength;
      return this.#names.some((name) => isEqual(this.#exit(name, address)));
    });
  }

  /** @param address Default: the internet, in either family. */
  obstacleOf(uplink: string, address: string | undefined): UplinkObstacle | undefined {
    const addresses = address === undefined ? Object.values(INTERNET) : [address];
    const exits = addresses.map((one) => this.#exit(uplink, one));
    return exits.every((exit) => typeof exit === 'string') ? exits[0] : undefined;
  }

  /** Returns `undefined` for an address that is not remote, and if the uplink has an obstacle. */
  bindingTo(uplink: string, address: string): UplinkBinding | undefined {
    const exit = this.isRemote(address) && this.#exit(uplink, address);
    return typeof exit === 'object'
      ? { device: exit.device, localAddress: exit.localAddress }
      : undefined;
  }

  /** Like `bindingTo`, but also `undefined` where an unbound socket would use the uplink anyway. */
  overrideTo(uplink: string, address: string): UplinkBinding | undefined {
    return this.isHostChoice(uplink, address) ? undefined : this.bindingTo(uplink, address);
  }

  /**
   * Returns whether the host's routing sends through this uplink, and only through it.
   *
   * @param source It must not belong to another uplink: providers drop such packets, and some end the session.
   */
  isHostChoice(uplink: string, address: string, source?: string): boolean {
    return this.#cached(`host ${uplink} ${address} ${source}`, false, () => {
      const indexOf = (name: string) => this.#link(name)?.index;
      const holder = this.#addresses().find((one) => one.address === source)?.index ?? 0;
      if (this.#names.some((name) => name !== uplink && indexOf(name) === holder)) return false;
      const links = findRoute(this.#netlink, address, source)?.links ?? [];
      return links.length === 1 && links[0] === indexOf(uplink);
    });
  }

  close(): void {
    this.#netlink.close();
  }

  /** An uplink's route may be in the main table with any metric, or in a table that its address selects. */
  #exit(device: string, address: string): Exit | UplinkObstacle {
    return this.#cached<Exit | UplinkObstacle>(`exit ${device} ${address}`, 'missing', () => {
      const link = this.#link(device);
      if (link === undefined) return 'missing';
      if (!link.isUp || !link.hasCarrier) return 'no_carrier';
      const { index } = link;
      const own = this.#addresses()
        .filter((one) => one.index === index && !one.isFloating)
        .map((one) => one.address)
        .filter((one) => one.includes(':') === address.includes(':') && !one.startsWith('fe80:'));
      if (own.length === 0) return 'no_address';
      for (const source of [undefined, ...own]) {
        const route = matchRoute(this.#netlink, address, index, source);
        if (typeof route !== 'object' || route.link !== index) continue;
        const localAddress = source ?? (route.source && decodeAddress(route.source));
        if (localAddress) return { device, localAddress, index, prefixLength: route.prefixLength };
      }
      return 'no_route';
    });
  }

  #link(name: string) {
    return this.#cached(`link ${name}`, undefined, () => queryLink(this.#netlink, name));
  }

  #addresses() {
    return this.#cached('addresses', [], () => queryAddresses(this.#netlink));
  }

  /** @param fallback Applies if the kernel refuses a query, as it does for a link that has just disappeared. */
  #cached<Value>(key: string, fallback: Value, query: () => Value): Value {
    if (performance.now() - this.#clearedMs > CACHE_MS) this.refresh();
    return this.#cache.getOrInsertComputed(key, () => attempt(query) ?? fallback) as Value;
  }
}
