import { CLIENT_TABLE } from './client-routes.js';
import { decodeAddress } from './netlink/addresses.js';
import { findRoute } from './netlink/route-lookup.js';
import { addRule } from './netlink/routes.js';
import { withNetlink } from './netlink/socket.js';
import { addNftTable } from './nft.js';

/** UDP flows of clients that one task's namespace tracks. */
const DATAGRAM_FLOWS_MAX = 65_536;
/** Above the proxy's UDP flow timeout of two minutes. */
const FLOW_TIMEOUT_SECONDS = 150;
/** Priority after the rules for the tables `main` and `default`, which apply first. */
const LAST_RULE = 33_000;
const TABLE = 'shoal_answers';

interface Family {
  /** Name in nft rules. */
  readonly nft: string;
  readonly addressType: string;
  /** An address outside of all local networks (RFC 5737, RFC 3849). */
  readonly outside: string;
}
const V4: Family = { nft: 'ip', addressType: 'ipv4_addr', outside: '192.0.2.1' };
const V6: Family = { nft: 'ip6', addressType: 'ipv6_addr', outside: '2001:db8::1' };

export interface DatagramRoutes {
  /** The overlay link in the task's namespace. */
  readonly name: string;
  /** The task's address on it, with prefix length. */
  readonly address: string;
  /** UDP ports on which the task serves clients. */
  readonly ports: readonly number[];
}

/**
 * Routes a task's UDP replies to clients through the overlay link; `addClientRoutes` must have been called.
 *
 * A UDP server bound to the wildcard address replies from the address of its default route. Therefore
 * nftables tracks the clients' flows and rewrites the source of replies to the address that the client
 * sent to. Other traffic from the same port is not affected. Sockets connected to the client are bound to
 * the default route's address, so requests are redirected to that.
 *
 * In a namespace without a default route, routing rules for the ports suffice.
 *
 * @throws SysError NETNS_NOT_FOUND; LINK_CHANGE_FAILED, also if nftables is not available.
 */
export async function addDatagramRoutes(netns: string, routes: DatagramRoutes): Promise<void> {
  const isV6 = routes.address.includes(':');
  const family = isV6 ? V6 : V4;
  const defaultSource = await withNetlink(netns, async (netlink) => {
    for (const udpSourcePort of routes.ports)
      await addRule(netlink, { isV6, udpSourcePort, table: CLIENT_TABLE, priority: LAST_RULE });
    const source = findRoute(netlink, family.outside)?.source;
    return source && decodeAddress(source);
  });
  if (defaultSource === undefined) return;
  await addNftTable(netns, `${family.nft} ${TABLE}`, rulesetOf(routes, defaultSource, family));
}

function rulesetOf(
  { name, address }: DatagramRoutes,
  defaultSource: string,
  { nft: ip, addressType }: Family,
): string {
  const [own = ''] = address.split('/');
  const request = `${ip} saddr . udp sport . udp dport`;
  const reply = `${ip} daddr . udp dport . udp sport`;
  return `
    table ${ip} ${TABLE} {
      set asked {
        type ${addressType} . inet_service . inet_service
        flags dynamic,timeout
        size ${DATAGRAM_FLOWS_MAX}
        timeout ${FLOW_TIMEOUT_SECONDS}s
      }
      chain in {
        type filter hook input priority -10
        iifname "${name}" ${ip} saddr != ${address} meta l4proto udp update @asked { ${request} } goto local
      }
      chain local {
        socket wildcard 0 return
        ${ip} daddr set ${defaultSource}
        socket wildcard 0 return
        socket wildcard 1 return
        ${ip} daddr set ${own}
      }
      chain out {
        type route hook output priority -10
        meta l4proto udp ${reply} @asked update @asked { ${reply} } ${ip} saddr set ${own}
      }
    }
`;
}
