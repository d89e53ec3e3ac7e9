import { addBytes, finishChecksum } from '../wire/checksum.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_IPV4,
  ETHERTYPE_IPV6,
} from '../wire/ethernet.ts';
import {
  decodeIpv4Header,
  IPV4_FRAGMENT_MASK,
  IPV4_FRAGMENT_OFFSET,
  IPV4_MORE_FRAGMENTS,
  IPV4_PROTOCOL_OFFSET,
  IPV4_SOURCE_OFFSET,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
} from '../wire/ipv4.ts';
import { decodeIpv6Header, IPV6_HEADER_BYTES, IPV6_SOURCE_OFFSET } from '../wire/ipv6.ts';
import { decodeTcpHeader } from '../wire/tcp.ts';
import { UDP_HEADER_BYTES } from '../wire/udp.ts';
import { GSO_NONE, GSO_TCPV4, GSO_TCPV6 } from './batch.ts';

/** A socket does not report the segment size of a tunnelled TCP super-frame. `ASSUMED_INNER_MTU` in the native driver. */
export const ASSUMED_INNER_MTU_BYTES = 1280;

/** These fields have the meaning that they have in a virtio-net header. */
export interface Offload {
  readonly checksumStart: number;
  readonly checksumOffset: number;
  readonly gsoType: number;
  readonly gsoSize: number;
}

/**
 * The work left to do on a frame that GRO has joined, or that a kernel sent over a virtual link. Its checksum
 * field holds the sum of the pseudo-header. `undefined` for a finished frame.
 */
export function pendingOffload(view: DataView, frame: number, end: number): Offload | undefined {
  const ip = frame + ETHERNET_HEADER_BYTES;
  const header =
    ip <= end ? readIp(view, view.getUint16(frame + ETHERNET_TYPE_OFFSET), ip, end) : undefined;
  if (header === undefined) return undefined;
  const { protocol, transport, addressSum, gsoType } = header;
  const isTcp = protocol === PROTOCOL_TCP;
  const headerBytes = isTcp ? decodeTcpHeader(view, transport, end) : UDP_HEADER_BYTES;
  if (
    (!isTcp && protocol !== PROTOCOL_UDP) ||
    typeof headerBytes !== 'number' ||
    transport + headerBytes > end
  )
    return undefined;
  const checksumOffset = isTcp ? 16 : 6;
  const pseudoSum = finishChecksum(addressSum + protocol + end - transport) ^ 0xffff;
  if (view.getUint16(transport + checksumOffset) !== pseudoSum) return undefined;
  const isSuperFrame = isTcp && end - ip > ASSUMED_INNER_MTU_BYTES;
  return {
    checksumStart: transport - frame,
    checksumOffset,
    gsoType: isSuperFrame ? gsoType : GSO_NONE,
    gsoSize: isSuperFrame ? ASSUMED_INNER_MTU_BYTES - (transport + headerBytes - ip) : 0,
  };
}

function readIp(view: DataView, etherType: number, ip: number, end: number) {
  if (etherType === ETHERTYPE_IPV6) {
    const protocol = decodeIpv6Header(view, ip, end);
    if (typeof protocol !== 'number') return undefined;
    const addressSum = addBytes(view, ip + IPV6_SOURCE_OFFSET, 32, 0);
    return { protocol, transport: ip + IPV6_HEADER_BYTES, addressSum, gsoType: GSO_TCPV6 };
  }
  const headerBytes = etherType === ETHERTYPE_IPV4 && decodeIpv4Header(view, ip, end);
  if (typeof headerBytes !== 'number') return undefined;
  const fragment = view.getUint16(ip + IPV4_FRAGMENT_OFFSET);
  if ((fragment & (IPV4_FRAGMENT_MASK | IPV4_MORE_FRAGMENTS)) !== 0) return undefined;
  const protocol = view.getUint8(ip + IPV4_PROTOCOL_OFFSET);
  const addressSum = addBytes(view, ip + IPV4_SOURCE_OFFSET, 8, 0);
  return { protocol, transport: ip + headerBytes, addressSum, gsoType: GSO_TCPV4 };
}
