import { withoutPrefix } from '../../base/ip-address.ts';
import { setAddress } from './netlink/addresses.ts';
import { getLink } from './netlink/links.ts';
import { addRule, MAIN_TABLE, setNeighbor, setRoute } from './netlink/routes.ts';
import { withNetlink } from './netlink/socket.ts';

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
      destination: isV6 ? '::/0' : '0.0.0.0/0',
      table,
      link,
      gateway,
      isOnLink: true,
      source: address,
    });
    const rule = { isV6, from: address };
    await addRule(netlink, { ...rule, priority: table, table: MAIN_TABLE, to: cidr });
    await addRule(netlink, { ...rule, priority: table + 1, table });
  });
}
