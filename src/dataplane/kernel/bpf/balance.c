// Opens flows, for first packets from the other programs, the data process and the host's firewall.
#include "deliver.h"

/** Linux chooses client ports from here upwards. */
#define EPHEMERAL_MIN 32768
#define MOVED_MIN 1024
#define PORT_ATTEMPTS 4

/** A port that the client is unlikely to use for the backend directly; `claim_ports` covers the case that it does. */
INLINE __be16 moved_port(__u32 number) {
  return be16(MOVED_MIN + number % (EPHEMERAL_MIN - MOVED_MIN));
}

/** The frame continues as if the attachment had sent it. */
INLINE int resend(Skb skb, const struct port* port, struct mac destination) {
  set_macs(skb, destination, port->mac);
  return bpf_redirect(port->veth, BPF_F_INGRESS);
}

/** Leaves a flow to the proxy, or one to a VIP to the packet thread, which refuses and counts it. */
INLINE int decline(Skb skb, const struct port* port, const struct flow_key* key,
                   struct flow* flow) {
  if (!flow->ingress_ifindex) {
    set_macs(skb, VIP_MAC, port->mac);
    return bpf_redirect(port->tap, 0);
  }
  struct external_dev* dev = lookup(&external_devs, flow->ingress_ifindex);
  flow->state = FLOW_PROXIED;
  if (!dev) return drop(DROP_PORT_UNKNOWN);
  if (bpf_map_update_elem(&new_flows, key, flow, BPF_ANY)) return drop(DROP_FLOW_TABLE_FULL);
  set_macs(skb, dev->mac, port->mac);
  return bpf_redirect(flow->ingress_ifindex, BPF_F_INGRESS);
}

INLINE __u32 next_round_robin(const struct flow* flow, struct service* service) {
  struct service_item key = {flow->vni, flow->number, __sync_fetch_and_add(&service->rr_cursor, 1)};
  key.item %= service->slot_count;
  __u32* backend = bpf_map_lookup_elem(&backend_slots, &key);
  if (backend) return *backend;
  // The data process has just shortened the list.
  key.item = 0;
  backend = bpf_map_lookup_elem(&backend_slots, &key);
  return backend ? *backend : 0;
}

INLINE bool locate_backend(__u32 vni, const struct flow_key* key, struct flow* flow,
                           bool is_direct) {
  flow->server = key->server;
  if (!is_direct) {
    struct backend* backend = find_backend(flow);
    if (!backend) return false;
    flow->server = is_mapped(&key->server) ? backend->address4 : backend->address6;
  }
  struct mac* mac = find_neighbor(vni, flow->server);
  if (!mac) return false;
  flow->mac = *mac;
  if (is_same_address(&flow->server, &key->client)) {
    // A task that calls itself sees the VIP as its client.
    flow->server = key->server;
    flow->mac = VIP_MAC;
  }
  return true;
}

/** `from_outside` has checked the client's own port. */
INLINE bool suits_proxy(Skb skb, const struct flow_key* key, const struct flow* flow) {
  return !flow->ingress_ifindex || key->protocol != IPPROTO_UDP ||
         flow->client_port == key->client_port || !is_port_held(skb, key, flow->client_port);
}

/** Moves the client's port until no other flow has the same replies, and the proxy can send large datagrams from it. */
INLINE bool find_port(Skb skb, const struct flow_key* key, struct flow* flow) {
  struct flow_key back = *key;
  struct reply side = backend_of(flow);
  flow_key_swap(&back, &side);
  set_mark(&back);
  set_mark(ATTACHMENT(key->veth));
#pragma nounroll
  for (int i = 0; i < PORT_ATTEMPTS; i++) {
    struct flow* other = find_by_reply(&back, &side);
    if ((!other || other->state == FLOW_CLOSED) && suits_proxy(skb, key, flow)) return true;
    back.client_port = flow->client_port = moved_port(bpf_get_prandom_u32());
  }
  return false;
}

INLINE void keep_first_frame(Skb skb, __u32 id) {
  __u32* slot = lookup(&firsts, id % FIRST_FRAMES);
  __u64 last = skb->len - 1;
  // The verifier must see the bound on the register that is passed.
  asm volatile("" : "+r"(last));
  if (slot && last < FIRST_FRAME_BYTES && !bpf_skb_load_bytes(skb, 0, slot, last + 1)) *slot = id;
}

