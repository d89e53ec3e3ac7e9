import { assert } from '../../../base/assert.ts';

/**
 * Reasons for dropping a frame or datagram; each is also the name of a counter. Every row of a batch
 * results in exactly one of: outputs, a reply (`OVERLAY_REPLIES`), or a drop.
 */
export const OVERLAY_DROPS = [
  // Frames from local ports.
  'port_unknown',
  'frame_truncated',
  /** The source MAC is not the port's. */
  'mac_not_attached',
  /** The source MAC is a group address; both directions. */
  'mac_invalid',
  /** Inner VLAN tags are not supported (RFC 7348 §6.1); both directions. */
  'vlan_tagged',
  /** An ARP or ND message that claims another endpoint's address. */
  'address_spoofed',
  'arp_malformed',
  'ndp_malformed',
  /** Gratuitous ARP or unsolicited neighbour advertisement of an assigned address, which the tables have. On the ingress network also any gratuitous ARP or router solicitation. */
  'announcement_suppressed',
  /** ARP or ND for the sender's own address (duplicate address detection): no reply is correct. */
  'own_address_asked',
  'gso_invalid',
  /** Larger than the network's MTU, and no ICMP error could or may be sent. */
  'mtu_exceeded',
  /** The destination is the port that sent the frame. */
  'hairpin',
  /** Exceeds the segment's rate of broadcast, unknown unicast and multicast frames. */
  'flood_limited',
  /** The segment has no other VTEP or port. */
  'flood_empty',
  // Frames to a VIP.
  /** No service has this address. */
  'vip_unknown',
  /** The packet is not TCP, UDP or ICMP, or has IPv6 extension headers other than that of a fragment. */
  'vip_unsupported',
  'vip_malformed',
  /** A later fragment whose first fragment did not come in time, or a fragmented ICMP error. */
  'vip_fragment',
  /** No task is ready. A TCP connection is reset instead (`vip_reset`). */
  'vip_no_backend',
  /** A TCP reset or an ICMP error for an unknown flow. */
  'vip_no_flow',
  /** The backend's node has left the tables. */
  'vip_unreachable',
  // Frames between tasks and clients outside the overlay.
  /** A task has sent to a client with no known return path. */
  'return_unknown',
  /**
   * Two nodes forward flows with the same client address and port. New connections are reset and
   * datagrams are answered with ICMP errors instead, within the segment's rate.
   */
  'return_conflict',
  // Datagrams from the underlay.
  'vxlan_truncated',
  'vxlan_vni_invalid',
  'vni_unknown',
  /** The sender has no endpoint in the segment and is not a configured VTEP. */
  'vtep_unknown',
  /** The datagram is not encrypted, but its segment is. */
  'unsealed',
  /** Encrypted, in a segment without encryption. */
  'seal_unexpected',
  /** Sent by this node: one of its underlay addresses as sender, or a local port's MAC as source. */
  'looped',
  'inner_truncated',
  'oversized',
  /** The source MAC belongs to a VTEP other than the sender. */
  'mac_spoofed',
  /** No endpoint has the destination MAC, as when the sender meant an earlier holder of the address; on the kernel path also the source MAC. */
  'mac_unknown',
  /** The destination is behind another VTEP: frames are not forwarded between tunnels (split horizon). */
  'mac_remote',
  // These occur in both directions.
  /** The batch had no room for more outputs or generated frames. */
  'batch_full',
  /** No rule of network policy allows the flow. Its sender may also get an answer (`policy_reset`, `policy_prohibited`). */
  'policy_denied',
  // These occur only on the kernel path.
  /** The vxlan device received a datagram while all traffic must pass the packet thread. */
  'kernel_bypassed',
  /** The kernel could not write a packet's headers, for lack of memory. */
  'rewrite_failed',
  /** A flow found no room among the established ones. It goes on until newer flows take its place in the LRU map. */
  'flow_table_full',
  /** A backend reset a SYN while no agent ran; the client's retransmission goes to the next backend. */
  'backend_refused',
] as const;

export type OverlayDrop = (typeof OVERLAY_DROPS)[number];

export const OVERLAY_REPLIES = [
  'arp_reply',
  'neighbor_advertisement',
  'fragmentation_needed',
  'packet_too_big',
  'vip_echo',
  'vip_reset',
  'return_reset',
  'return_prohibited',
  'policy_reset',
  'policy_prohibited',
] as const;

