/**
 * The tc hook comes before the host's firewall, which must apply to published ports. So `from_outside` only tags the
 * first packet of a flow, and this table takes it after all other rules. Without the table the proxy gets it.
 */
import {
  attribute,
  GATEWAY4,
  GATEWAY6,
  MAIN_TABLE,
  NETLINK_NETFILTER,
  Netlink,
  runNft,
  setNeighbor,
  setRoute,
  text,
} from '../../io/index.js';
import { VIP_MAC_TEXT } from '../../overlay/index.js';
import { CONSTANTS } from '../wire/layout.js';

const TABLE = 'shoal_ports';
const FAMILIES = [
  ['ip', GATEWAY4],
  ['ip6', GATEWAY6],
] as const;
/** Before defragmentation; just before conntrack's confirmation, so that the packet leaves no entry. */
const FIRST = -450;
const LAST = 2 ** 31 - 2;

const classOf = (tag: number) => `${(tag >>> 16).toString(16)}:${(tag & 0xffff).toString(16)}`;
const OFFERED = classOf(CONSTANTS.FIREWALL_TAG);
const CHECKED = classOf(CONSTANTS.FIREWALL_TAG + 1);

/** Works whether the table exists or not. */
const deletion = (family: string) =>
  `add table ${family} ${TABLE}\ndelete table ${family} ${TABLE}\n`;

/** `fib`: replies will leave through the same link. `@offered`: a NAT rule may have changed the port. */
function rulesetOf(family: string, gateway: string, link: number): string {
  return `${deletion(family)}
    table ${family} ${TABLE} {
      set offered { type inet_service; flags dynamic; size 65536; }
      chain arrived {
        type filter hook prerouting priority ${FIRST}
        meta priority ${OFFERED} fib saddr . iif oif exists add @offered { th dport } meta priority set ${CHECKED}
      }
      chain accepted {
        type filter hook input priority ${LAST}
        meta priority ${CHECKED} th dport @offered dup to ${gateway} device ${link} drop
      }
    }
`;
}

/** @param link The host's interface on the ingress network. @throws If nftables is not available. */
export async function divertFirstPackets(netlink: Netlink, link: number): Promise<void> {
  for (const [family, gateway] of FAMILIES)
    try {
      await setNeighbor(netlink, link, gateway, VIP_MAC_TEXT);
      // Without a route through a gateway, the kernel would resolve the packet's own destination.
      const destination = `${gateway}/${family === 'ip' ? 32 : 128}`;
      await setRoute(netlink, { destination, table: MAIN_TABLE, link, gateway, isOnLink: true });
      await runNft(rulesetOf(family, gateway, link));
    } catch (error) {
      // Hosts may have no IPv6.
      if (family === 'ip') throw error;
    }
}

const NFT_MSG_GETTABLE = 0x0a01;
const NFPROTO_IPV4 = 2;
const NFTA_TABLE_NAME = 1;

/** False after a `flush ruleset`, with which many firewalls reload. */
export function isDiverting(): boolean {
  let netlink: Netlink | undefined;
  try {
    netlink = new Netlink(undefined, NETLINK_NETFILTER);
    const parts = [Buffer.of(NFPROTO_IPV4, 0, 0, 0), attribute(NFTA_TABLE_NAME, text(TABLE))];
    return (
      netlink.query({ what: 'find an nftables table', type: NFT_MSG_GETTABLE, parts }).length > 0
    );
  } catch {
    return false;
  } finally {
    netlink?.close();
  }
}

export async function stopDiverting(): Promise<void> {
  if (isDiverting()) await runNft(FAMILIES.map(([family]) => deletion(family)).join(''));
}
