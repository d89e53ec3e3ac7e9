import { subnetOfCidr, withoutPrefix } from '../../../base/ip-address.ts';
import { DROP_USERS } from './guard-items.ts';
import { REPLY_MARK } from './ingress-items.ts';
import type { TableItem } from './items.ts';

/**
 * Closes the host's own ports towards the ingress network, where only replies to the proxy belong. Each task has such a
 * filter too, but a packet socket passes it, and a task with NET_ADMIN can delete it. Closes that network towards the host's
 * users too, whom the tasks would take for the proxy.
 *
 * The rules need no conntrack. The proxy's sockets towards tasks are transparent, or have the host's address on the link;
 * the rules therefore also admit packets for a server that binds to that address.
 *
 * @param cidr The host's address on the link.
 */
export function replyFilter(link: string, cidr: string): TableItem {
  const family = cidr.includes(':') ? 'ip6' : 'ip';
  // IPv6 reassembles after this hook, and only a first fragment has ports.
  const body = `
    chain input {
      type filter hook input priority -150
      iifname "${link}" goto from_tasks
    }
    chain output {
      type filter hook output priority -150
      oifname "${link}" ${DROP_USERS}
    }
    chain from_tasks {
      ${family === 'ip6' ? 'frag frag-off != 0 accept' : ''}
      tcp flags & (syn | ack) == syn drop
      meta l4proto != udp accept
      socket wildcard 1 drop
      ${family} daddr != ${withoutPrefix(cidr)} socket transparent 0 drop
    }${family === 'ip' ? routingChains(link, cidr) : ''}`;
  return { kind: 'table', family, name: 'shoal_proxy', body };
}

/**
 * `replies` sets the mark of `ingressPolicyItems`. It runs last, because other programs restore marks from conntrack.
 *
 * `overlapping` sends a client whose address lies in the ingress subnet to the proxy, which substitutes the node's
 * address: a task would look for that client on its own link. The kernel path tags a first packet in its priority, and
 * reads the tag at priority -450 (ADR 43).
 */
function routingChains(link: string, cidr: string): string {
  return `
    chain overlapping {
      type filter hook prerouting priority -451
      ip saddr ${subnetOfCidr(cidr)} meta priority set none
    }
    chain replies {
      type filter hook prerouting priority ${2 ** 31 - 2}
      iifname "${link}" meta mark set meta mark | ${REPLY_MARK}
    }`;
}
