import { GSO_NONE, GSO_TCPV4, GSO_TCPV6, GSO_UDP_L4 } from '../../core/batch.ts';
import { ETHERNET_HEADER_BYTES, ETHERTYPE_IPV4, ETHERTYPE_IPV6 } from '../../wire/ethernet.ts';
import {
  decodeIpv4Header,
  IPV4_DESTINATION_OFFSET,
  IPV4_FRAGMENT_MASK,
  IPV4_FRAGMENT_OFFSET,
  IPV4_IDENTIFICATION_OFFSET,
  IPV4_MORE_FRAGMENTS,
  IPV4_PROTOCOL_OFFSET,
  IPV4_SOURCE_OFFSET,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
} from '../../wire/ipv4.ts';
import {
  decodeIpv6Header,
  IPV6_FRAGMENT_BYTES,
  IPV6_FRAGMENT_MASK,
  IPV6_HEADER_BYTES,
  IPV6_SOURCE_OFFSET,
  PROTOCOL_FRAGMENT,
} from '../../wire/ipv6.ts';
import { decodeTcpHeader } from '../../wire/tcp.ts';
import { UDP_HEADER_BYTES } from '../../wire/udp.ts';

/** Fragmented packets in progress; a sender emits the fragments of one right after each other. A power of 2. */
const FRAGMENTED_MAX = 256;

/**
 * Hash of the inner flow, which selects the outer source port (RFC 7348 §5): protocol, addresses and,
 * for TCP and UDP, ports; the MACs if the frame is not IP. Must be evenly distributed, need not be
 * symmetric.
 *
 * Packets with different hashes may overtake each other. Only a first fragment has ports, so its hash is
 * remembered for the later ones. native/packets/decision-cache.cc computes the same hash for unfragmented packets.
 */
export class FlowHasher {
  readonly #packets = new Int32Array(FRAGMENTED_MAX);
  readonly #hashes = new Int32Array(FRAGMENTED_MAX);

  /**
   * @param offset, end Arena offsets of the frame, which contains at least an Ethernet header.
   * @returns Signed 32 bits: V8 would allocate large unsigned numbers on the heap.
   */
  hash(view: DataView, offset: number, end: number, etherType: number): number {
    const ip = offset + ETHERNET_HEADER_BYTES;
    if (etherType === ETHERTYPE_IPV4) {
      const headerBytes = decodeIpv4Header(view, ip, end);
      if (typeof headerBytes === 'number') return finish(this.#hash4(view, ip, headerBytes, end));
    }
    if (etherType === ETHERTYPE_IPV6) {
      const nextHeader = decodeIpv6Header(view, ip, end);
      if (typeof nextHeader === 'number') return finish(this.#hash6(view, ip, nextHeader, end));
    }
    const macs = mix(view.getInt32(offset), view.getInt32(offset + 4));
    return finish(mix(macs, view.getInt32(offset + 8)));
  }

  #hash4(view: DataView, ip: number, headerBytes: number, end: number): number {
    const protocol = view.getUint8(ip + IPV4_PROTOCOL_OFFSET);
    const fragment = view.getUint16(ip + IPV4_FRAGMENT_OFFSET);
    let hosts = mix(protocol, view.getInt32(ip + IPV4_SOURCE_OFFSET));
    hosts = mix(hosts, view.getInt32(ip + IPV4_DESTINATION_OFFSET));
    const flow = mixPorts(view, hosts, protocol, ip + headerBytes, end);
    if ((fragment & (IPV4_FRAGMENT_MASK | IPV4_MORE_FRAGMENTS)) === 0) return flow;
    const id = view.getUint16(ip + IPV4_IDENTIFICATION_OFFSET);
    return this.#ofFragment(hosts, id, (fragment & IPV4_FRAGMENT_MASK) === 0, flow);
  }

  #hash6(view: DataView, ip: number, nextHeader: number, end: number): number {
    const next = ip + IPV6_HEADER_BYTES;
    const isFragment = nextHeader === PROTOCOL_FRAGMENT && next + IPV6_FRAGMENT_BYTES <= end;
    const protocol = isFragment ? view.getUint8(next) : nextHeader;
    let hosts = protocol;
    for (let at = 0; at < 32; at += 4)
      hosts = mix(hosts, view.getInt32(ip + IPV6_SOURCE_OFFSET + at));
    if (!isFragment) return mixPorts(view, hosts, protocol, next, end);
    const flow = mixPorts(view, hosts, protocol, next + IPV6_FRAGMENT_BYTES, end);
    const isFirst = (view.getUint16(next + 2) & IPV6_FRAGMENT_MASK) === 0;
    return this.#ofFragment(hosts, view.getInt32(next + 4), isFirst, flow);
  }

