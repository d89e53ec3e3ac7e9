/**
 * Routes the proxy to the ingress network without changing the host's ordinary routing (ADR 76).
 *
 * The ingress subnet may be in use behind the host's gateway, so the link has neither the node's ingress address nor a
 * route in the main table. The proxy binds its sockets to the link, and to that address with IP_TRANSPARENT.
 *
 * Replies must pass the reverse path filter, which looks up their source with no output link (`__fib_validate_source`).
 * `replyFilter` therefore marks them, and a second rule resolves that lookup by the mark.
 */
import { subnetOfCidr } from '../../../base/ip-address.ts';
import { HOST_PORT_SUBNET } from '../../../model/host-port-subnet.ts';
import { type HostItem, MAIN } from './items.ts';

/** The host's own interface in the ingress network. */
export const INGRESS_IFNAME = 'shoal-ingress';

const INGRESS_TABLE = 9475;
/** Avoids the low 16 bits, which kube-proxy and wg-quick use, and the bits of Tailscale. */
export const REPLY_MARK = 0x2502_0000;
/** The sender of the link's ARP requests. A link without any address would also fail the loose reverse path check. */
const LINK_ADDRESS = '169.254.94.75/32';

/** @param cidr The node's IPv4 address on the ingress network. */
export function ingressRouteItems(link: string, cidr: string): HostItem[] {
  return [subnetOfCidr(cidr), HOST_PORT_SUBNET].map((subnet) =>
    routeItem(link, subnet, INGRESS_TABLE),
  );
}

/** For hosts on which the private table cannot work. */
export const hostPortFallbackItem = (link: string) => routeItem(link, HOST_PORT_SUBNET, MAIN);

function routeItem(link: string, destination: string, table: number): HostItem {
  return { kind: 'route', link, destination, table, via: 'direct' };
}

/** The rules and link settings that the route depends on. */
export function ingressPolicyItems(link: string, priority: number): HostItem[] {
  const table = INGRESS_TABLE;
  const rule = { kind: 'rule', isV6: false, priority, table } as const;
  return [
    { kind: 'address', link, cidr: LINK_ADDRESS },
    { kind: 'sysctl', link, isV6: false, name: 'src_valid_mark', value: '1' },
    // A client on this host would otherwise be the ARP sender, and a task may have the same address.
    { kind: 'sysctl', link, isV6: false, name: 'arp_announce', value: '2' },
    { ...rule, outputLink: link },
    { ...rule, inputLink: 'lo', markBits: REPLY_MARK },
  ];
}
