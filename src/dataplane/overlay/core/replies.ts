import { OUTPUTS_MAX, type PacketBatch } from '../../core/batch.ts';
import {
  ARP_BYTES,
  ARP_REPLY,
  ARP_SENDER_ADDRESS_OFFSET,
  ARP_TARGET_ADDRESS_OFFSET,
  encodeArp,
} from '../../wire/arp.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_SOURCE_OFFSET,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_ARP,
  ETHERTYPE_IPV4,
  ETHERTYPE_IPV6,
  encodeEthernetHeader,
  MAC_GROUP_BIT_HIGH,
  readMac,
} from '../../wire/ethernet.ts';
import {
  encodeIcmpError,
  ICMP_HEADER_BYTES,
  ICMP_QUOTE_BYTES_MAX,
  isIcmpError,
} from '../../wire/icmp.ts';
import {
  encodeIcmpv6Error,
  ICMPV6_HEADER_BYTES,
  ICMPV6_QUOTE_BYTES_MAX,
  isIcmpv6Error,
} from '../../wire/icmpv6.ts';
import {
  decodeIpv4Header,
  encodeIpv4Header,
  IPV4_DESTINATION_OFFSET,
  IPV4_DONT_FRAGMENT,
  IPV4_FRAGMENT_MASK,
  IPV4_FRAGMENT_OFFSET,
  IPV4_HEADER_BYTES,
  IPV4_PROTOCOL_OFFSET,
  IPV4_SOURCE_OFFSET,
  PROTOCOL_ICMP,
} from '../../wire/ipv4.ts';
import {
  decodeIpv6Header,
  encodeIpv6Header,
  IPV6_DESTINATION_OFFSET,
  IPV6_HEADER_BYTES,
  IPV6_SOURCE_OFFSET,
  isMulticast6,
  isUnspecified6,
  PROTOCOL_ICMPV6,
} from '../../wire/ipv6.ts';
import {
  encodeNeighborAdvertisement,
  NDP_HOP_LIMIT,
  NDP_OVERRIDE,
  NDP_SOLICITED,
  NDP_TARGET_OFFSET,
  NEIGHBOR_ADVERTISEMENT_BYTES,
} from '../../wire/ndp.ts';

/**
 * Replies of the VTEP to local endpoints. The `write…` functions read the frame at `offset` of the
 * batch's arena, write the reply to its scratch area, and return the reply's offset, or -1 if the
 * scratch area is full.
 */

export const ARP_REPLY_BYTES = ETHERNET_HEADER_BYTES + ARP_BYTES;

export function writeArpReply(batch: PacketBatch, offset: number, targetMac: number): number {
  const { view } = batch;
  const reply = batch.reserve(ARP_REPLY_BYTES);
  if (reply === -1) return -1;
  const arp = offset + ETHERNET_HEADER_BYTES;
  const requester = readMac(view, offset + ETHERNET_SOURCE_OFFSET);
  encodeEthernetHeader(view, reply, requester, targetMac, ETHERTYPE_ARP);
  encodeArp(
    view,
    reply + ETHERNET_HEADER_BYTES,
    ARP_REPLY,
    targetMac,
    view.getUint32(arp + ARP_TARGET_ADDRESS_OFFSET),
    requester,
    view.getUint32(arp + ARP_SENDER_ADDRESS_OFFSET),
  );
  return reply;
}

export const ADVERTISEMENT_FRAME_BYTES =
  ETHERNET_HEADER_BYTES + IPV6_HEADER_BYTES + NEIGHBOR_ADVERTISEMENT_BYTES;

/** 33:33:00:00:00:01, the MAC of ff02::1. */
const ALL_NODES_MAC = 0x3333_0000_0001;

/**
 * Answers a neighbour solicitation. If that comes from the unspecified address (duplicate address
 * detection), the reply is sent to all nodes, RFC 4861 §7.2.4.
 */
