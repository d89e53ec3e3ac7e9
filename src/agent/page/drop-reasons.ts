import type { OverlayStats } from '../../dataplane/overlay/index.js';

type Drop = keyof OverlayStats['drops'];

/** These drops occur in a healthy swarm, while endpoints come and go and nodes probe each other. */
export const ORDINARY_DROPS: ReadonlySet<string> = new Set<Drop>([
  ...(['announcement_suppressed', 'own_address_asked', 'flood_empty', 'hairpin'] as const),
  ...(['port_unknown', 'vip_no_flow', 'vxlan_vni_invalid', 'vxlan_truncated'] as const),
  ...(['vni_unknown', 'vtep_unknown', 'mac_unknown'] as const),
]);

export const DROP_REASONS: Readonly<Record<Drop, string>> = {
  port_unknown: 'The sending interface was not attached yet, or no longer.',
  frame_truncated: 'An endpoint sent a frame that is too short.',
  mac_not_attached: "An endpoint sent a frame from another endpoint's MAC address.",
  mac_invalid: 'The source of a frame was a group address.',
  vlan_tagged: 'A frame had a VLAN tag, which overlays do not carry.',
  address_spoofed: "An endpoint claimed another endpoint's address.",
  arp_malformed: 'An ARP message was malformed.',
  ndp_malformed: 'A neighbour discovery message was malformed.',
  announcement_suppressed: 'An endpoint announced an address that all nodes already know.',
  own_address_asked: 'An endpoint checked that its own address is free.',
  gso_invalid: 'A frame had invalid offload settings.',
  mtu_exceeded: "A packet was larger than the network's MTU.",
  hairpin: 'An endpoint sent a frame to itself.',
  flood_limited: "Broadcasts or multicasts exceeded the network's limit.",
  flood_empty: 'A broadcast had no other endpoint to go to.',
  vip_unknown: 'No service had the virtual IP.',
  vip_unsupported: 'A packet to a virtual IP was not TCP, UDP or ICMP.',
  vip_malformed: 'A packet to a virtual IP was malformed.',
  vip_fragment: 'The first fragment of a packet to a virtual IP did not arrive in time.',
  vip_no_backend: 'A service had no ready task.',
  vip_no_flow: 'A reset or an ICMP error arrived after its flow had ended.',
  vip_unreachable: 'The node of the chosen task was gone.',
  return_unknown: 'A task answered a client to which no return path was known.',
  return_conflict: 'Two nodes forwarded flows with the same client address and port.',
  vxlan_truncated: 'A datagram on the data port was too short for VXLAN.',
  vxlan_vni_invalid: 'A datagram on the data port was not VXLAN. Probes can count here.',
  vni_unknown: 'A datagram was for a network that this node did not use.',
  vtep_unknown: 'The sender had no known endpoint on the network, as when a task has just started.',
  unsealed: 'A plain datagram arrived on an encrypted network.',
  seal_unexpected: 'An encrypted datagram arrived on a plain network.',
  looped: "One of this node's own frames came back to it.",
  inner_truncated: 'The frame in a datagram was too short.',
  oversized: 'The frame in a datagram was too large.',
  mac_spoofed: "A node sent a frame from another node's endpoint.",
  mac_unknown: 'A frame was for an endpoint that had ended, or was not known yet.',
  mac_remote: 'A frame arrived for an endpoint on another node.',
  batch_full: 'The packet thread had no room for more frames.',
  kernel_bypassed: 'The kernel received a datagram that had to pass the packet thread.',
  rewrite_failed: 'The kernel had no memory to rewrite a packet.',
  flow_table_full: "The kernel's table of flows was full.",
  backend_refused: 'A task refused a connection, and the client was sent to the next one.',
};
