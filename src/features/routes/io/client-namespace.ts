import { subnetOfCidr } from '../../../base/ip-address.js';
import {
  ignoring,
  listRouteEntries,
  MAIN_TABLE,
  type Netlink,
  queryAddresses,
  removeRoute,
  setRoute,
  withNetlink,
} from '../../../dataplane/io/index.js';
import type { ClientRoute } from '../core/client-plan.js';

/** The metrics identify Shoal's routes, also for the next process. */
const VIA_METRIC = 9474;
const UNREACHABLE_METRIC = 9475;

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

async function listOwnRoutes(netlink: Netlink): Promise<Map<string, OwnRoute>> {
  const own = new Map<string, OwnRoute>();
  for (const isV6 of [false, true])
    for (const { destination, table, metric, hops } of await listRouteEntries(netlink, isV6)) {
      const route = { destination, link: hops[0]?.link ?? 0, gateway: hops[0]?.gateway };
      if (table === MAIN_TABLE && metric === (route.gateway ? VIA_METRIC : UNREACHABLE_METRIC))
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
 * @throws SysError of the first route that failed, after trying all.
 */
export function setClientRoutes(
  netns: string,
  routes: readonly ClientRoute[],
  linkName?: string,
): Promise<void> {
  return withNetlink(netns, async (netlink) => {
    const stale = await listOwnRoutes(netlink);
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
  });
}
