/** These nftables tables exist only during a planned move, and keep the connections that the former holder has. */
import { formatMac } from '../../wire/ethernet.js';

export interface MoveTable {
  readonly kind: 'table';
  readonly family: 'arp' | 'netdev';
  readonly name: string;
  readonly body: string;
}

/** Each address has its own table, because loading a table empties its sets. */
const nameOf = (address: string) => `shoal_move_${address.replace(/\W/g, '_')}`;

/**
 * Linux answers ARP for an address on any of its links, and asks with the source of the packet that waits. Either would
 * draw the clients back to a parked address. IPv6 does neither.
 */
export function muteTable(address: string, ownAddress: string): MoveTable {
  const body = `
    chain output {
      type filter hook output priority 0
      arp saddr ip ${address} arp operation reply drop
      arp saddr ip ${address} arp saddr ip set ${ownAddress}
    }`;
  return { kind: 'table', family: 'arp', name: nameOf(address), body };
}

/**
 * The new holder notes each connection that begins with it, and sends all other TCP segments to the former holder. The
 * hook comes after the kernel path, which has taken its own flows, and before the firewall, which would drop the segments
 * as invalid. The proxy's keep-alives renew the entry of an idle connection each minute.
 */
export function forwardTable(
  address: string,
  link: { readonly name: string; readonly mac: string | undefined },
  formerMac: number,
): MoveTable {
  const [family, type] = address.includes(':') ? ['ip6', 'ipv6_addr'] : ['ip', 'ipv4_addr'];
  const flow = `${family} saddr . tcp sport . tcp dport`;
  const body = `
    set own { type ${type} . inet_service . inet_service; flags dynamic, timeout; timeout 3m; size 1048576; }
    chain segment {
      tcp flags & (syn | ack) == syn update @own { ${flow} timeout 30s }
      tcp flags & (syn | ack) == syn accept
      ${flow} @own update @own { ${flow} } accept
      ether saddr set ${link.mac} ether daddr set ${formatMac(formerMac)} fwd to "${link.name}"
    }
    chain ingress {
      type filter hook ingress device "${link.name}" priority 0
      ether daddr ${link.mac} ${family} daddr ${address} meta l4proto tcp goto segment
    }`;
  return { kind: 'table', family: 'netdev', name: nameOf(address), body };
}
