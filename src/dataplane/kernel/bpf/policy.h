// Judges and counts the flows to endpoints of this node. The twin of overlay/core/policy-stage.ts, which explains the
// sessions.
#pragma once

#include "contact.h"
#include "flows.h"

extern char policy, denials, identities, policies, rules, vip_owners, tcp_peers, udp_peers,
    flow_counts;

/** An unknown MAC has the identity 0. */
INLINE struct identity find_identity(__u32 vni, const struct mac* mac) {
  struct endpoint_key key = {vni, *mac, 0};
  struct identity* found = bpf_map_lookup_elem(&identities, &key);
  return found ? *found : (struct identity){};
}

/** Sets the verdict of a flow whose other fields are set. @param group That of its source. */
INLINE void decide(struct count_key* flow, __u64 group) {
  struct policy_key key = {flow->destination, flow->vni, 0};
  __u32* otherwise = bpf_map_lookup_elem(&policies, &key);
  flow->verdict = VERDICT_ALLOWED;
  if (!otherwise) return;
  struct rule rule = {RULE_BITS,  flow->vni, flow->destination, flow->source, be16(flow->protocol),
                      flow->port, 0};
  if (bpf_map_lookup_elem(&rules, &rule)) return;
  rule.source = group;
  if (group && bpf_map_lookup_elem(&rules, &rule)) return;
  rule.source = 0;
  if (!bpf_map_lookup_elem(&rules, &rule)) flow->verdict = *otherwise;
}

/** @param flows 0 only notes that an earlier flow is still in use. */
INLINE void count_flow(const struct count_key* key, __u64 flows) {
  __u64* count = bpf_map_lookup_elem(&flow_counts, key);
  if (!count) {
    __u64 zero = 0;
    bpf_map_update_elem(&flow_counts, key, &zero, BPF_NOEXIST);
    count = bpf_map_lookup_elem(&flow_counts, key);
  }
  if (!count) {
    struct policy_state* state = lookup(&denials, 0);
    if (!state) return;
    count = &state->overflow;
  }
  __sync_fetch_and_add(count, flows);
}

INLINE __u32 protocol_of(const struct session_key* key) {
  if (key->protocol == IPPROTO_TCP || key->protocol == IPPROTO_UDP) return key->protocol;
  return key->protocol == IPPROTO_ICMP || key->protocol == SESSION_ECHO_REPLY ? IPPROTO_ICMP
                                                                              : PROTOCOL_OTHER;
}

INLINE bool is_older(const struct session* session, __s64 milliseconds) {
  return age(session->checked) > milliseconds * MILLISECOND;
}

/** Drops a denied frame. Within the rate it goes to the packet thread, which answers it in the endpoint's name. */
INLINE int refuse(Skb skb, const struct port* port) {
  int dropped = drop(DROP_POLICY_DENIED);
  struct policy_state* state = lookup(&denials, 0);
  struct mac destination;
  // A super-frame may still have the state of its tunnel. Its retransmission is answered.
  if (!state || skb->gso_size || !LOAD(skb, 0, &destination) || is_group(&destination))
    return dropped;
  __u32 second = now() / SECOND;
  if (state->second != second) {
    state->second = second;
    state->refusals = 0;
  }
  if (state->refusals >= REFUSALS_PER_SECOND) return dropped;
  state->refusals++;
  destination = (struct mac){{be16(REFUSAL_MAC >> 32), be16((__u16)(REFUSAL_MAC >> 16)),
                              be16((__u16)REFUSAL_MAC)}};
  if (bpf_skb_store_bytes(skb, 0, &destination, sizeof destination, 0)) return dropped;
  return bpf_redirect(port->tap, 0);
}

/** Judges a frame that has no current session. */
INLINE int judge(Skb skb, const struct contact* contact, struct session* session,
                 struct policy_setup setup) {
  const struct session_key* key = &contact->key;
  // Such frames come from this node's own balancer, which has judged their flow.
  if (is_vip_mac(&key->peer)) return CONTINUE;
  struct port* port = lookup(&ports, key->veth);
  if (!port) return drop(DROP_PORT_UNKNOWN);
  if (setup.is_incomplete) return drop(DROP_POLICY_DENIED);
  struct identity from = find_identity(port->vni, &key->peer);
  struct session next = {now(), from.number, from.group, setup.generation, false};
  bool is_open = session && contact->kind != CONTACT_SYN &&
                 (contact->kind == CONTACT_SEGMENT || !is_older(session, SESSION_IDLE_MS));
  if (is_open && !from.number) {
    next.peer_number = session->peer_number;
    next.peer_group = session->peer_group;
  }
  if (is_open && session->is_outgoing &&
      (!session->peer_number || session->peer_number == next.peer_number)) {
    next.is_outgoing = true;
    *session = next;
    return CONTINUE;
  }
  struct count_key flow = {.source = next.peer_number, .vni = port->vni, .port = key->port};
  flow.destination = find_identity(port->vni, &port->mac).number;
  flow.protocol = protocol_of(key);
  // The verifier then follows the rest once for all kinds of flows.
  struct {
    __u32 is_new;
  } counted = {!is_open};
  forget(skb, &counted, sizeof counted);
  forget(skb, &flow, sizeof flow);
  forget(skb, &next, sizeof next);
  decide(&flow, next.peer_group);
  count_flow(&flow, counted.is_new | (flow.verdict / VERDICT_DENIED));
  if (flow.verdict == VERDICT_DENIED)
    return flow.source ? refuse(skb, port) : drop(DROP_POLICY_DENIED);
  if (session) *session = next;
  else if (key->protocol == IPPROTO_TCP) bpf_map_update_elem(&tcp_peers, key, &next, BPF_ANY);
  else bpf_map_update_elem(&udp_peers, key, &next, BPF_ANY);
  return CONTINUE;
}

