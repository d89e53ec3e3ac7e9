import { adjustChecksum } from '../../wire/checksum.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_IPV4,
  ETHERTYPE_IPV6,
} from '../../wire/ethernet.ts';
import {
  decodeIpv4Header,
  IPV4_FRAGMENT_MASK,
  IPV4_FRAGMENT_OFFSET,
  IPV4_PROTOCOL_OFFSET,
  PROTOCOL_TCP,
} from '../../wire/ipv4.ts';
import { decodeIpv6Header, IPV6_HEADER_BYTES } from '../../wire/ipv6.ts';
import {
  decodeTcpHeader,
  TCP_CHECKSUM_OFFSET,
  TCP_FLAGS_OFFSET,
  TCP_HEADER_BYTES,
  TCP_SYN,
} from '../../wire/tcp.ts';

// RFC 9293 §3.2
const OPTION_END = 0;
const OPTION_NOP = 1;
const OPTION_MSS = 2;
const OPTION_MSS_BYTES = 4;

/** Returns the offset of the TCP header in the Ethernet frame at `frame`, or -1 if it has none. */
export function findTcp(view: DataView, frame: number, end: number): number {
  const etherType = view.getUint16(frame + ETHERNET_TYPE_OFFSET);
  const ip = frame + ETHERNET_HEADER_BYTES;
  if (etherType === ETHERTYPE_IPV6)
    return decodeIpv6Header(view, ip, end) === PROTOCOL_TCP ? ip + IPV6_HEADER_BYTES : -1;
  const headerBytes = etherType === ETHERTYPE_IPV4 && decodeIpv4Header(view, ip, end);
  if (typeof headerBytes !== 'number' || view.getUint8(ip + IPV4_PROTOCOL_OFFSET) !== PROTOCOL_TCP)
    return -1;
  return (view.getUint16(ip + IPV4_FRAGMENT_OFFSET) & IPV4_FRAGMENT_MASK) === 0
    ? ip + headerBytes
    : -1;
}

/**
 * Lowers the MSS option of a SYN, so that the other end's packets fit `mtuBytes`.
 *
 * @param hasChecksum False if the checksum is still to be computed.
 */
export function clampMss(
  view: DataView,
  frame: number,
  end: number,
  mtuBytes: number,
  hasChecksum: boolean,
): void {
  const tcp = findTcp(view, frame, end);
  const headerBytes = tcp !== -1 && decodeTcpHeader(view, tcp, end);
  if (typeof headerBytes !== 'number' || (view.getUint8(tcp + TCP_FLAGS_OFFSET) & TCP_SYN) === 0)
    return;
  const at = findMss(view, tcp + TCP_HEADER_BYTES, tcp + headerBytes);
  const mss = mtuBytes - (tcp - frame - ETHERNET_HEADER_BYTES) - TCP_HEADER_BYTES;
  if (at === -1 || view.getUint16(at) <= mss) return;
  // At an odd offset the bytes enter the checksum swapped.
  const isOdd = (at - tcp) % 2 === 1;
  const before = view.getUint16(at, isOdd);
  view.setUint16(at, mss);
  if (hasChecksum)
    adjustChecksum(view, tcp + TCP_CHECKSUM_OFFSET, (~before & 0xffff) + view.getUint16(at, isOdd));
}

/** Returns the offset of the option's value, or -1. */
function findMss(view: DataView, options: number, end: number): number {
  for (let at = options; at + OPTION_MSS_BYTES <= end;) {
    const kind = view.getUint8(at);
    const length = kind === OPTION_NOP ? 1 : view.getUint8(at + 1);
    if (kind === OPTION_END || length === 0) break;
    if (kind === OPTION_MSS && length === OPTION_MSS_BYTES) return at + 2;
    at += length;
  }
  return -1;
}
