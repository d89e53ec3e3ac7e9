import {
  PROBE_SEQUENCE,
  PROBE_SEQUENCE_BITS,
  SESSION_ECHO_REPLY,
  SESSION_UNREADABLE,
} from '../../core/policy.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_SOURCE_OFFSET,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_ARP,
  ETHERTYPE_IPV4,
  ETHERTYPE_IPV6,
} from '../../wire/ethernet.ts';
import { ICMP_ECHO_REPLY, ICMP_ECHO_REQUEST } from '../../wire/icmp.ts';
import { ICMPV6_ECHO_REPLY, ICMPV6_ECHO_REQUEST } from '../../wire/icmpv6.ts';
import {
  decodeIpv4Header,
  IPV4_FRAGMENT_MASK,
  IPV4_FRAGMENT_OFFSET,
  IPV4_PROTOCOL_OFFSET,
  IPV4_TOTAL_LENGTH_OFFSET,
  PROTOCOL_ICMP,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
} from '../../wire/ipv4.ts';
import {
  decodeIpv6Header,
  IPV6_FRAGMENT_BYTES,
  IPV6_FRAGMENT_MASK,
  IPV6_HEADER_BYTES,
  IPV6_PAYLOAD_LENGTH_OFFSET,
  PROTOCOL_FRAGMENT,
  PROTOCOL_ICMPV6,
} from '../../wire/ipv6.ts';
import { TCP_ACK, TCP_FLAGS_OFFSET, TCP_HEADER_BYTES, TCP_RST, TCP_SYN } from '../../wire/tcp.ts';
import { UDP_HEADER_BYTES } from '../../wire/udp.ts';

// The kinds of frames.
/** Policy does not apply: ARP, neighbour discovery, group membership, ICMP errors, TCP resets and later fragments. */
export const FRAME_EXEMPT = 0;
export const FRAME_SYN = 1;
/** Any other TCP segment. */
export const FRAME_SEGMENT = 2;
/** Everything else, including frames that cannot be read. */
export const FRAME_DATAGRAM = 3;

const NO_TRANSPORT = -1;
const PROTOCOL_HOP_BY_HOP = 0;
const PROTOCOL_IGMP = 2;
/** A receiver looks for the transport header behind hop-by-hop, routing, fragment and destination headers. */
const EXTENSIONS = [PROTOCOL_HOP_BY_HOP, 43, PROTOCOL_FRAGMENT, 60];
/** These types are errors. Redirects are left out, because they change routes. */
const ICMP_EXEMPT = [3, 11, 12];
/** `ICMPV6_EXEMPT` is errors, multicast listener discovery, router solicitations and neighbour discovery. */
const ICMPV6_EXEMPT = [1, 2, 3, 4, 130, 131, 132, 133, 135, 136, 143];

/** Holds what network policy needs to know of a frame. One instance serves all frames. Its twin is kernel/bpf/policy-flow-key.h. */
export class PolicyFlowKey {
  peerHigh = 0;
  peerLow = 0;
  /** An IP protocol, with ICMPv6 as ICMP, or one of `SESSION_…`. */
  protocol = 0;
  port = 0;
  /** For an echo this is its identifier. */
  peerPort = 0;
  /** The frame is the SYN of one of Shoal's own probes. */
  isProbe = false;
  /** The arena offsets of the transport header and of the end of the IP packet. */
  transport = 0;
  end = 0;

  /** @param isSent The frame comes from the local endpoint. The fields then describe its answers. @returns Its kind. */
  read(view: DataView, offset: number, end: number, isSent: boolean): number {
    const peer = isSent ? offset : offset + ETHERNET_SOURCE_OFFSET;
    this.peerHigh = view.getUint16(peer);
    this.peerLow = view.getInt32(peer + 2);
    this.port = 0;
    this.peerPort = 0;
    this.isProbe = false;
    this.end = end;
    const protocol = this.#findTransport(view, offset, end);
    if (protocol === NO_TRANSPORT) return FRAME_EXEMPT;
    this.protocol = protocol;
    const { transport } = this;
    if (protocol === PROTOCOL_TCP) {
      if (transport + TCP_HEADER_BYTES > this.end) return this.#giveUp(isSent);
      this.port = view.getUint16(isSent ? transport : transport + 2);
      const flags = view.getUint8(transport + TCP_FLAGS_OFFSET);
      if ((flags & TCP_RST) !== 0) return FRAME_EXEMPT;
      if ((flags & (TCP_SYN | TCP_ACK)) !== TCP_SYN) return FRAME_SEGMENT;
      this.isProbe = (view.getInt32(transport + 4) & ~PROBE_SEQUENCE_BITS) === PROBE_SEQUENCE;
      return FRAME_SYN;
    }
    if (protocol === PROTOCOL_UDP || protocol === PROTOCOL_ICMP || protocol === PROTOCOL_ICMPV6) {
      if (transport + UDP_HEADER_BYTES > this.end) return this.#giveUp(isSent);
      if (protocol !== PROTOCOL_UDP) return this.#readIcmp(view, isSent);
      this.port = view.getUint16(isSent ? transport : transport + 2);
      this.peerPort = view.getUint16(isSent ? transport + 2 : transport);
      return FRAME_DATAGRAM;
    }
    const isUnreadable = protocol === SESSION_UNREADABLE || EXTENSIONS.includes(protocol);
    return isUnreadable ? this.#giveUp(isSent) : FRAME_DATAGRAM;
  }

