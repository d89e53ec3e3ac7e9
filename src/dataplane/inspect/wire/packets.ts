import ipaddr from 'ipaddr.js';
import { ETHERNET_HEADER_BYTES } from '../../wire/ethernet.ts';
import {
  IPV4_HEADER_BYTES,
  IPV4_PROTOCOL_OFFSET,
  IPV4_SOURCE_OFFSET,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
} from '../../wire/ipv4.ts';
import { IPV6_HEADER_BYTES, IPV6_NEXT_HEADER_OFFSET, IPV6_SOURCE_OFFSET } from '../../wire/ipv6.ts';
import { matchAny } from '../../wire/socket-filters.ts';
import { TCP_FLAGS_OFFSET, TCP_HEADER_BYTES, TCP_RST, TCP_SYN } from '../../wire/tcp.ts';
import { UDP_HEADER_BYTES } from '../../wire/udp.ts';
import { VXLAN_HEADER_BYTES } from '../../wire/vxlan.ts';

export const IP_HEADERS_BYTES = [IPV4_HEADER_BYTES, IPV6_HEADER_BYTES] as const;
const SEQUENCE_OFFSET = 4;
const ACKNOWLEDGEMENT_OFFSET = 8;
const TUNNEL_BYTES = UDP_HEADER_BYTES + VXLAN_HEADER_BYTES + ETHERNET_HEADER_BYTES;

export const viewOf = (bytes: Uint8Array) =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
export const addressBytes = (address: string) => Buffer.from(ipaddr.parse(address).toByteArray());

/** Reads an IP header without options or extensions. The packet may be truncated after it. */
export function decodeIp(packet: Buffer) {
  const isIpv4 = packet[0] === 0x45;
  if (!isIpv4 && (packet[0] ?? 0) >> 4 !== 6) return undefined;
  const [protocolAt, sourceAt, size] = isIpv4
    ? [IPV4_PROTOCOL_OFFSET, IPV4_SOURCE_OFFSET, 4]
    : [IPV6_NEXT_HEADER_OFFSET, IPV6_SOURCE_OFFSET, 16];
  const end = sourceAt + 2 * size;
  if (packet.length < end) return undefined;
  const address = (at: number) =>
    ipaddr.fromByteArray([...packet.subarray(at, at + size)]).toString();
  return {
    protocol: packet.readUInt8(protocolAt),
    source: address(sourceAt),
    destination: address(sourceAt + size),
    payload: packet.subarray(end),
  };
}

/**
 * Admits the handshake of a TCP connection, plain or inside VXLAN. Load balancing changes addresses and ports, but not
 * sequence numbers.
 *
 * @param sequence The client's initial one; even.
 */
export function flowFilter(sequence: number) {
  const starts = [0, ...IP_HEADERS_BYTES.map((outer) => outer + TUNNEL_BYTES)];
  const transports = starts.flatMap((start) => IP_HEADERS_BYTES.map((ip) => start + ip));
  const offsets = transports.flatMap((at) => [at + SEQUENCE_OFFSET, at + ACKNOWLEDGEMENT_OFFSET]);
  return matchAny(offsets, 4, sequence, 0xffff_fffe);
}

/**
 * Reads the SYN with this sequence number, or an answer to it.
 *
 * @param vxlanPort If given, the segment must be inside VXLAN to this port.
 */
export function decodeSegment(packet: Buffer, sequence: number, vxlanPort?: number) {
  let ip = decodeIp(packet);
  if (vxlanPort !== undefined) {
    if (ip?.protocol !== PROTOCOL_UDP || ip.payload.length < TUNNEL_BYTES) return undefined;
    if (ip.payload.readUInt16BE(2) !== vxlanPort) return undefined;
    ip = decodeIp(ip.payload.subarray(TUNNEL_BYTES));
  }
  if (ip?.protocol !== PROTOCOL_TCP || ip.payload.length < TCP_HEADER_BYTES) return undefined;
  const flags = ip.payload.readUInt8(TCP_FLAGS_OFFSET);
  if (ip.payload.readUInt32BE(SEQUENCE_OFFSET) === sequence)
    return flags & TCP_SYN ? ({ kind: 'request', server: ip.destination } as const) : undefined;
  if (
    ip.payload.readUInt32BE(ACKNOWLEDGEMENT_OFFSET) !== sequence + 1 ||
    !(flags & (TCP_SYN | TCP_RST))
  )
    return undefined;
  return { kind: flags & TCP_SYN ? 'accept' : 'reset', server: ip.source } as const;
}