  /** @param flow Valid for the first fragment only. */
  #ofFragment(hosts: number, id: number, isFirst: boolean, flow: number): number {
    const packet = finish(mix(hosts, id));
    const at = packet & (FRAGMENTED_MAX - 1);
    if (isFirst) {
      this.#packets[at] = packet;
      this.#hashes[at] = flow;
    }
    return this.#packets[at] === packet ? (this.#hashes[at] as number) : hosts;
  }
}

function mixPorts(view: DataView, hash: number, protocol: number, at: number, end: number): number {
  const hasPorts = (protocol === PROTOCOL_TCP || protocol === PROTOCOL_UDP) && at + 4 <= end;
  return hasPorts ? mix(hash, view.getInt32(at)) : hash;
}

function mix(hash: number, word: number): number {
  return Math.imul((hash ^ word) + ((hash << 5) | (hash >>> 27)), 0x9e37_79b1);
}

function finish(hash: number): number {
  const spread = Math.imul(hash ^ (hash >>> 16), 0x7feb_352d);
  return spread ^ (spread >>> 15);
}

/** Flag in `rowGsoType`, virtio 1.2 §5.1.6: the packet has ECN bits set. Does not affect sizes. */
const GSO_ECN = 0x80;

/**
 * Size of the largest IP packet that results from the frame: for a super-frame, one segment with
 * its headers.
 *
 * @returns Bytes, or -1 if the frame does not match its GSO type.
 */
export function packetBytes(
  view: DataView,
  offset: number,
  end: number,
  etherType: number,
  gsoType: number,
  gsoSize: number,
): number {
  const ip = offset + ETHERNET_HEADER_BYTES;
  if (gsoType === GSO_NONE) return end - ip;
  const headersEnd = transportPayloadAt(view, ip, end, etherType, gsoType & ~GSO_ECN);
  if (headersEnd === -1 || gsoSize === 0) return -1;
  return Math.min(end, headersEnd + gsoSize) - ip;
}

function transportPayloadAt(
  view: DataView,
  ip: number,
  end: number,
  etherType: number,
  gsoType: number,
): number {
  let protocol: number | string = -1;
  let transport = ip + IPV6_HEADER_BYTES;
  if (etherType === ETHERTYPE_IPV6 && gsoType !== GSO_TCPV4) {
    protocol = decodeIpv6Header(view, ip, end);
  } else if (etherType === ETHERTYPE_IPV4 && gsoType !== GSO_TCPV6) {
    const headerBytes = decodeIpv4Header(view, ip, end);
    if (typeof headerBytes !== 'number') return -1;
    protocol = view.getUint8(ip + IPV4_PROTOCOL_OFFSET);
    transport = ip + headerBytes;
  }
  if (gsoType === GSO_UDP_L4) {
    const payload = transport + UDP_HEADER_BYTES;
    return protocol === PROTOCOL_UDP && payload <= end ? payload : -1;
  }
  if ((gsoType !== GSO_TCPV4 && gsoType !== GSO_TCPV6) || protocol !== PROTOCOL_TCP) return -1;
  const headerBytes = decodeTcpHeader(view, transport, end);
  return typeof headerBytes === 'number' ? transport + headerBytes : -1;
}
