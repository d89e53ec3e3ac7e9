// Delivery to endpoints of this node.
#pragma once

#include "frame.h"

/** Passes a unicast frame to the other end of a veth. */
INLINE int deliver(Skb skb, __u32 veth, __u16 flags) {
  // bpf_redirect_peer() skips the backlog queue, but only into another namespace.
  if (flags & IS_ON_HOST) return bpf_redirect(veth, 0);
  // Before Linux 6.15 it keeps PACKET_OTHERHOST, which the endpoint would drop.
  if (skb->pkt_type != PACKET_HOST) bpf_skb_change_type(skb, PACKET_HOST);
  return bpf_redirect_peer(veth, 0);
}

INLINE int drop(struct counters* count) {
  count->drops++;
  return TC_ACT_SHOT;
}

/** Destination unreachable, source quench, redirect, time exceeded, parameter problem. */
#define ICMP_ERRORS (1 << 3 | 1 << 4 | 1 << 5 | 1 << 11 | 1 << 12)
#define ICMPV6_ERROR_MAX 127

INLINE bool is_icmp_error(Skb skb, const struct packet* packet) {
  if (packet->protocol != IPPROTO_ICMP && packet->protocol != IPPROTO_ICMPV6) return false;
  if (packet->is_fragment) return false;
  __u32 type = transport_byte(skb, packet, 0);
  if (packet->protocol == IPPROTO_ICMPV6) return type <= ICMPV6_ERROR_MAX;
  return type < 16 && (ICMP_ERRORS >> type & 1);
}

/**
 * Whether the packet thread must see a packet to a local endpoint: it learns return paths from clients outside the
 * overlay, and translates the replies and ICMP errors of flows through VIPs.
 */
INLINE bool needs_agent(Skb skb, __u32 vni, const struct packet* packet, __u16 flags) {
  if ((flags & IS_INGRESS) && !find_neighbor(vni, packet->source)) return true;
  struct vip_pair pair = {vni, packet->source.words[3], packet->destination.words[3]};
  if (!bpf_map_lookup_elem(&vip_pairs, &pair) && !is_icmp_error(skb, packet)) return false;
  return is_agent_running();
}