INLINE int open_flow(Skb skb, const struct port* port, __u16 action, __u32 backend) {
  struct segment segment;
  struct flow_key* key = &segment.key;
  struct flow_state* state = lookup(&flow_state, 0);
  if (!state) return UNREACHABLE;
  if (!read_segment(skb, port->veth, true, &segment)) return drop(DROP_VIP_MALFORMED);
  struct flow* old = FIND(flows, key);
  if (old && (action <= DO_OPEN || action == DO_DIRECT) && is_usable(&segment, old))
    return resend(skb, port, VIP_MAC);
  // Only `from_outside` begins the flows of published ports.
  if (!old && (port->flags & IS_INGRESS)) return drop(DROP_VIP_NO_FLOW);

  struct flow flow = {.opened = now(), .backend = backend, .client_port = key->client_port};
  flow.seen = flow.opened;
  flow.next_up = be32(segment.header.sequence) + 1;
  if (old) {
    flow.ingress_ifindex = old->ingress_ifindex;
    if (old->state == FLOW_DISPLACED && find_backend(old)) flow.backend = old->backend;
    if (action == DO_REOPEN || old->state == FLOW_DISPLACED ||
        (old->state == FLOW_OPENING && !is_udp(&segment)))
      flow.attempts = old->attempts + 1;
  }
  bool is_direct = action == DO_DIRECT || (action == DO_REOPEN && old && !old->backend);
  struct service_id* id = is_direct ? 0 : find_frontend(flow.ingress_ifindex ? 0 : port->vni, key);
  struct service* service = 0;
  if (id && action != DO_PROXY) {
    flow.vni = id->vni;
    flow.number = id->number;
    service = bpf_map_lookup_elem(&services, id);
  }
  // The packet thread refuses and counts it.
  if (service && !flow.ingress_ifindex && is_denied_at_vip(port, key)) service = 0;
  if (service && action == DO_BALANCE && !flow.backend &&
      (service->needs_upcall || flow.attempts) && has_data_process())
    return to_balancer(skb, port->veth, ASK_BACKEND);
  if (old) flow_retire(key, old);
  // Without a data process, only the proxy can try further backends and ports at once.
  bool needs_retries =
      action == DO_BALANCE && flow.ingress_ifindex && flow.attempts && !is_udp(&segment);
  if ((!service && !is_direct) || needs_retries) return decline(skb, port, key, &flow);

  if (service && !flow.backend) flow.backend = next_round_robin(&flow, service);
  flow.server_port = service && service->target_port ? service->target_port : key->server_port;
  if (flow.attempts || is_direct) flow.client_port = moved_port(bpf_get_prandom_u32());
  else if (!flow.ingress_ifindex && !is_udp(&segment) && be16(key->client_port) >= EPHEMERAL_MIN)
    flow.client_port = moved_port(be16(key->client_port));
  if (!locate_backend(port->vni, key, &flow, is_direct) || !find_port(skb, key, &flow))
    return decline(skb, port, key, &flow);
  flow.id = (__sync_fetch_and_add(&state->last_id, 1) & 0x3fffffff) + 1;
  flow.state = FLOW_OPENING;
  flow_store(&new_flows, &new_replies, key, &flow);
  // Without its entry the frame would come back for ever.
  if (!bpf_map_lookup_elem(&new_flows, key)) return drop(DROP_FLOW_TABLE_FULL);
  if (is_vip_mac(&flow.mac) && (is_udp(&segment) || !is_probe_sequence(segment.header.sequence)))
    count_hairpin(port, key);
  keep_first_frame(skb, flow.id);
  if (!is_direct) flow_report(key, &flow, EVENT_OPENED);
  return resend(skb, port, VIP_MAC);
}

/** At the balancer's TAP. Each frame starts with a `struct upcall_header`. */
PROGRAM(from_balancer)(Skb skb) {
  struct upcall_header header;
  if (!LOAD(skb, 0, &header)) return drop(DROP_FRAME_TRUNCATED);
  struct port* port = lookup(&ports, header.veth);
  if (!port) return drop(DROP_PORT_UNKNOWN);
  if (header.action == DO_SEND) return resend(skb, port, header.argument);
  __u32 number = be16(header.argument.words[1]) << 16 | be16(header.argument.words[2]);
  if (header.action != DO_ANSWER)
    // Only the data process writes an argument.
    return open_flow(skb, port, header.action,
                     header.action == DO_OPEN || header.action == DO_REOPEN ? number : 0);
  set_macs(skb, port->mac, VIP_MAC);
  return number ? to_external_dev(skb, port->veth, number) : deliver(skb, port->veth, port->flags);
}

/** At the egress of the loopback device: takes the first packets of outside clients that the firewall has accepted. */
PROGRAM(from_firewall)(Skb skb) {
  if (skb->priority != FIREWALL_ACCEPTED) return TC_ACT_UNSPEC;
  struct flow_setup* setup = lookup(&flow_setup, 0);
  struct port* port = setup ? lookup(&ports, setup->entry) : 0;
  return port ? open_flow(skb, port, DO_BALANCE, 0) : drop(DROP_PORT_UNKNOWN);
}
