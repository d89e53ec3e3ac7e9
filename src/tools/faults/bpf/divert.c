// This program runs at the egress of an underlay link or of a task's interface, and diverts the packets that a fault
// affects to the injector's TAP. Each link has its own copy. wire/packet.ts has the layouts of the maps.
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/in6.h>
#include <linux/pkt_cls.h>

/** SO_PRIORITY of packets that no fault affects. */
#define EXEMPT_PRIORITY 0x53480000

struct link {
  /** The injector renews it. Afterwards the program does nothing. */
  __u64 lease_ns;
  __u32 tap;
  __u16 header_bytes;
  /** The link has the targets of this scope. */
  __u16 scope;
};

struct target {
  __be32 address[4];
  /** Source or destination port; 0: all packets. */
  __be16 port;
  __u16 scope;
};

extern char own_link, targets;

static void* (*const lookup)(void* map, const void* key) = (void*)BPF_FUNC_map_lookup_elem;
static __u64 (*const now_ns)(void) = (void*)BPF_FUNC_ktime_get_ns;
static long (*const load)(void* skb, __u32 at, void* to,
                          __u64 size) = (void*)BPF_FUNC_skb_load_bytes;
static long (*const redirect)(__u32 ifindex, __u64 flags) = (void*)BPF_FUNC_redirect;

__attribute__((section("program/divert"))) int divert(struct __sk_buff* skb) {
  __u32 first = 0;
  struct link* link = lookup(&own_link, &first);
  if (!link || skb->priority == EXEMPT_PRIORITY || now_ns() > link->lease_ns) return TC_ACT_UNSPEC;

  // Only the first fragment has ports. Its fate is that of the datagram.
  struct target key = {.scope = link->scope};
  __u32 at = link->header_bytes;
  __u8 head[10], protocol;
  if (load(skb, at, head, sizeof head)) return TC_ACT_UNSPEC;
  if (skb->protocol == __builtin_bswap16(ETH_P_IP)) {
    key.address[2] = 0xffff0000;
    load(skb, at + 16, &key.address[3], 4);
    protocol = (head[6] & 0x1f) | head[7] ? IPPROTO_NONE : head[9];
    at += (head[0] & 15) * 4;
  } else if (skb->protocol == __builtin_bswap16(ETH_P_IPV6)) {
    load(skb, at + 24, key.address, 16);
    protocol = head[6];
    at += 40;
    load(skb, at, head, 4);
    // Neighbour discovery passes, as ARP does: exempt packets need it.
    if (protocol == IPPROTO_ICMPV6 && head[0] >= 133 && head[0] <= 137) return TC_ACT_UNSPEC;
    if (protocol == IPPROTO_FRAGMENT && !(head[2] | (head[3] & 0xf8))) {
      protocol = head[0];
      at += 8;
    }
  } else {
    return TC_ACT_UNSPEC;
  }

  __be16 ports[3] = {};
  if (protocol == IPPROTO_TCP || protocol == IPPROTO_UDP) load(skb, at, ports, 4);
#pragma unroll
  for (int i = 0; i < 3; i++) {
    key.port = ports[i];
    if (lookup(&targets, &key)) return redirect(link->tap, 0);
  }
  return TC_ACT_UNSPEC;
}
