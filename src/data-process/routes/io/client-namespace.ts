import { subnetOfCidr } from '../../../base/ip-address.ts';
import {
  ignoring,
  LOCAL_TABLE,
  listRouteEntries,
  MAIN_TABLE,
  NETWORK_ROUTE_METRICS,
  type Netlink,
  queryAddresses,
  type RouteEntry,
  removeRoute,
  routeRepliesToIngress,
  setRoute,
  withNetlink,
} from '../../../dataplane/io/index.ts';
import type { ClientRoute } from '../core/client-plan.ts';

const { via: VIA_METRIC, unreachable: UNREACHABLE_METRIC } = NETWORK_ROUTE_METRICS;

interface OwnRoute {
  readonly destination: string;
  readonly link: number;
  readonly gateway: string | undefined;
}

const keyOf = ({ destination, gateway }: OwnRoute) =>
  `${subnetOfCidr(destination)} ${gateway === undefined}`;

const toKernelRoute = ({ destination, link, gateway }: OwnRoute) => ({
  destination,
  table: MAIN_TABLE,
  ...(gateway === undefined
    ? { link: 0, isUnreachable: true as const, metric: UNREACHABLE_METRIC }
    : { link, gateway, metric: VIA_METRIC }),
});

const listByFamily = async (netlink: Netlink) => [
  await listRouteEntries(netlink, false),
  await listRouteEntries(netlink, true),
];

const isOwn = ({ table, metric, hops }: RouteEntry) =>
  table === MAIN_TABLE && metric === (hops[0]?.gateway ? VIA_METRIC : UNREACHABLE_METRIC);

function indexOwnRoutes(entries: readonly RouteEntry[]): Map<string, OwnRoute> {
  const own = new Map<string, OwnRoute>();
  for (const { destination, hops } of entries.filter(isOwn)) {
    const route = { destination, link: hops[0]?.link ?? 0, gateway: hops[0]?.gateway };
    own.set(keyOf(route), route);
  }
  return own;
}

/**
 * Makes a namespace's routes equal to `routes`.
 *
 * Each destination also gets an `unreachable` route with a higher metric. It belongs to no link, so packets cannot fall
 * back to the local node's egress when the overlay link goes down or no gateway is left.
 *
 * @param linkName The link of all next hops, if it has no address.
 * @returns The destinations of the namespace's other routes, including its own addresses.
 * @throws SysError of the first route that failed, after trying all.
 */
export function setClientRoutes(
  netns: string,
  routes: readonly ClientRoute[],
  linkName?: string,
): Promise<string[]> {
  return withNetlink(netns, async (netlink) => {
    const before = await listByFamily(netlink);
    const stale = indexOwnRoutes(before.flat());
    const links = new Map(queryAddresses(netlink).map(({ address, index }) => [address, index]));
    const wanted = routes.flatMap(({ destination, nextHop }): OwnRoute[] => {
      const link =
        nextHop && (linkName ? netlink.indexOf(linkName) : links.get(nextHop.linkAddress));
      const via = link === undefined ? [] : [{ destination, link, gateway: nextHop?.gateway }];
      return [...via, { destination, link: 0, gateway: undefined }];
    });
    const missing = wanted.filter((route) => {
      const present = stale.get(keyOf(route));
      stale.delete(keyOf(route));
      return present === undefined || present.gateway !== route.gateway;
    });
    const results = await Promise.allSettled([
      ...missing.map((route) => setRoute(netlink, toKernelRoute(route))),
      ...Array.from(stale.values(), (route) =>
        removeRoute(netlink, toKernelRoute(route)).catch(ignoring('ESRCH')),
      ),
    ]);
    for (const result of results) if (result.status === 'rejected') throw result.reason;
    const after = results.length === 0 ? before : await listByFamily(netlink);
    for (const entries of after) await routeRepliesToIngress(netlink, entries);
    return after
      .flat()
      .filter((one) => one.table === LOCAL_TABLE || (one.table === MAIN_TABLE && !isOwn(one)))
      .map(({ destination }) => subnetOfCidr(destination));
  });
}
