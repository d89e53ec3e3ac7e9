/**
 * Keeps UDP multicast working between a task and the host, although `routeMulticast` takes it off the egress link.
 *
 * Datagrams that leave on the chosen overlay are copied to the egress link, with that link's source address, so that
 * replies find their way back. The host's multicasts are mirrored to the overlay's link, where the task's sockets have
 * joined their groups. They do not enter the overlay.
 *
 * A program that serves each interface by itself, as Avahi does, announces different addresses on each. It shows that by
 * sending on the egress link, and from then on its group and port are not copied.
 */
import { withoutPrefix } from '../../base/ip-address.ts';
import { addressOf, egressSubnet } from '../../model/egress-subnet.ts';
import { ACCEPT, BPF, type Instruction, requireValue } from '../wire/socket-filters.ts';
import { egressMacOf } from './egress-link.ts';
import { listAddresses } from './netlink/addresses.ts';
import { setMirror } from './netlink/filters.ts';
import type { Link } from './netlink/links.ts';
import { hasNftTable } from './netlink/nft-batch.ts';
import type { Netlink } from './netlink/socket.ts';
import { replaceNftTable } from './nft.ts';

const TABLE = 'shoal_multicast';
/** These bits of the mark are read only for multicast on the egress link. */
const COPY_BIT = '0x04000000';
const SENT_BIT = '0x08000000';
const UDP = 17;

/** Elements have no timeout, but without the flag the kernel refuses a copy of its own rules. */
const servedSet = (type: string) =>
  `set served { type ${type} . inet_service; flags dynamic,timeout; size 1024; }`;

/** `dup` passes the copy through the output hook again. The original then loses the bit. */
const copyRule = (target: string) =>
  `meta mark set meta mark | ${COPY_BIT} dup to ${target} device $egress meta mark set meta mark ^ ${COPY_BIT}`;

/** The copy is addressed to the gateway's MAC, so the kernel does not loop it back to the task's own sockets. */
const BODY4 = `
  ${servedSet('ipv4_addr')}
  chain out {
    type filter hook output priority 10
    ip daddr >= 224.0.0.0 meta l4proto udp goto group
  }
  chain group {
    oif $egress meta mark & ${COPY_BIT} != 0 ip saddr set $source accept
    oif $egress add @served { ip daddr . udp dport } accept
    ip daddr . udp dport @served accept
    oif $overlay ip ttl != 0 ${copyRule('$gateway')}
  }`;

/**
 * IPv6 loops back whatever the next hop is. That clone passes postrouting after the copy, and so has its second bit.
 * A reply to the host's link-local address leaves on the link to which the request was mirrored, so it is copied too.
 */
const BODY6 = `
  ${servedSet('ipv6_addr')}
  chain out {
    type filter hook output priority 10
    ip6 daddr ff00::/8 meta l4proto udp goto group
    ip6 daddr $gateway meta l4proto udp goto reply
  }
  chain reply {
    oif $egress meta mark & ${COPY_BIT} != 0 ip6 saddr set $source accept
    oif $overlay ${copyRule('$gateway')}
  }
  chain group {
    oif $egress meta mark & ${COPY_BIT} != 0 ip6 saddr set $source accept
    oif $egress add @served { ip6 daddr . udp dport } accept
    ip6 daddr . udp dport @served accept
    oif $overlay ip6 hoplimit != 0 ${copyRule('ip6 daddr')}
  }
  chain leave {
    type filter hook postrouting priority 10
    ip6 daddr ff00::/8 oif $egress meta mark & ${COPY_BIT} != 0 goto copy
  }
  chain copy {
    meta mark & ${SENT_BIT} != 0 drop
    meta mark set meta mark | ${SENT_BIT}
  }`;

/** These match UDP in frames to multicast MACs (RFC 1112 §6.4, RFC 2464 §7). A broadcast needs no mirror. */
const udpFilter = (macStart: number, protocolAt: number): Instruction[] => [
  ...requireValue(BPF.LOAD_HALF, 0, macStart),
  ...requireValue(BPF.LOAD_BYTE, protocolAt, UDP),
  ACCEPT,
];
const FILTER4 = udpFilter(0x0100, 23);
const FILTER6 = udpFilter(0x3333, 20);

/** Returns the address that the kernel derives from a MAC once the link has a carrier (RFC 4291, appendix A). */
function linkLocalOf(mac: string): string {
  const [first = '', ...rest] = mac.split(':');
  const flipped = (Number.parseInt(first, 16) ^ 2).toString(16).padStart(2, '0');
  const digits = [flipped, ...rest.toSpliced(2, 0, 'ff', 'fe')].join('');
  return `fe80:${digits.replace(/.{4}/g, ':$&')}`;
}

/**
 * @param overlays The index of the link that carries each family's multicast, if one does.
 * @throws SysError LINK_CHANGE_FAILED, also if nftables is not available.
 */
export async function copyMulticastToHost(
  netns: string,
  netlink: Netlink,
  { index: egress, mac = '' }: Link,
  overlays: Readonly<Record<'v4' | 'v6', number | undefined>>,
): Promise<void> {
  const [cidr] = await listAddresses(netlink, egress);
  if (cidr === undefined || cidr.includes(':')) return;
  const gateway = withoutPrefix(addressOf(egressSubnet(cidr), 0));
  const families = [
    ['ip', overlays.v4, BODY4, FILTER4, { source: withoutPrefix(cidr), gateway }],
    [
      'ip6',
      overlays.v6,
      BODY6,
      FILTER6,
      { source: linkLocalOf(mac), gateway: linkLocalOf(egressMacOf(gateway)) },
    ],
  ] as const;
  for (const [rank, [family, overlay, body, filter, addresses]] of families.entries()) {
    const table = [family, TABLE] as const;
    if (overlay !== undefined)
      await replaceNftTable(netns, { table, body, variables: { egress, overlay, ...addresses } });
    else if (hasNftTable(netns, table))
      await replaceNftTable(netns, { table, body: '', variables: {} });
    else continue;
    await setMirror(netlink, egress, rank, filter, overlay);
  }
}