/** For each frame to a local endpoint. @returns CONTINUE if it may be delivered. */
INLINE int check_received(Skb skb, __u32 veth, __u16 flags) {
  // The host's own attachment to the ingress network gets only answers.
  if ((flags & (IS_INGRESS | IS_ON_HOST)) == (IS_INGRESS | IS_ON_HOST)) return CONTINUE;
  struct contact contact;
  read_contact(skb, veth, false, &contact);
  if (contact.kind == CONTACT_EXEMPT) return CONTINUE;
  if (flags & IS_INGRESS) contact.key.peer_port = 0;
  struct session* session = contact.kind == CONTACT_DATAGRAM
                                ? bpf_map_lookup_elem(&udp_peers, &contact.key)
                                : bpf_map_lookup_elem(&tcp_peers, &contact.key);
  if (!session && contact.kind == CONTACT_SEGMENT) return CONTINUE;
  struct policy_setup* setup = lookup(&policy, 0);
  if (!setup) return UNREACHABLE;
  if (session && contact.kind != CONTACT_SYN && session->generation == setup->generation &&
      !is_older(session, SESSION_CHECK_MS))
    return CONTINUE;
  return judge(skb, &contact, session, *setup);
}

/** For each frame from a local endpoint, with the destination that it has on the wire. */
INLINE void note_sent(Skb skb, const struct port* port) {
  if (port->flags & IS_INGRESS) return;
  struct contact contact;
  read_contact(skb, port->veth, true, &contact);
  // The look-up is cheaper than a deletion that finds nothing.
  if (contact.kind == CONTACT_SYN && bpf_map_lookup_elem(&tcp_peers, &contact.key))
    bpf_map_delete_elem(&tcp_peers, &contact.key);
  if (contact.kind != CONTACT_DATAGRAM || is_group(&contact.key.peer)) return;
  struct session* session = bpf_map_lookup_elem(&udp_peers, &contact.key);
  if (session && !is_older(session, session->is_outgoing ? SESSION_CHECK_MS : SESSION_IDLE_MS))
    return;
  struct policy_setup* setup = lookup(&policy, 0);
  if (!setup) return;
  __u32 generation = setup->generation;
  struct identity to = find_identity(port->vni, &contact.key.peer);
  struct session next = {now(), to.number, to.group, generation, true};
  bpf_map_update_elem(&udp_peers, &contact.key, &next, BPF_ANY);
}

/** Whether the endpoint drops what no rule allows. */
INLINE bool is_enforcing(const struct port* port) {
  struct policy_setup* setup = lookup(&policy, 0);
  struct policy_key key = {find_identity(port->vni, &port->mac).number, port->vni, 0};
  __u32* otherwise = bpf_map_lookup_elem(&policies, &key);
  return !setup || setup->is_incomplete || (otherwise && *otherwise == VERDICT_DENIED);
}

/** Judges a local client's new flow to a VIP. The destination stays 0 if the service has no policy. */
INLINE void decide_at_vip(const struct port* port, const struct flow_key* key,
                          struct count_key* flow) {
  *flow = (struct count_key){.vni = port->vni, .protocol = key->protocol, .port = key->server_port};
  struct neighbor_key vip = {port->vni, key->server};
  __u64* owner = bpf_map_lookup_elem(&vip_owners, &vip);
  if (!owner) return;
  struct identity from = find_identity(port->vni, &port->mac);
  flow->source = from.number;
  flow->destination = *owner;
  decide(flow, from.group);
}

INLINE bool is_denied_at_vip(const struct port* port, const struct flow_key* key) {
  struct count_key flow;
  decide_at_vip(port, key, &flow);
  return flow.verdict == VERDICT_DENIED;
}

/** Counts the flow of a task that is its own backend, whose frames are not judged on arrival. */
INLINE void count_hairpin(const struct port* port, const struct flow_key* key) {
  struct count_key flow;
  decide_at_vip(port, key, &flow);
  flow.source = flow.destination = find_identity(port->vni, &port->mac).number;
  count_flow(&flow, 1);
}