export type OverlayReply = (typeof OVERLAY_REPLIES)[number];

/**
 * `tx`: to other VTEPs; `rx`: from them; `local`: between ports of this node; `flood`: replicated
 * frames, not their copies. A super-frame counts once, with all its bytes.
 */
export const OVERLAY_TOTALS = [
  // The first four are `CachePolicy.totals`, in this order.
  'txFrames',
  'txBytes',
  'rxFrames',
  'rxBytes',
  'localFrames',
  'localBytes',
  'floodFrames',
  /** New flows through VIPs. */
  'vipFlows',
  /** Open flows removed because they were idle or the table was full. */
  'vipEvictions',
  /** Flows that the task refused, did not accept in time, or reset before its first byte. */
  'vipFailures',
  /** Flows whose first response byte took longer than `RESPONSE_TIMEOUT_MS`. */
  'vipSilences',
  'vipEjections',
  /** Table entries beyond a limit (`…_MAX`): should stay 0. */
  'tableRefusals',
] as const;

export type OverlayTotal = (typeof OVERLAY_TOTALS)[number];

const DROPS_AT = 0;
const REPLIES_AT = DROPS_AT + OVERLAY_DROPS.length;
const TOTALS_AT = REPLIES_AT + OVERLAY_REPLIES.length;

/** Length of a counter block, in 8-byte numbers. */
export const OVERLAY_COUNTERS_LENGTH = TOTALS_AT + OVERLAY_TOTALS.length;

const indexes = <Name extends string>(names: readonly Name[], at: number) =>
  Object.freeze(Object.fromEntries(names.map((name, i) => [name, at + i])) as Record<Name, number>);

export const DROP_INDEX = indexes(OVERLAY_DROPS, DROPS_AT);
export const REPLY_INDEX = indexes(OVERLAY_REPLIES, REPLIES_AT);
export const TOTAL_INDEX = indexes(OVERLAY_TOTALS, TOTALS_AT);

export interface OverlayStats {
  readonly drops: Readonly<Record<OverlayDrop, number>>;
  readonly replies: Readonly<Record<OverlayReply, number>>;
  readonly totals: Readonly<Record<OverlayTotal, number>>;
}

/** @param isShared In shared memory, so that another thread can read while this one counts. */
export function newOverlayCounters(isShared = true): Float64Array {
  const bytes = OVERLAY_COUNTERS_LENGTH * 8;
  return new Float64Array(isShared ? new SharedArrayBuffer(bytes) : new ArrayBuffer(bytes));
}

/** Increments one block of the overlay's packet counters. */
export class CounterWriter {
  readonly #values: Float64Array;

  constructor(values: Float64Array) {
    assert(values.length >= OVERLAY_COUNTERS_LENGTH, 'counter block is large enough');
    this.#values = values;
  }

  /** @param index One of `TOTAL_INDEX` or `REPLY_INDEX`. */
  add(index: number, amount: number): void {
    this.#values[index] = (this.#values[index] as number) + amount;
  }

  drop(reason: OverlayDrop): undefined {
    this.add(DROP_INDEX[reason], 1);
  }

  sent(bytes: number): void {
    this.add(TOTAL_INDEX.txFrames, 1);
    this.add(TOTAL_INDEX.txBytes, bytes);
  }

  received(bytes: number): void {
    this.add(TOTAL_INDEX.rxFrames, 1);
    this.add(TOTAL_INDEX.rxBytes, bytes);
  }

  local(bytes: number): void {
    this.add(TOTAL_INDEX.localFrames, 1);
    this.add(TOTAL_INDEX.localBytes, bytes);
  }
}

/** Reads all counters; safe while another thread is counting. */
export function readOverlayStats(counters: Float64Array): OverlayStats {
  const named = <Name extends string>(index: Readonly<Record<Name, number>>) =>
    Object.fromEntries(
      Object.entries<number>(index).map(([name, at]) => [name, counters[at] ?? 0]),
    ) as Record<Name, number>;
  return { drops: named(DROP_INDEX), replies: named(REPLY_INDEX), totals: named(TOTAL_INDEX) };
}
