import { withoutPrefix } from '../../base/ip-address.ts';
import { CLIENT_TABLE, GATEWAY4, GATEWAY6 } from './client-routes.ts';
import { EGRESS_GROUP, findEgressLink, findSecondAddress } from './egress-link.ts';
import { addRule, listRouteEntries, MAIN_TABLE, type RoutingRule } from './netlink/routes.ts';
import { withNetlink } from './netlink/socket.ts';
import { replaceNftTable } from './nft.ts';
import { ROUTED_REPLIES, routeRepliesToIngress } from './routed-replies.ts';
import { replyFamilyOf } from './stray-replies.ts';

const TABLE = 'shoal_datagrams';
/** The timeout is above the proxy's UDP flow timeout of two minutes. */
const FLOW_TIMEOUT_SECONDS = 150;
/** The last priority before the rule for the table `main`. */
const BEFORE_MAIN = 32_765;
/**
 * In a packet's mark, between the hooks prerouting and input, this bit says that the task has another route to this
 * client. In a flow's mark it says that the task has opened the flow, and that it leaves the overlay link.
 */
const OTHER_ROUTE_BIT = 0x2000_0000;
/** The source of a flow that the task opens by IPv6, between routing and masquerading. It never leaves the namespace. */
const OUTBOUND_SOURCE6 = 'fd53:686f:616c::100';

export interface DatagramRoutes {
  /** The overlay link in the task's namespace. */
  readonly name: string;
  /** The task's address on it, with prefix length. */
  readonly address: string;
  /** UDP ports on which the task serves clients. */
  readonly ports: readonly number[];
}

/**
 * Routes a task's UDP replies to clients through the overlay link; `catchStrayReplies` must have been called (ADR 41).
 *
 * A server on the wildcard address replies from the address that its route to the client gives. For the published ports,
 * rules put the overlay link in the place of the egress link, so replies are right without any rewriting. Conntrack
 * handles two exceptions:
 *
 * - A client to which the task has another route, such as an overlay's or a VPN's, gets a substitute address. The routes
 *   of `shoal.routes` do not count: they are treated like the egress link.
 * - A flow that the task itself opens from such a port goes back to the egress link, and is masqueraded.
 *
 * @throws SysError NETNS_NOT_FOUND; LINK_CHANGE_FAILED, also if nftables is not available.
 */
export async function addDatagramRoutes(netns: string, routes: DatagramRoutes): Promise<void> {
  const isV6 = routes.address.includes(':');
  const family = replyFamilyOf(routes.address);
  const second = isV6 ? undefined : await withNetlink(netns, findSecondAddress);
  // The `fib` expression of IPv6 may ignore the rule that hides the egress link's routes.
  const egress = isV6 ? await withNetlink(netns, findEgressLink) : undefined;
  const load = (hasTimeout: boolean) =>
    replaceNftTable(netns, {
      table: [family.ip, TABLE],
      body: rulesetOf(routes, second !== undefined, egress?.name, hasTimeout),
      variables: { own: withoutPrefix(routes.address), ...(second && { second }) },
    });
  // A kernel without CONFIG_NF_CONNTRACK_TIMEOUT keeps its own timeouts.
  await load(true).catch(() => load(false));
  // The rules come last: without the table they would cut off the flows that the task opens.
  await withNetlink(netns, async (netlink) => {
    const hasEgress = (second ?? egress) !== undefined;
    for (const rule of rulesOf(routes, isV6, hasEgress)) await addRule(netlink, { isV6, ...rule });
    await routeRepliesToIngress(netlink, await listRouteEntries(netlink, isV6));
  });
}

