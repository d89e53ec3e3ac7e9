// Frames from local endpoints. The program forwards what overlay/core/egress.ts would forward unchanged to one known
// endpoint, and punts the rest to the packet thread, which answers, floods, or drops and counts.
#include "arp-nd.h"
#include "deliver.h"

#define TTL 64

INLINE int punt(const struct port* port, struct counters* count) {
  count->punts++;
  return bpf_redirect(port->tap, 0);
}

INLINE __u32 mix(__u32 hash, __u32 word) { return (hash ^ hash >> 15 ^ word) * 0x9e3779b1; }

/** Equal for all packets of a flow, fragments included, so that they stay in order. The upper bits are the best. */
INLINE __u32 flow_hash(Skb skb, const struct packet* packet) {
  // Connected sockets set a hash. TCP changes it after a timeout, to try another path.
  if (skb->hash) return skb->hash;
  __u32 hosts = mix(mix(packet->protocol, packet->source.words[3]), packet->destination.words[3]);
  if (packet->protocol != IPPROTO_TCP && packet->protocol != IPPROTO_UDP) return hosts;
  __u32 port_numbers;
  __u32 hash = LOAD(skb, packet->transport, &port_numbers) ? mix(hosts, port_numbers) : hosts;
  struct fragment* last = packet->is_fragment ? lookup(&fragments, 0) : 0;
  if (!last) return hash;
  __u32 id = mix(hosts, packet->id);
  if (!packet->is_later_fragment) *last = (struct fragment){id, hash};
  return last->packet == id ? last->hash : hosts;
}

/** Fails for a packet that the endpoint has encapsulated itself. */
INLINE bool make_room(Skb skb) {
  return skb->len - ETH_HLEN + OVERHEAD_BYTES <= 0xffff &&
         !bpf_skb_adjust_room(skb, OVERHEAD_BYTES, BPF_ADJ_ROOM_MAC,
                              BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 |
                                  BPF_F_ADJ_ROOM_ENCAP_L4_UDP | BPF_F_ADJ_ROOM_ENCAP_L2_ETH |
                                  BPF_F_ADJ_ROOM_ENCAP_L2(ETH_HLEN));
}

/** Fills the room. DF stays clear, as with the kernel's vxlan device: routers may fragment. */
INLINE int send_direct(Skb skb, const struct ethernet* ethernet, const struct endpoint* to,
                       __u32 vni, __u32 hash) {
  __u32 length = skb->len - ETH_HLEN;
  struct {
    struct ipv4 ip;
    struct tunnel tunnel;
    struct ethernet inner;
  } head = {
      {IPV4_WITHOUT_OPTIONS, 0, be16(length), bpf_get_prandom_u32(), 0, TTL, IPPROTO_UDP, 0,
       to->source, to->vtep.words[3]},
      {be16(SOURCE_PORT_MIN | hash >> 20), to->udp_port, be16(length - sizeof(struct ipv4)), 0,
       VXLAN_FLAGS, be32(vni << 8)},
      *ethernet,
  };
  head.ip.checksum = checksum(&head.ip, sizeof head.ip, 0);
  if (bpf_skb_store_bytes(skb, ETH_HLEN, &head, OVERHEAD_BYTES, BPF_F_RECOMPUTE_CSUM))
    return TC_ACT_SHOT;
  // The kernel writes the outer Ethernet header.
  struct bpf_redir_neigh hop = {.nh_family = AF_INET, .ipv4_nh = to->next_hop};
  return bpf_redirect_neigh(to->ifindex, &hop, sizeof hop, 0);
}

INLINE bool set_tunnel_key(Skb skb, const struct endpoint* to, __u32 vni) {
  struct bpf_tunnel_key key = {};
  key.tunnel_id = vni;
  key.tunnel_ttl = TTL;
  if (is_mapped(&to->vtep)) {
    key.remote_ipv4 = be32(to->vtep.words[3]);
    return !bpf_skb_set_tunnel_key(skb, &key, TUNNEL_KEY_BYTES, BPF_F_ZERO_CSUM_TX);
  }
  *(struct address*)key.remote_ipv6 = to->vtep;
  return !bpf_skb_set_tunnel_key(skb, &key, TUNNEL_KEY_BYTES, BPF_F_TUNINFO_IPV6);
}

