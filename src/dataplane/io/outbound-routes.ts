import { GATEWAY4 } from './client-routes.ts';
import type { DatagramRoutes } from './datagram-routes.ts';
import { findSecondAddress } from './egress-link.ts';
import { hasNftTable } from './netlink/nft-batch.ts';
import { withNetlink } from './netlink/socket.ts';
import { replaceNftTable } from './nft.ts';

const TABLE = ['ip', 'shoal_outbound'] as const;
/** Has room for all ports, so elements need no timeout. Without the flag, the kernel refuses a copy of its own rules. */
const PORT_SET = 'type inet_service; flags dynamic,timeout; size 65536;';

/**
 * Gives egress to flows that a task opens from its IPv4 address on the ingress network, as FTP and TFTP servers do towards
 * their clients. `addClientRoutes` would send them to the VTEP, which knows return paths of the clients' own flows only.
 *
 * The address is translated one to one to the task's second address on the egress bridge, except for ports that have
 * served clients. This needs no connection tracking, which would cost every published flow an entry.
 *
 * @throws SysError LINK_CHANGE_FAILED, also if nftables is not available.
 */
export async function addOutboundRoutes(
  netns: string,
  { name, address, ports }: DatagramRoutes,
): Promise<void> {
  // The table of a previous agent is kept, with the contents of its sets.
  if (hasNftTable(netns, TABLE)) return;
  const second = await withNetlink(netns, findSecondAddress);
  if (second === undefined) return;
  const [own = ''] = address.split('/');
  const body = `
      set tcp_opened { ${PORT_SET} }
      set tcp_served { ${PORT_SET} }
      set udp_served { ${PORT_SET} }
      chain in {
        type filter hook input priority -20
        ip daddr $second ip daddr set $own
        ip protocol udp iifname "${name}" add @udp_served { udp dport }
      }
      chain out {
        type route hook output priority -20
        ip saddr $own rt ip nexthop ${GATEWAY4} goto outside
      }
      chain outside {
        tcp sport @tcp_served accept
        udp sport @udp_served accept
        tcp flags & (syn | ack) == syn | ack add @tcp_served { tcp sport } accept
        tcp flags & (syn | ack) == syn add @tcp_opened { tcp sport }
        tcp sport @tcp_opened ip saddr set $second
        ip protocol udp ip saddr set $second
      }`;
  const variables = { own, second };
  await replaceNftTable(netns, { table: TABLE, body, variables, ports: { udp_served: ports } });
}