/** @param hasEgress The table has the chains that redirect the task's own flows, which `ROUTED_REPLIES` depends on. */
function rulesOf(
  { address, ports }: DatagramRoutes,
  isV6: boolean,
  hasEgress: boolean,
): Omit<RoutingRule, 'isV6'>[] {
  const ownRoutes = { table: MAIN_TABLE, suppressLinkGroup: EGRESS_GROUP };
  const from = withoutPrefix(address);
  // This matches only the lookup that chooses a source address. IPv6 has no such match.
  const unbound = { priority: BEFORE_MAIN, ...(!isV6 && { from: '0.0.0.0' }) };
  const routed = [
    { ...ROUTED_REPLIES, priority: CLIENT_TABLE, from, markBits: OTHER_ROUTE_BIT },
    ...toRanges(ports).map((udpSourcePorts) => ({ ...unbound, udpSourcePorts, ...ROUTED_REPLIES })),
  ];
  return [
    ...(hasEgress ? routed : []),
    { ...ownRoutes, priority: CLIENT_TABLE, from, markBits: OTHER_ROUTE_BIT },
    ...(isV6 ? [{ priority: CLIENT_TABLE, from: OUTBOUND_SOURCE6, table: MAIN_TABLE }] : []),
    ...toRanges(ports).flatMap((udpSourcePorts) => [
      { ...unbound, udpSourcePorts, ...ownRoutes },
      { ...unbound, udpSourcePorts, table: CLIENT_TABLE },
    ]),
  ];
}

/** Joins consecutive ports, since each route lookup goes through all rules. */
function toRanges(ports: readonly number[]): [first: number, last: number][] {
  const ranges: [number, number][] = [];
  for (const port of ports.toSorted((a, b) => a - b)) {
    const range = ranges.at(-1);
    if (range !== undefined && port <= range[1] + 1) range[1] = port;
    else ranges.push([port, port]);
  }
  return ranges;
}

function rulesetOf(
  { name, address }: DatagramRoutes,
  hasSecondAddress: boolean,
  egressName: string | undefined,
  hasTimeout: boolean,
): string {
  const { substitutes } = replyFamilyOf(address);
  const seconds = FLOW_TIMEOUT_SECONDS;
  const timeout = `ct timeout clients { protocol udp; policy = { unreplied: ${seconds}, replied: ${seconds} }; }`;
  const unmark = `meta mark set meta mark & ${~OTHER_ROUTE_BIT >>> 0}`;
  return `
      ${hasTimeout ? timeout : ''}
      chain in {
        type filter hook prerouting priority -110
        iifname "${name}" meta l4proto udp ct status & confirmed == 0 goto first
      }
      chain first {
        ${hasTimeout ? 'ct timeout set "clients"' : ''}
        meta mark set meta mark | ${OTHER_ROUTE_BIT}
        fib saddr . mark oifname "${name}" ${unmark}
        ${egressName === undefined ? '' : `fib saddr . mark oifname "${egressName}" ${unmark}`}
      }
      chain substitute {
        type nat hook input priority 90
        iifname "${name}" meta mark & ${OTHER_ROUTE_BIT} != 0 ${unmark} snat to ${substitutes}
      }
      ${hasSecondAddress ? EGRESS_CHAINS : ''}
      ${egressName === undefined ? '' : EGRESS_CHAINS6}`;
}

/** Another source address makes the kernel route the datagram again, now by the main table. */
const EGRESS_CHAINS = `
      chain out {
        type route hook output priority -10
        ip protocol udp ct direction original ip saddr $own rt ip nexthop ${GATEWAY4} ip saddr set $second ct mark set ct mark | ${OTHER_ROUTE_BIT}
      }
      chain translate {
        type nat hook postrouting priority 90
        ip saddr $second ct mark & ${OTHER_ROUTE_BIT} != 0 masquerade
      }`;

const EGRESS_CHAINS6 = `
      chain out {
        type route hook output priority -10
        meta l4proto udp ct direction original ip6 saddr $own rt ip6 nexthop ${GATEWAY6} ip6 saddr set ${OUTBOUND_SOURCE6}
      }
      chain translate {
        type nat hook postrouting priority 90
        ip6 saddr ${OUTBOUND_SOURCE6} masquerade
      }`;
