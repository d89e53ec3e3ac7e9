/** These nftables tables exist only during a move, and keep the connections that former holders have. */
import { formatMac } from '../../../dataplane/wire/ethernet.ts';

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

/** A connection that the proxy of this node has. */
export interface MovedConnection {
  readonly client: string;
  readonly clientPort: number;
  readonly port: number;
}

interface Link {
  readonly name: string;
  readonly mac: string | undefined;
}

/** `ownTable` gives this destination to the segments that `forwardTable` is to send on. */
const UNKNOWN_MAC = '00:00:00:00:00:00';

function describeFlow(address: string) {
  const [family, type] = address.includes(':') ? ['ip6', 'ipv6_addr'] : ['ip', 'ipv4_addr'];
  const flow = `${family} saddr . tcp sport . tcp dport`;
  const segments = `${family} daddr ${address} meta l4proto tcp`;
  return { flow, segments, type: `type ${type} . inet_service . inet_service` };
}

/**
 * The new holder notes each connection that begins with it, and marks all other TCP segments. The hook comes after the
 * kernel path, which has taken its own flows, and before the firewall, which would drop the segments as invalid. The
 * proxy's keep-alives renew the entry of an idle connection each minute. A SYN-ACK also begins a connection: one that a
 * route has opened from this address.
 */
export function ownTable(address: string, link: Link): MoveTable {
  const { flow, segments, type } = describeFlow(address);
  const body = `
    set own { ${type}; flags dynamic, timeout; timeout 3m; size 1048576; }
    chain segment {
      tcp flags & syn == syn update @own { ${flow} timeout 30s }
      tcp flags & syn == syn accept
      ${flow} @own update @own { ${flow} } accept
      ether daddr set ${UNKNOWN_MAC}
    }
    chain ingress {
      type filter hook ingress device "${link.name}" priority 0
      ether daddr ${link.mac} ${segments} goto segment
    }`;
  return { kind: 'table', family: 'netdev', name: nameOf(address), body };
}

/**
 * Sends the marked segments to a former holder. It is a table of its own, so that it can change while `ownTable` keeps
 * its set. No segment returns to the node that it came from, because nothing would end such a loop.
 *
 * @param older These connections of this node began before `ownTable`.
 */
export function forwardTable(
  address: string,
  link: Link,
  formerMac: number,
  older: readonly MovedConnection[],
): MoveTable {
  const { flow, segments, type } = describeFlow(address);
  const own = older.filter(({ client }) => client.includes(':') === address.includes(':'));
  const elements = new Set(own.map((one) => `${one.client} . ${one.clientPort} . ${one.port}`));
  const body = `
    set older { ${type};${elements.size > 0 ? ` elements = { ${[...elements].join(', ')} };` : ''} }
    chain segment {
      ${flow} @older ether daddr set ${link.mac} accept
      ether saddr ${formatMac(formerMac)} drop
      ether saddr set ${link.mac} ether daddr set ${formatMac(formerMac)} fwd to "${link.name}"
    }
    chain ingress {
      type filter hook ingress device "${link.name}" priority 1
      ether daddr ${UNKNOWN_MAC} ${segments} goto segment
    }`;
  return { kind: 'table', family: 'netdev', name: `${nameOf(address)}_to`, body };
}
