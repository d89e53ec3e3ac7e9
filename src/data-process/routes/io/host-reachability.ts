import { subnetOfCidr } from '../../../base/ip-address.ts';
import { EGRESS_BRIDGE, FAILOVER_ROUTES, isShoalLink } from '../../../dataplane/host/index.ts';
import {
  findForwardingRoute,
  INTERNET,
  isLocalAddress,
  LOCAL_TABLE,
  listRouteEntries,
  type Netlink,
  queryAddresses,
  queryLink,
} from '../../../dataplane/io/index.ts';
import { isPrefixWithin } from '../../../model/network-route-syntax.ts';
import type { Exit, HostRouting } from '../core/exits.ts';
import { isDefaultPrefix } from '../core/hidden-subnets.ts';

const TUNNEL_KINDS = ['wireguard', 'tun', 'ovpn', 'ovpn-dco', 'xfrm', 'vti', 'vti6'];
/** Large routing tables are listed less often. Lookups are always current. */
const LISTING_PAUSE_MS_PER_ROUTE = 50;
const ROUTES_WITHOUT_PAUSE = 200;

type Listing = Pick<HostRouting, 'destinations' | 'uplinks'>;

/** A floating address that has been handed over stays parked on one of Shoal's links, and does not count. */
export function holdsAddress(netlink: Netlink, address: string): boolean {
  return queryAddresses(netlink).some(
    (one) => one.address === address && !isShoalLink(queryLink(netlink, one.index)?.name ?? ''),
  );
}

/** Asks the host's kernel how it would forward the packets of a router namespace. It sends no packet. */
export class RoutingReader {
  /** The key is the source address. */
  readonly #listings = new Map<string, Listing & { prefixes: string; expiresMs: number }>();

  /** @param source The namespace's address on the egress bridge. @param prefixes Its routes of that family. */
  async read(netlink: Netlink, source: string, prefixes: readonly string[]): Promise<HostRouting> {
    const bridge = queryLink(netlink, EGRESS_BRIDGE)?.index;
    const lookUp = (address: string) =>
      bridge ? findExit(netlink, address, source, bridge) : undefined;
    return {
      ...(await this.#list(
        netlink,
        source,
        prefixes.filter((one) => !isDefaultPrefix(one)),
      )),
      defaultExit: lookUp(source.includes(':') ? INTERNET.ipv6 : INTERNET.ipv4),
      isLocal: (address) => isLocalAddress(netlink, address),
      lookUp,
    };
  }

  async #list(netlink: Netlink, source: string, prefixes: readonly string[]): Promise<Listing> {
    const cached = this.#listings.get(source);
    if (cached?.prefixes === prefixes.join() && performance.now() < cached.expiresMs) return cached;
    const all = prefixes.length === 0 ? [] : await listRouteEntries(netlink, source.includes(':'));
    const routes = all.filter(({ table }) => table !== LOCAL_TABLE && table !== FAILOVER_ROUTES);
    const uplinks = routes
      .flatMap(({ destination, hops }) => (isDefaultPrefix(destination) ? hops : []))
      .flatMap(({ link }) => (link && queryLink(netlink, link)?.name) || []);
    const listing = {
      destinations: routes.flatMap(({ destination }) =>
        prefixes.some((prefix) => isPrefixWithin(destination, prefix))
          ? subnetOfCidr(destination)
          : [],
      ),
      uplinks: new Set(uplinks)
        .values()
        .filter((name) => name !== 'lo' && !isShoalLink(name))
        .toArray()
        .sort(),
      prefixes: prefixes.join(),
      expiresMs:
        performance.now() + (all.length - ROUTES_WITHOUT_PAUSE) * LISTING_PAUSE_MS_PER_ROUTE,
    };
    this.#listings.set(source, listing);
    return listing;
  }
}

function findExit(
  netlink: Netlink,
  address: string,
  source: string,
  bridge: number,
): Exit | undefined {
  const route = findForwardingRoute(netlink, address, source, bridge);
  const links = route?.hops.flatMap(({ link }) => (link && queryLink(netlink, link)) || []) ?? [];
  if (route === undefined || links.every(({ index }) => index === bridge)) return undefined;
  return {
    links: links.map(({ name }) => name),
    gateway: route.hops.find((hop) => hop.gateway)?.gateway,
    isDefault: isDefaultPrefix(`${address}/${route.prefixBits}`),
    isTunnel: links.every(({ kind }) => TUNNEL_KINDS.includes(kind ?? '')),
    hasCarrier: links.some((link) => link.hasCarrier),
  };
}