export function writeAdvertisement(batch: PacketBatch, offset: number, targetMac: number): number {
  const { view, arena } = batch;
  const reply = batch.reserve(ADVERTISEMENT_FRAME_BYTES);
  if (reply === -1) return -1;
  const request = offset + ETHERNET_HEADER_BYTES;
  const ip = reply + ETHERNET_HEADER_BYTES;
  const isDetection = isUnspecified6(view, request + IPV6_SOURCE_OFFSET);
  const destination = isDetection ? ALL_NODES_MAC : readMac(view, offset + ETHERNET_SOURCE_OFFSET);
  encodeEthernetHeader(view, reply, destination, targetMac, ETHERTYPE_IPV6);
  encodeIpv6Header(view, ip, PROTOCOL_ICMPV6, NDP_HOP_LIMIT, NEIGHBOR_ADVERTISEMENT_BYTES);
  const target = request + IPV6_HEADER_BYTES + NDP_TARGET_OFFSET;
  arena.copyWithin(ip + IPV6_SOURCE_OFFSET, target, target + 16);
  arena.copyWithin(ip + IPV6_HEADER_BYTES + NDP_TARGET_OFFSET, target, target + 16);
  if (isDetection) writeAllNodes(view, ip + IPV6_DESTINATION_OFFSET);
  else copyAddress6(batch, ip + IPV6_DESTINATION_OFFSET, request + IPV6_SOURCE_OFFSET);
  const flags = isDetection ? NDP_OVERRIDE : NDP_SOLICITED + NDP_OVERRIDE;
  encodeNeighborAdvertisement(view, ip, flags, targetMac);
  return reply;
}

const REPLY_TTL = 64;
const PROHIBITED = 0;
// Where the quoted packet begins in the frame of an error.
const QUOTE4_OFFSET = ETHERNET_HEADER_BYTES + IPV4_HEADER_BYTES + ICMP_HEADER_BYTES;
const QUOTE6_OFFSET = ETHERNET_HEADER_BYTES + IPV6_HEADER_BYTES + ICMPV6_HEADER_BYTES;

/** Returns whether the sender of the frame at `offset` may be notified of a smaller MTU. */
export function maySendTooBig(view: DataView, offset: number, end: number): boolean {
  const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
  if (!maySendError(view, offset, end)) return false;
  // Without DF a router would fragment, which a VTEP must not do, so the packet is dropped silently.
  const fragment = offset + ETHERNET_HEADER_BYTES + IPV4_FRAGMENT_OFFSET;
  return etherType === ETHERTYPE_IPV6 || (view.getUint16(fragment) & IPV4_DONT_FRAGMENT) !== 0;
}

/** Returns whether the frame at `offset` may be answered with an error. */
export function maySendError(view: DataView, offset: number, end: number): boolean {
  const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
  if (etherType === ETHERTYPE_IPV4) return maySendError4(view, offset, end);
  return etherType === ETHERTYPE_IPV6 && maySendError6(view, offset, end);
}

/** Adds the ICMP error that `maySendTooBig` allows. @returns False if the batch is full. */
export function emitTooBig(
  batch: PacketBatch,
  port: number,
  offset: number,
  end: number,
  mtuBytes: number,
): boolean {
  const reply = writeError(batch, offset, end, mtuBytes);
  if (reply === -1 || batch.outCount >= OUTPUTS_MAX) return false;
  batch.emitToPort(-1, reply, errorFrameBytes(batch.view, offset, end), port);
  return true;
}

/** Answers an IP packet with "communication administratively prohibited". */
export function writeProhibited(batch: PacketBatch, offset: number, end: number): number {
  return writeError(batch, offset, end, PROHIBITED);
}

export function errorFrameBytes(view: DataView, offset: number, end: number): number {
  const packet = end - offset - ETHERNET_HEADER_BYTES;
  return isIpv4Frame(view, offset)
    ? QUOTE4_OFFSET + Math.min(packet, ICMP_QUOTE_BYTES_MAX)
    : QUOTE6_OFFSET + Math.min(packet, ICMPV6_QUOTE_BYTES_MAX);
}

/**
 * Writes an ICMP error in the name of the packet's destination, since a VTEP has no address in the overlay.
 *
 * @param mtuBytes The MTU to report, or `PROHIBITED`.
 */
