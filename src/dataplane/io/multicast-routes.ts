/**
 * Gives an overlay the multicasts and broadcasts of programs that name no interface (ADR 109).
 *
 * Linux joins and sends on one interface, the one that its routes give. Without these routes that is the egress link,
 * on which tasks cannot reach each other. Everything here is derived from the namespace alone, because its links come
 * and go in any order, and are set up by two processes.
 */

import { findEgressLink } from './egress-link.ts';
import { copyMulticastToHost } from './multicast-copies.ts';
import { listAddresses } from './netlink/addresses.ts';
import { type Link, listLinks, setLink } from './netlink/links.ts';
import {
  type KernelRoute,
  LOCAL_TABLE,
  listRouteEntries,
  MAIN_TABLE,
  type RouteEntry,
  removeRoute,
  setRoute,
} from './netlink/routes.ts';
import { ignoring, type Netlink, withNetlink } from './netlink/socket.ts';

/** The group of the links that may get the routes. */
const OVERLAY_GROUP = 9475;
const LOOPBACK_INDEX = 1;

type Route = Omit<KernelRoute, 'link'>;

/** A route that the task adds itself has a lower metric, and so takes precedence. */
const ROUTES4: readonly [Route, Route] = [
  { destination: '224.0.0.0/4', table: MAIN_TABLE, metric: 400, isDirect: true },
  { destination: '255.255.255.255/32', table: MAIN_TABLE, metric: 400, isDirect: true },
];
/** The kernel gives each link this route with the metric 256, and uses the oldest. */
const ROUTES6: readonly [Route] = [
  { destination: 'ff00::/8', table: LOCAL_TABLE, metric: 255, isDirect: true },
];

/** Lets a link carry its namespace's multicast, and calls `routeMulticast`. */
export async function addMulticastLink(netns: string, name: string): Promise<void> {
  await withNetlink(netns, (netlink) => setLink(netlink, { name, group: OVERLAY_GROUP }));
  await routeMulticast(netns);
}

/**
 * Brings the routes up to date after a link was added or removed. Idempotent.
 *
 * @throws SysError NETNS_NOT_FOUND, SYS_CALL_FAILED; LINK_CHANGE_FAILED if the host could not get its copies, for example
 *   without nftables. The namespace then has no such routes, and its multicast still reaches the host.
 */
export function routeMulticast(netns: string): Promise<void> {
  return withNetlink(netns, async (netlink) => {
    const links = await listLinks(netlink);
    const overlays = links.filter(({ group, isUp }) => group === OVERLAY_GROUP && isUp);
    if (overlays.length === 0) return;
    const egress = await findEgressLink(netlink, links);
    const routes = [
      ...(await listRouteEntries(netlink, false)),
      ...(await listRouteEntries(netlink, true)),
    ];
    const linkOf = (route: Route) =>
      routes.find(
        ({ destination, table, metric }) =>
          destination === route.destination && table === route.table && metric === route.metric,
      )?.hops[0]?.link;
    const apply = async (family: readonly Route[], link: number | undefined) => {
      for (const route of family) {
        const present = linkOf(route);
        if (link !== undefined && link !== present) await setRoute(netlink, { ...route, link });
        else if (link === undefined && present !== undefined)
          await removeRoute(netlink, { ...route, link: present }).catch(ignoring('ESRCH'));
      }
    };
    const candidates = hasOtherUplink(routes, [...overlays, egress]) ? [] : overlays;
    const v4 = await chooseLink(netlink, candidates, false, linkOf(ROUTES4[0]));
    const v6 = await chooseLink(netlink, candidates, true, linkOf(ROUTES6[0]));
    try {
      if (egress !== undefined) await copyMulticastToHost(netns, netlink, egress, { v4, v6 });
    } catch (error) {
      await apply([...ROUTES4, ...ROUTES6], undefined);
      throw error;
    }
    await apply(ROUTES4, v4);
    await apply(ROUTES6, v6);
  });
}

/** A container on an engine's bridge, or a namespace on a LAN, keeps discovering its neighbours there. */
function hasOtherUplink(routes: readonly RouteEntry[], own: readonly (Link | undefined)[]) {
  const isOther = (link: number) =>
    link > LOOPBACK_INDEX && !own.some((one) => one?.index === link);
  return routes.some(
    ({ destination, table, hops }) =>
      destination.endsWith('/0') && table === MAIN_TABLE && hops.some(({ link }) => isOther(link)),
  );
}

/** Returns the first overlay with the address family. The present one stays, because sockets have joined groups on it. */
async function chooseLink(
  netlink: Netlink,
  overlays: readonly Link[],
  isV6: boolean,
  present: number | undefined,
): Promise<number | undefined> {
  if (overlays.some(({ index }) => index === present)) return present;
  // Shorter names first, so that eth2 precedes eth10.
  const byName = (a: Link, b: Link) => a.name.length - b.name.length || (a.name < b.name ? -1 : 1);
  for (const { index } of overlays.toSorted(byName)) {
    const addresses = await listAddresses(netlink, index);
    if (addresses.some((cidr) => cidr.includes(':') === isV6 && !cidr.startsWith('fe80:')))
      return index;
  }
  return undefined;
}
