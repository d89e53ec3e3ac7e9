import { assert } from '../../base/assert.ts';
import { writeMac } from './ethernet.ts';
import { completeIcmpv6Checksum } from './icmpv6.ts';
import {
  IPV6_FRAGMENT_BYTES,
  IPV6_FRAGMENT_MASK,
  IPV6_HEADER_BYTES,
  IPV6_HOP_LIMIT_OFFSET,
  IPV6_NEXT_HEADER_OFFSET,
  PROTOCOL_FRAGMENT,
  PROTOCOL_ICMPV6,
} from './ipv6.ts';

/**
 * Neighbour solicitation and advertisement, RFC 4861 §4.3 and §4.4. 24 bytes, then options:
 *
 *   0        1        2        3        4        5        6        7
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 *  |  type  |code (0)|    checksum     |RSO  reserved                      |
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 *  |                   target address, 16 bytes                            |
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 *  |opt type|len (1) |           link-layer address                        |
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 */
export const NDP_BYTES = 24;
export const NDP_TARGET_OFFSET = 8;
/** The size includes the target link-layer address option. */
export const NEIGHBOR_ADVERTISEMENT_BYTES = 32;

export const NEIGHBOR_SOLICITATION = 135;
export const NEIGHBOR_ADVERTISEMENT = 136;
/** RFC 4861 §4.1. */
export const ROUTER_SOLICITATION = 133;
/** Required hop limit, which proves that no router forwarded the packet, RFC 4861 §7.1. */
export const NDP_HOP_LIMIT = 255;

/** Marks the reply to a solicitation; must not be set in replies to all nodes, RFC 4861 §7.2.4. */
export const NDP_SOLICITED = 0x4000_0000;
export const NDP_OVERRIDE = 0x2000_0000;

const OPTION_TARGET_LINK_LAYER = 2;

export type NdpDrop = 'ndp_malformed';

/**
 * Reads the ICMPv6 message after the IPv6 header at `ipOffset`.
 *
 * @returns The type, or -1 if the packet ends before it. Solicitations and advertisements are
 *   validated (RFC 4861 §7.1) except for checksum and options.
 */
export function decodeNdp(view: DataView, ipOffset: number, end: number): number | NdpDrop {
  const offset = ipOffset + IPV6_HEADER_BYTES;
  if (offset >= end) return -1;
  const type = view.getUint8(offset);
  if (type !== NEIGHBOR_SOLICITATION && type !== NEIGHBOR_ADVERTISEMENT) return type;
  if (offset + NDP_BYTES > end) return 'ndp_malformed';
  const isValid =
    view.getUint8(ipOffset + IPV6_HOP_LIMIT_OFFSET) === NDP_HOP_LIMIT &&
    view.getUint8(offset + 1) === 0 &&
    view.getUint8(offset + NDP_TARGET_OFFSET) !== 0xff;
  return isValid ? type : 'ndp_malformed';
}

/** Extension headers, RFC 8200 §4. */
const HOP_BY_HOP = 0;
const ROUTING = 43;
const AUTHENTICATION = 51;
const DESTINATION_OPTIONS = 60;

/** Returns whether extension headers precede a solicitation or advertisement that a receiver could accept. */
export function hidesNdp(view: DataView, ipOffset: number, end: number): boolean {
  if (view.getUint8(ipOffset + IPV6_HOP_LIMIT_OFFSET) !== NDP_HOP_LIMIT) return false;
  let next = view.getUint8(ipOffset + IPV6_NEXT_HEADER_OFFSET);
  // No extension header and no ICMPv6 message is shorter than a fragment header.
  for (let at = ipOffset + IPV6_HEADER_BYTES; at + IPV6_FRAGMENT_BYTES <= end;) {
    const header = next;
    const length = view.getUint8(at + 1);
    next = view.getUint8(at);
    if (header === PROTOCOL_ICMPV6)
      return next === NEIGHBOR_SOLICITATION || next === NEIGHBOR_ADVERTISEMENT;
    if (header === HOP_BY_HOP || header === ROUTING || header === DESTINATION_OPTIONS)
      at += (length + 1) * 8;
    else if (header === AUTHENTICATION) at += (length + 2) * 4;
    else if (header === PROTOCOL_FRAGMENT && (view.getUint16(at + 2) & IPV6_FRAGMENT_MASK) === 0)
      at += IPV6_FRAGMENT_BYTES;
    else return false;
  }
  return false;
}

/** Writes an advertisement after the IPv6 header at `ipOffset`; the target address must be in place. */
export function encodeNeighborAdvertisement(
  view: DataView,
  ipOffset: number,
  flags: number,
  targetMac: number,
): void {
  const offset = ipOffset + IPV6_HEADER_BYTES;
  assert(offset + NEIGHBOR_ADVERTISEMENT_BYTES <= view.byteLength, 'message fits the target');
  view.setUint16(offset, NEIGHBOR_ADVERTISEMENT * 0x100);
  view.setUint32(offset + 4, flags);
  view.setUint16(offset + NDP_BYTES, OPTION_TARGET_LINK_LAYER * 0x100 + 1);
  writeMac(view, offset + NDP_BYTES + 2, targetMac);
  completeIcmpv6Checksum(view, ipOffset, NEIGHBOR_ADVERTISEMENT_BYTES);
}
