/**
 * Keeps the datagrams of tasks away from the data port, the one port that identifies a node by its source address.
 * A task could use a node's address in two ways: the egress bridge masquerades with it, and a raw socket can forge it
 * on any link that leads from tasks into the host.
 *
 * The port is closed towards all destinations. A list of nodes would miss their other addresses, and the nodes that join
 * while no agent runs. A test of the payload would see only the first datagram of a segmented send (UDP_SEGMENT).
 */
import { SUBNET6 } from '../../../model/egress-subnet.ts';
import { type HostItem, isPlainName } from './items.ts';

export const GUARD_TABLE = 'shoal_guard';
/** Matches the egress bridge and its ports. The host receives frames to link-local MACs (01:80:c2:…) on the port itself. */
export const EGRESS_LINKS_PREFIX = 'shoal-o';
/** Network policy does not see the host's own packets to tasks, so only root may send them. The kernel's have no owner. */
export const DROP_USERS = 'meta skuid != 0 drop';
/**
 * The priority of `mangle`: after defragmentation, and before NAT and the rules of other programs that accept.
 */
const PRIORITY = -150;

/** @param overlayLinks The host's own interfaces on overlays; they need not exist yet. */
export function guardItems(port: number, overlayLinks: readonly string[]): HostItem[] {
  const links = overlayLinks.filter(isPlainName);
  const rules = [`${EGRESS_LINKS_PREFIX}*`, ...links].map((name) => `iifname "${name}" drop`);
  // Tasks have link-local addresses also on a host without IPv6 egress. The egress tables cover their other addresses.
  const body = `
    chain data_port {
      ${rules.join('\n')}
    }
    chain prerouting {
      type filter hook prerouting priority ${PRIORITY}
      udp dport ${port} goto data_port
    }
    chain output {
      type filter hook output priority ${PRIORITY}
      oifname "${EGRESS_LINKS_PREFIX}*" ip6 daddr != ${SUBNET6} ${DROP_USERS}
    }`;
  return [{ kind: 'table', family: 'inet', name: GUARD_TABLE, body }];
}
