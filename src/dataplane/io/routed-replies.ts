import { withoutPrefix } from '../../base/ip-address.ts';
import { isPrefixWithin } from '../../model/network-route-syntax.ts';
import { CLIENT_TABLE } from './client-routes.ts';
import { findEgressLink } from './egress-link.ts';
import { listAddresses } from './netlink/addresses.ts';
import { loosenReversePathFilter, queryLink } from './netlink/links.ts';
import {
  addRule,
  type KernelRoute,
  MAIN_TABLE,
  type RouteEntry,
  removeRoute,
  setRoute,
} from './netlink/routes.ts';
import { ignoring, type Netlink } from './netlink/socket.ts';

/** These metrics identify the routes of `shoal.routes` in a client's namespace, also for the next process. */
export const NETWORK_ROUTE_METRICS = { via: 9474, unreachable: 9475 };
/** Published UDP ports look this table up before `main`, by rules with this priority. */
export const ROUTED_REPLIES = { table: 9475, priority: 32_764 };

const isNetworkRoute = ({ metric }: RouteEntry) =>
  Object.values(NETWORK_ROUTE_METRICS).includes(metric);

/**
 * Makes a task's published UDP ports reply through the ingress link to clients inside routed prefixes. These clients then
 * need no substitute address (see `addDatagramRoutes`), so a collector can tell its devices apart.
 *
 * The table has each routed prefix, and a `throw` route for each other route inside one, such as an overlay's subnet. It
 * is derived from the namespace alone, because the ingress link and the routes are set up in either order.
 *
 * @param routes All routes of one address family.
 */
export async function routeRepliesToIngress(
  netlink: Netlink,
  routes: readonly RouteEntry[],
): Promise<void> {
  const { table } = ROUTED_REPLIES;
  const { link, gateway } = routes.find((one) => one.table === CLIENT_TABLE)?.hops[0] ?? {};
  if (link === undefined || gateway === undefined) return;
  const main = routes.filter((one) => one.table === MAIN_TABLE);
  const routed = main.filter(isNetworkRoute);
  const toRoute = (destination: string, isThrow: boolean): KernelRoute =>
    isThrow
      ? { destination, table, link: 0, isThrow }
      : { destination, table, link, gateway, isOnLink: true };
  const egress = routed.length === 0 ? undefined : await findEgressLink(netlink);
  const wanted = new Map(
    routed.map(({ destination }) => [destination, toRoute(destination, false)]),
  );
  for (const { destination, hops } of main.filter((one) => !isNetworkRoute(one)))
    if (
      hops[0]?.link !== egress?.index &&
      routed.some((one) => isPrefixWithin(destination, one.destination))
    )
      wanted.set(destination, toRoute(destination, true));
  for (const index of new Set(routed.flatMap(({ hops: [hop] }) => (hop?.gateway ? hop.link : []))))
    await prepareOverlayLink(netlink, index, gateway.includes(':'));
  for (const { destination, hops } of routes.filter((one) => one.table === table)) {
    const [route, present] = [wanted.get(destination), hops[0]?.gateway];
    if (route === undefined)
      await removeRoute(netlink, toRoute(destination, present === undefined)).catch(
        ignoring('ESRCH'),
      );
    else if (route.gateway === present) wanted.delete(destination);
  }
  // The exceptions go first, so that no reply to a peer takes the ingress link meanwhile.
  for (const route of [...wanted.values()].reverse()) await setRoute(netlink, route);
}

/** Keeps the flows working that the task itself opens through a route, from a published port. */
async function prepareOverlayLink(netlink: Netlink, index: number, isV6: boolean): Promise<void> {
  const name = queryLink(netlink, index)?.name;
  if (name === undefined) return;
  // Their replies arrive on this link for the ingress address.
  if (!isV6) return loosenReversePathFilter(netlink, name);
  // IPv6 rules cannot match only unbound sockets, so those that are bound to this link's address skip the table.
  const rule = { isV6, priority: ROUTED_REPLIES.priority - 1, table: MAIN_TABLE };
  for (const cidr of await listAddresses(netlink, index))
    if (cidr.includes(':') && !cidr.startsWith('fe80:'))
      await addRule(netlink, { ...rule, from: withoutPrefix(cidr) });
}