function writeError(batch: PacketBatch, offset: number, end: number, mtuBytes: number): number {
  const { view, arena } = batch;
  const length = errorFrameBytes(view, offset, end);
  const reply = batch.reserve(length);
  if (reply === -1) return -1;
  const is4 = isIpv4Frame(view, offset);
  const request = offset + ETHERNET_HEADER_BYTES;
  const ip = reply + ETHERNET_HEADER_BYTES;
  const quoted = length - (is4 ? QUOTE4_OFFSET : QUOTE6_OFFSET);
  const sender = readMac(view, offset + ETHERNET_SOURCE_OFFSET);
  const etherType = is4 ? ETHERTYPE_IPV4 : ETHERTYPE_IPV6;
  encodeEthernetHeader(view, reply, sender, readMac(view, offset), etherType);
  arena.copyWithin(reply + length - quoted, request, request + quoted);
  if (is4) {
    const from = view.getUint32(request + IPV4_DESTINATION_OFFSET);
    const to = view.getUint32(request + IPV4_SOURCE_OFFSET);
    encodeIpv4Header(view, ip, from, to, PROTOCOL_ICMP, REPLY_TTL, ICMP_HEADER_BYTES + quoted);
    encodeIcmpError(view, ip + IPV4_HEADER_BYTES, mtuBytes, quoted);
  } else {
    encodeIpv6Header(view, ip, PROTOCOL_ICMPV6, REPLY_TTL, ICMPV6_HEADER_BYTES + quoted);
    copyAddress6(batch, ip + IPV6_SOURCE_OFFSET, request + IPV6_DESTINATION_OFFSET);
    copyAddress6(batch, ip + IPV6_DESTINATION_OFFSET, request + IPV6_SOURCE_OFFSET);
    encodeIcmpv6Error(view, ip, mtuBytes, quoted);
  }
  return reply;
}

/** RFC 1122 §3.2.2 has the conditions. */
function maySendError4(view: DataView, offset: number, end: number): boolean {
  const ip = offset + ETHERNET_HEADER_BYTES;
  const headerBytes = decodeIpv4Header(view, ip, end);
  if (typeof headerBytes !== 'number' || isToGroup(view, offset)) return false;
  if ((view.getUint16(ip + IPV4_FRAGMENT_OFFSET) & IPV4_FRAGMENT_MASK) !== 0) return false;
  if (!isUnicast4(view.getUint32(ip + IPV4_SOURCE_OFFSET))) return false;
  if (!isUnicast4(view.getUint32(ip + IPV4_DESTINATION_OFFSET))) return false;
  if (view.getUint8(ip + IPV4_PROTOCOL_OFFSET) !== PROTOCOL_ICMP) return true;
  return ip + headerBytes < end && !isIcmpError(view.getUint8(ip + headerBytes));
}

/** RFC 4443 §2.4 (e) has the conditions. */
function maySendError6(view: DataView, offset: number, end: number): boolean {
  const ip = offset + ETHERNET_HEADER_BYTES;
  const nextHeader = decodeIpv6Header(view, ip, end);
  if (typeof nextHeader !== 'number' || isToGroup(view, offset)) return false;
  const source = ip + IPV6_SOURCE_OFFSET;
  if (isUnspecified6(view, source) || isMulticast6(view, source)) return false;
  // RFC 4443 allows a reply to multicast, but there is no unicast address to send it from.
  if (isMulticast6(view, ip + IPV6_DESTINATION_OFFSET)) return false;
  if (nextHeader !== PROTOCOL_ICMPV6) return true;
  const icmp = ip + IPV6_HEADER_BYTES;
  return icmp < end && !isIcmpv6Error(view.getUint8(icmp));
}

function isIpv4Frame(view: DataView, offset: number): boolean {
  return view.getUint16(offset + ETHERNET_TYPE_OFFSET) === ETHERTYPE_IPV4;
}

function isToGroup(view: DataView, offset: number): boolean {
  return (view.getUint16(offset) & MAC_GROUP_BIT_HIGH) !== 0;
}

/** Excludes 0.0.0.0/8, multicast, reserved addresses and broadcast. */
function isUnicast4(address: number): boolean {
  return address >= 0x0100_0000 && address < 0xe000_0000;
}

function copyAddress6({ arena }: PacketBatch, to: number, from: number): void {
  arena.copyWithin(to, from, from + 16);
}

/** ff02::1. */
function writeAllNodes(view: DataView, offset: number): void {
  view.setUint32(offset, 0xff02_0000);
  view.setUint32(offset + 4, 0);
  view.setUint32(offset + 8, 0);
  view.setUint32(offset + 12, 1);
}
