import { withoutPrefix } from '../../base/ip-address.js';
import { setAddress } from './netlink/addresses.js';
import { getLink } from './netlink/links.js';
import {
  addRule,
  MAIN_TABLE,
  type Route,
  type Rule,
  removeRoute,
  removeRule,
  setNeighbor,
  setRoute,
} from './netlink/routes.js';
import { ignoring, withNetlink } from './netlink/socket.js';

/**
 * Policy routing for clients outside the overlay. The proxy of published ports connects to tasks from
 * the client's own address, so the task must send its replies through the ingress network, and the
 * proxy's node must accept them although the address is not its own.
 */

/** Routing table, and priority of the first rule; unlikely to be used by others. */
export const CLIENT_TABLE = 9474;
/** Next hops in a task's namespace, with the MAC of the VTEP. Link-local, so they conflict with nothing. */
export const GATEWAY4 = '169.254.94.74';
export const GATEWAY6 = 'fe80::9474';
/**
 * Source address of neighbour solicitations on the proxy's node. The link-local address that the kernel
 * assigns is tentative for a second.
 */
const SOLICITOR6 = 'fe80::9475/64';
/** In every namespace. */
const LOOPBACK_INDEX = 1;

/**
 * Routes a task's replies to clients through the link, to `mac`, whatever other routes the task has to
 * their addresses. Connections that the task opens keep their routes. If `cidr` is an IPv6 address, it is also added to the link.
 *
 * @param cidr The task's address on the link.
 * @throws SysError NETNS_NOT_FOUND, SYS_CALL_FAILED.
 */
export async function addClientRoutes(
  netns: string | undefined,
  name: string,
  cidr: string,
  mac: string,
): Promise<void> {
  const table = CLIENT_TABLE;
  const address = withoutPrefix(cidr);
  const isV6 = address.includes(':');
  const gateway = isV6 ? GATEWAY6 : GATEWAY4;
  await withNetlink(netns, async (netlink) => {
    const { index: link } = await getLink(netlink, name);
    if (isV6) await setAddress(netlink, link, cidr);
    await setNeighbor(netlink, link, gateway, mac);
    await setRoute(netlink, {
      destination: allOf(isV6),
      table,
      link,
      gateway,
      isOnLink: true,
      source: address,
    });
    const rule = { isV6, from: address };
    const onLink = { ...rule, priority: table, table: MAIN_TABLE };
    await addRule(netlink, { ...onLink, to: cidr });
    await addRule(netlink, { ...rule, priority: table + 1, table });
    // Releases up to 0.2 preferred every specific route of the main table.
    await removeRule(netlink, { ...onLink, suppressPrefixLength: 0 }).catch(ignoring('ENOENT'));
  });
}

/**
 * Makes this host accept packets from the link for any destination address: replies to the proxy's
 * connections. If `cidr` is an IPv6 address, it is also added to the link.
 *
 * @param cidr This node's address on the link; determines the address family.
 * @throws SysError SYS_CALL_FAILED.
 */
export async function acceptReplies(name: string, cidr: string): Promise<void> {
  const isV6 = cidr.includes(':');
  const { route, rule } = replyRouting(name, isV6);
  await withNetlink(undefined, async (netlink) => {
    const { index } = await getLink(netlink, name);
    for (const own of isV6 ? [cidr, SOLICITOR6] : []) await setAddress(netlink, index, own);
    await setRoute(netlink, route);
    await addRule(netlink, rule);
  });
}

/** Reverts `acceptReplies` for both families, also if it was only partly done. */
export async function stopAcceptingReplies(name: string): Promise<void> {
  await withNetlink(undefined, async (netlink) => {
    for (const isV6 of [false, true]) {
      const { route, rule } = replyRouting(name, isV6);
      await removeRule(netlink, rule).catch(() => undefined);
      await removeRoute(netlink, route).catch(() => undefined);
    }
  });
}

function replyRouting(inputLink: string, isV6: boolean): { route: Route; rule: Rule } {
  return {
    route: { destination: allOf(isV6), table: CLIENT_TABLE, link: LOOPBACK_INDEX },
    rule: { isV6, inputLink, table: CLIENT_TABLE, priority: CLIENT_TABLE },
  };
}

function allOf(isV6: boolean): string {
  return isV6 ? '::/0' : '0.0.0.0/0';
}
