/** Builds and reads the ARP and neighbour discovery frames that probe and announce an address. */
import { ADDRESS_BYTES, formatAddress, parseAddress } from './address.ts';
import {
  ARP_BYTES,
  ARP_REQUEST,
  ARP_SENDER_ADDRESS_OFFSET,
  ARP_SENDER_MAC_OFFSET,
  decodeArp,
  encodeArp,
} from './arp.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_SOURCE_OFFSET,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_ARP,
  ETHERTYPE_IPV6,
  encodeEthernetHeader,
  macOf,
  readMac,
} from './ethernet.ts';
import { completeIcmpv6Checksum } from './icmpv6.ts';
import {
  decodeIpv6Header,
  encodeIpv6Header,
  IPV6_DESTINATION_OFFSET,
  IPV6_HEADER_BYTES,
  IPV6_NEXT_HEADER_OFFSET,
  IPV6_SOURCE_OFFSET,
  PROTOCOL_ICMPV6,
} from './ipv6.ts';
import {
  decodeNdp,
  encodeNeighborAdvertisement,
  NDP_BYTES,
  NDP_HOP_LIMIT,
  NDP_OVERRIDE,
  NDP_TARGET_OFFSET,
  NEIGHBOR_ADVERTISEMENT,
  NEIGHBOR_ADVERTISEMENT_BYTES,
  NEIGHBOR_SOLICITATION,
} from './ndp.ts';
import { BPF, DROP, type Instruction, matchAny, requireValue } from './socket-filters.ts';

export const BROADCAST_MAC = 2 ** 48 - 1;

const IP = ETHERNET_HEADER_BYTES;
const NDP = IP + IPV6_HEADER_BYTES;
const ALL_NODES = 'ff02::1';
/** The last three bytes are those of the address, RFC 4291 §2.7.1. */
const SOLICITED_NODE = 'ff02::1:ff00:0';

const viewOf = (bytes: Uint8Array) => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
const bytesOf = (address: string) => parseAddress(address) as Uint8Array;
const lastWordOf = (bytes: Uint8Array) => viewOf(bytes).getUint32(ADDRESS_BYTES - 4);

/** Asks who has the address. The frame has no sender address, so it changes no cache: RFC 5227 §2.1.1, RFC 4862 §5.4.2. */
export function encodeProbe(mac: number, address: string): Uint8Array {
  const target = bytesOf(address);
  if (!address.includes(':')) return encodeRequest(mac, 0, lastWordOf(target));
  const group = bytesOf(SOLICITED_NODE);
  group.set(target.subarray(-3), ADDRESS_BYTES - 3);
  const frame = encodeNdpFrame(mac, group, target, NDP_BYTES);
  frame[NDP] = NEIGHBOR_SOLICITATION;
  completeIcmpv6Checksum(viewOf(frame), IP, NDP_BYTES);
  return frame;
}

/** Makes all hosts replace the MAC in their caches: RFC 5227 §2.3, RFC 4861 §7.2.6. */
export function encodeAnnouncement(mac: number, address: string): Uint8Array {
  const target = bytesOf(address);
  if (!address.includes(':')) return encodeRequest(mac, lastWordOf(target), lastWordOf(target));
  const frame = encodeNdpFrame(mac, bytesOf(ALL_NODES), target, NEIGHBOR_ADVERTISEMENT_BYTES);
  frame.set(target, IP + IPV6_SOURCE_OFFSET);
  encodeNeighborAdvertisement(viewOf(frame), IP, NDP_OVERRIDE, mac);
  return frame;
}

function encodeRequest(mac: number, sender: number, target: number): Uint8Array {
  const frame = new Uint8Array(IP + ARP_BYTES);
  encodeEthernetHeader(viewOf(frame), 0, BROADCAST_MAC, mac, ETHERTYPE_ARP);
  encodeArp(viewOf(frame), IP, ARP_REQUEST, mac, sender, 0, target);
  return frame;
}

function encodeNdpFrame(mac: number, group: Uint8Array, target: Uint8Array, length: number) {
  const frame = new Uint8Array(NDP + length);
  // RFC 2464 §7 gives the MAC of a group.
  encodeEthernetHeader(viewOf(frame), 0, macOf(0x3333, lastWordOf(group)), mac, ETHERTYPE_IPV6);
  encodeIpv6Header(viewOf(frame), IP, PROTOCOL_ICMPV6, NDP_HOP_LIMIT, length);
  frame.set(group, IP + IPV6_DESTINATION_OFFSET);
  frame.set(target, NDP + NDP_TARGET_OFFSET);
  return frame;
}

/** Returns the address that the frame's sender says it has. Any ARP packet says so, and any advertisement. */
export function decodeAnswer(frame: Uint8Array): { address: string; mac: number } | undefined {
  if (frame.length < IP) return undefined;
  const view = viewOf(frame);
  const type = view.getUint16(ETHERNET_TYPE_OFFSET);
  if (type === ETHERTYPE_ARP && typeof decodeArp(view, IP, frame.length) === 'number') {
    const at = IP + ARP_SENDER_ADDRESS_OFFSET;
    const address = frame.subarray(at, at + 4).join('.');
    return { address, mac: readMac(view, IP + ARP_SENDER_MAC_OFFSET) };
  }
  const isAdvertisement =
    type === ETHERTYPE_IPV6 &&
    decodeIpv6Header(view, IP, frame.length) === PROTOCOL_ICMPV6 &&
    decodeNdp(view, IP, frame.length) === NEIGHBOR_ADVERTISEMENT;
  if (!isAdvertisement) return undefined;
  const address = formatAddress(frame, NDP + NDP_TARGET_OFFSET);
  return { address, mac: readMac(view, ETHERNET_SOURCE_OFFSET) };
}

export const ARP_FILTER = matchAny([ETHERNET_TYPE_OFFSET], 2, ETHERTYPE_ARP);

const ANSWER_BYTES_MAX = 128;

/** Returns a socket filter for the answers about these addresses of one family. Other traffic then wakes no process. */
export function answerFilter(isV6: boolean, addresses: readonly string[]): Instruction[] {
  const requireByte = (at: number, value: number) => requireValue(BPF.LOAD_BYTE, at, value);
  const at = isV6 ? NDP + NDP_TARGET_OFFSET + ADDRESS_BYTES - 4 : IP + ARP_SENDER_ADDRESS_OFFSET;
  return [
    ...(isV6 ? requireByte(IP + IPV6_NEXT_HEADER_OFFSET, PROTOCOL_ICMPV6) : []),
    ...(isV6 ? requireByte(NDP, NEIGHBOR_ADVERTISEMENT) : []),
    [BPF.LOAD_WORD, 0, 0, at],
    ...addresses.flatMap((address): Instruction[] => [
      [BPF.JUMP_IF_EQUAL, 0, 1, lastWordOf(bytesOf(address))],
      [BPF.RETURN, 0, 0, ANSWER_BYTES_MAX],
    ]),
    DROP,
  ];
}