  #giveUp(isSent: boolean): number {
    this.protocol = SESSION_UNREADABLE;
    return isSent ? FRAME_EXEMPT : FRAME_DATAGRAM;
  }

  #findTransport(view: DataView, offset: number, end: number): number {
    const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
    const ip = offset + ETHERNET_HEADER_BYTES;
    if (etherType === ETHERTYPE_IPV4) return this.#findTransport4(view, ip, end);
    if (etherType === ETHERTYPE_IPV6) return this.#findTransport6(view, ip, end);
    return etherType === ETHERTYPE_ARP ? NO_TRANSPORT : SESSION_UNREADABLE;
  }

  #findTransport4(view: DataView, ip: number, end: number): number {
    const headerBytes = decodeIpv4Header(view, ip, end);
    if (typeof headerBytes !== 'number') return SESSION_UNREADABLE;
    const protocol = view.getUint8(ip + IPV4_PROTOCOL_OFFSET);
    const isLater = (view.getUint16(ip + IPV4_FRAGMENT_OFFSET) & IPV4_FRAGMENT_MASK) !== 0;
    if (isLater || protocol === PROTOCOL_IGMP) return NO_TRANSPORT;
    this.transport = ip + headerBytes;
    // The length of a super-frame may be 0.
    const length = view.getUint16(ip + IPV4_TOTAL_LENGTH_OFFSET);
    if (length !== 0) this.end = Math.min(end, ip + length);
    return protocol === PROTOCOL_ICMPV6 ? SESSION_UNREADABLE : protocol;
  }

  #findTransport6(view: DataView, ip: number, end: number): number {
    let protocol = decodeIpv6Header(view, ip, end);
    if (typeof protocol !== 'number') return SESSION_UNREADABLE;
    const next = ip + IPV6_HEADER_BYTES;
    const length = view.getUint16(ip + IPV6_PAYLOAD_LENGTH_OFFSET);
    this.transport = next;
    if (length !== 0) this.end = Math.min(end, next + length);
    // Linux itself sends one extension header: that of a fragment, or a router alert or jumbo option of 8 bytes.
    if (protocol === PROTOCOL_FRAGMENT || protocol === PROTOCOL_HOP_BY_HOP) {
      if (next + IPV6_FRAGMENT_BYTES > end) return SESSION_UNREADABLE;
      if (protocol === PROTOCOL_HOP_BY_HOP && view.getUint8(next + 1) !== 0)
        return SESSION_UNREADABLE;
      if (protocol === PROTOCOL_FRAGMENT && (view.getUint16(next + 2) & IPV6_FRAGMENT_MASK) !== 0)
        return NO_TRANSPORT;
      protocol = view.getUint8(next);
      this.transport += IPV6_FRAGMENT_BYTES;
    }
    return protocol === PROTOCOL_ICMP ? SESSION_UNREADABLE : protocol;
  }

  #readIcmp(view: DataView, isSent: boolean): number {
    const is6 = this.protocol === PROTOCOL_ICMPV6;
    const type = view.getUint8(this.transport);
    const isRequest = type === (is6 ? ICMPV6_ECHO_REQUEST : ICMP_ECHO_REQUEST);
    const isReply = type === (is6 ? ICMPV6_ECHO_REPLY : ICMP_ECHO_REPLY);
    if (isRequest || isReply) this.peerPort = view.getUint16(this.transport + 4);
    this.protocol = (isSent ? isRequest : isReply) ? SESSION_ECHO_REPLY : PROTOCOL_ICMP;
    const isExempt = isSent ? !isRequest : (is6 ? ICMPV6_EXEMPT : ICMP_EXEMPT).includes(type);
    return isExempt ? FRAME_EXEMPT : FRAME_DATAGRAM;
  }
}
