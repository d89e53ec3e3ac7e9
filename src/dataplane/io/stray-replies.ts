import { subnetOfCidr, withoutPrefix } from '../../base/ip-address.ts';
import { GATEWAY4, GATEWAY6 } from './client-routes.ts';
import { getLink, loosenReversePathFilter } from './netlink/links.ts';
import { LOCAL_TABLE, setRoute } from './netlink/routes.ts';
import { withNetlink } from './netlink/socket.ts';
import { replaceNftTable } from './nft.ts';

const TABLE = 'shoal_replies';

interface Family {
  /** Name in nft rules. */
  readonly ip: 'ip' | 'ip6';
  readonly gateway: string;
  /**
   * A prefix that is routed to the gateway by the table `local`, which comes before all rules of the task. Its addresses
   * never leave the namespace.
   */
  readonly reserved: string;
  /** The part of `reserved` that stands in for UDP clients. */
  readonly substitutes: string;
  /** The address in `reserved` that a reply has while it is routed. */
  readonly detour: string;
  /** A destination that the next hop discards without an ICMP error. */
  readonly invalid: string;
}
const V4: Family = {
  ip: 'ip',
  gateway: GATEWAY4,
  reserved: '169.254.95.0/24',
  substitutes: '169.254.95.1-169.254.95.254',
  detour: '169.254.95.255',
  invalid: '0.0.0.0',
};
const V6: Family = {
  ip: 'ip6',
  gateway: GATEWAY6,
  reserved: 'fd53:686f:616c::/120',
  substitutes: 'fd53:686f:616c::1-fd53:686f:616c::fe',
  detour: 'fd53:686f:616c::ff',
  invalid: '::1',
};

export const replyFamilyOf = (address: string): Family => (address.includes(':') ? V6 : V4);

/**
 * Returns replies to the ingress link that miss the rules of `addClientRoutes`, which must have been called (ADR 41).
 * This needs no connection tracking, which would cost every published flow an entry.
 *
 * - The task has rules before Shoal's. No priority prevents that: a rule without one, as wg-quick adds them, lands before
 *   all but the first. The reply is routed again with a reserved destination, while its source field holds the real one.
 * - The task has translated the request's destination, so the reply gets the ingress address only after it was routed.
 *   A copy is sent through the link.
 *
 * @param cidr The task's address on the link.
 * @throws SysError NETNS_NOT_FOUND; LINK_CHANGE_FAILED, also if nftables is not available.
 */
export async function catchStrayReplies(netns: string, name: string, cidr: string): Promise<void> {
  const family = replyFamilyOf(cidr);
  const own = withoutPrefix(cidr);
  const link = await withNetlink(netns, async (netlink) => {
    const { index: link } = await getLink(netlink, name);
    await setRoute(netlink, {
      destination: family.reserved,
      table: LOCAL_TABLE,
      link,
      gateway: family.gateway,
      isOnLink: true,
      source: own,
    });
    // By the task's own rules, the way back to a client may be another link.
    if (family === V4) await loosenReversePathFilter(netlink, name);
    return link;
  });
  const load = (...chains: string[]) =>
    replaceNftTable(netns, {
      table: [family.ip, TABLE],
      body: chains.join(''),
      variables: { own, link },
    });
  const rerouting = reroutingChains(cidr, family);
  // A kernel may lack CONFIG_NFT_DUP_IPV4 or CONFIG_NFT_DUP_IPV6.
  await load(rerouting, copyingChains(name, cidr, family)).catch(() => load(rerouting));
}

/** Only a chain of the type `route` routes a changed packet again. Both run after the task's destination NAT. */
function reroutingChains(cidr: string, { ip, gateway, detour }: Family): string {
  return `
    chain reroute {
      type route hook output priority -30
      ${ip} saddr $own rt ${ip} nexthop != ${gateway} ${ip} daddr != ${subnetOfCidr(cidr)} fib daddr type unicast ${ip} saddr set ${ip} daddr ${ip} daddr set ${detour}
    }
    chain restore {
      type filter hook output priority -29
      ${ip} daddr ${detour} ${ip} daddr set ${ip} saddr ${ip} saddr set $own
    }`;
}

/**
 * The original of a local socket is made invalid and not dropped, because TCP would take a drop for a failure to send. It
 * never enters a tunnel. `dup` forbids fragmentation, so a reply that arrives in packets above the link's MTU is lost.
 */
function copyingChains(name: string, cidr: string, { ip, detour, invalid }: Family): string {
  return `
    chain translated {
      type filter hook postrouting priority 290
      oifname != "${name}" ${ip} saddr $own ${ip} daddr != ${subnetOfCidr(cidr)} fib daddr type unicast goto copy
    }
    chain copy {
      dup to ${detour} device $link
      meta iif 0 meta oiftype ether ${ip} daddr set ${invalid} accept
      drop
    }`;
}