INLINE int forward(Skb skb, const struct port* port, const struct ethernet* ethernet,
                   const struct packet* packet, __u32 device, struct counters* count) {
  struct endpoint* found = find_endpoint(port->vni, &ethernet->destination);
  if (!found) return punt(port, count);
  // A copy, because the kernel may reuse the memory of a replaced entry at once.
  struct endpoint to = *found;
  if (!fits(skb, packet, port->mtu)) return punt(port, count);
  __u32 bytes = skb->len;
  if (to.flags & IS_LOCAL) {
    if (to.ifindex == port->veth || needs_agent(skb, port->vni, packet, to.flags))
      return punt(port, count);
    count->local_frames++;
    count->local_bytes += bytes;
    return deliver(skb, to.ifindex, to.flags);
  }

  __u32 hash = flow_hash(skb, packet);
  __u32 datagrams = datagram_count(skb);
  int verdict;
  if ((to.flags & SEND_DIRECT) && make_room(skb)) {
    verdict = send_direct(skb, ethernet, &to, port->vni, hash);
  } else if ((to.flags & SEND_BY_DEVICE) && set_tunnel_key(skb, &to, port->vni)) {
    verdict = bpf_redirect(device, 0);
  } else {
    return punt(port, count);
  }
  if (verdict == TC_ACT_SHOT) return drop(count);
  bpf_set_hash(skb, hash);
  count->tx_frames++;
  count->tx_bytes += bytes;
  count->tx_datagrams += datagrams;
  return verdict;
}

/** At the host's end of each veth. No frame continues into the host's own stack. */
PROGRAM(from_endpoint)(Skb skb) {
  struct settings* config = lookup(&settings, 0);
  struct counters* count = lookup(&counters, 0);
  if (!config || !count) return TC_ACT_SHOT;
  struct port* port = lookup(&ports, skb->ifindex);
  if (!port) return drop(count);
  struct ethernet ethernet;
  // The kernel has moved a VLAN tag out of the frame.
  if ((config->flags & SETTING_BYPASS) || skb->vlan_present || !LOAD(skb, 0, &ethernet))
    return punt(port, count);
  bool is_own = is_same_mac(&ethernet.source, &port->mac);
  if (!is_own && (!(port->flags & IS_TRUSTED) || is_group(&ethernet.source)))
    return punt(port, count);

  struct packet packet;
  if (ethernet.type == be16(ETH_P_ARP)) {
    if (!is_own || !answer_arp(skb, port)) return punt(port, count);
    count->arp_replies++;
  } else if (!read_packet(skb, ETH_HLEN, ethernet.type, &packet)) {
    return punt(port, count);
  } else if (ethernet.type == be16(ETH_P_IPV6) && is_ndp(skb, &packet)) {
    if (!is_own || !answer_solicitation(skb, port)) return punt(port, count);
    count->advertisements++;
  } else {
    return forward(skb, port, &ethernet, &packet, config->device, count);
  }
  return deliver(skb, port->veth, port->flags);
}

/** At each TAP: what the packet thread writes goes to the endpoint. */
PROGRAM(from_agent)(Skb skb) {
  struct port* port = lookup(&ports, skb->ifindex);
  struct mac destination;
  if (!port || !LOAD(skb, 0, &destination)) return TC_ACT_SHOT;
  if (is_same_mac(&destination, &port->mac)) return deliver(skb, port->veth, port->flags);
  // Through the veth, which sets the packet type.
  return bpf_redirect(port->veth, 0);
}

/** Run at start on an IPv4 packet, never attached. @returns The SETTING_DECAP_… flags, or -1 without encapsulation. */
PROGRAM(probe)(Skb skb) {
  if (!make_room(skb)) return -1;
  int flags = 0;
  if (!bpf_skb_adjust_room(skb, -OVERHEAD_BYTES, BPF_ADJ_ROOM_MAC, DECAP_L4_UDP))
    flags |= SETTING_DECAP_GSO;
  if (!bpf_skb_adjust_room(skb, -OVERHEAD_BYTES, BPF_ADJ_ROOM_MAC, DECAP_L3_IPV6))
    flags |= SETTING_DECAP_IPV6;
  return flags;
}
