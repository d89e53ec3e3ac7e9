import { MULTICAST_MBIT_DEFAULT } from '../../../model/multicast-limit.ts';
import { TokenBucket } from '../../core/token-bucket.ts';
import {
  ETHERNET_HEADER_BYTES,
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_IPV4,
  ETHERTYPE_IPV6,
  MAC_GROUP_BIT_HIGH,
} from '../../wire/ethernet.ts';
import {
  decodeIpv4Header,
  IPV4_FRAGMENT_MASK,
  IPV4_FRAGMENT_OFFSET,
  IPV4_IDENTIFICATION_OFFSET,
  IPV4_MORE_FRAGMENTS,
  IPV4_PROTOCOL_OFFSET,
  PROTOCOL_UDP,
} from '../../wire/ipv4.ts';
import {
  decodeIpv6Header,
  IPV6_FRAGMENT_BYTES,
  IPV6_FRAGMENT_MASK,
  IPV6_HEADER_BYTES,
  PROTOCOL_FRAGMENT,
} from '../../wire/ipv6.ts';

/** A smaller frame takes as long to replicate, so it counts as this many bytes. */
const FRAME_BYTES_MIN = 1000;
const BURST_SECONDS = 0.25;
/** The burst of a low limit still admits the largest super-frame: 128 segments. */
const BURST_BYTES_MIN = 256 * 1024;
/** Later fragments may exceed the limit by this much, so that a datagram that has begun is completed. */
const OVERDRAFT_BYTES = 256 * 1024;
/** Refused datagrams that are remembered until their last fragment; a power of 2. */
const REFUSED_MAX = 64;
const REPORT_INTERVAL_MS = 60_000;
const NONE = -1;

/** Says which limit was exceeded: that of UDP bytes, or that of other frames. */
export type FloodKind = 'datagrams' | 'frames';

export interface FloodLimits {
  /** Flooded frames other than broadcast and multicast UDP. */
  readonly floodPerSecond: number;
  readonly floodBurst: number;
  /** Called at most once a minute for each segment whose broadcasts or multicasts are dropped. */
  readonly onFloodLimited?: (vni: number, kind: FloodKind) => void;
}

/**
 * Limits what the endpoints of this node flood into one segment.
 *
 * Broadcast and multicast UDP is counted in bytes, and a fragmented datagram passes whole or not at all. Everything else
 * is counted in frames, so that a stream cannot crowd out ARP, neighbour discovery or VRRP.
 */
export class FloodLimiter {
  readonly #vni: number;
  readonly #limits: FloodLimits;
  readonly #frames: TokenBucket;
  readonly #bytes: TokenBucket;
  /** Keys of datagrams whose first fragment was dropped, each at the index of its low bits. */
  readonly #refused = new Int32Array(REFUSED_MAX).fill(NONE);
  #nextReportMs = Number.NEGATIVE_INFINITY;

  constructor(
    vni: number,
    limits: FloodLimits,
    nowMs: number,
    multicastMbit = MULTICAST_MBIT_DEFAULT,
  ) {
    const bytesPerSecond = (multicastMbit * 1e6) / 8;
    const burstBytes = Math.max(bytesPerSecond * BURST_SECONDS, BURST_BYTES_MIN);
    this.#vni = vni;
    this.#limits = limits;
    this.#frames = new TokenBucket(limits.floodPerSecond, limits.floodBurst, nowMs);
    this.#bytes = new TokenBucket(bytesPerSecond, burstBytes, nowMs);
  }

  /** Returns whether the frame may be flooded. @param gsoSize The segment size of a super-frame, or 0. */
  admit(
    view: DataView,
    offset: number,
    end: number,
    gsoSize: number,
    port: number,
    nowMs: number,
  ): boolean {
    // Unknown unicast is mostly addressed to an endpoint that has just gone, which needs no report.
    if ((view.getUint16(offset) & MAC_GROUP_BIT_HIGH) === 0) return this.#frames.take(nowMs);
    const ip = offset + ETHERNET_HEADER_BYTES;
    const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
    let protocol = NONE;
    let id = NONE;
    let isLater = false;
    if (etherType === ETHERTYPE_IPV4 && typeof decodeIpv4Header(view, ip, end) === 'number') {
      const fragment = view.getUint16(ip + IPV4_FRAGMENT_OFFSET);
      protocol = view.getUint8(ip + IPV4_PROTOCOL_OFFSET);
      isLater = (fragment & IPV4_FRAGMENT_MASK) !== 0;
      if (isLater || (fragment & IPV4_MORE_FRAGMENTS) !== 0)
        id = view.getUint16(ip + IPV4_IDENTIFICATION_OFFSET);
    } else if (etherType === ETHERTYPE_IPV6) {
      const next = decodeIpv6Header(view, ip, end);
      const fragment = ip + IPV6_HEADER_BYTES;
      if (next === PROTOCOL_UDP) protocol = next;
      else if (next === PROTOCOL_FRAGMENT && fragment + IPV6_FRAGMENT_BYTES <= end) {
        protocol = view.getUint8(fragment);
        isLater = (view.getUint16(fragment + 2) & IPV6_FRAGMENT_MASK) !== 0;
        id = view.getUint16(fragment + 6);
      }
    }
    if (protocol !== PROTOCOL_UDP) return this.#frames.take(nowMs) || this.#refuse('frames', nowMs);

    const length = end - offset;
    const segments = gsoSize > 0 ? Math.ceil(length / gsoSize) : 1;
    const bytes = Math.max(length, Math.min(segments * FRAME_BYTES_MIN, BURST_BYTES_MIN));
    const key = (port << 16) | id;
    const slot = (id + port) & (REFUSED_MAX - 1);
    if (isLater)
      return this.#refused[slot] !== key && this.#bytes.take(nowMs, bytes, OVERDRAFT_BYTES);
    const isAdmitted = this.#bytes.take(nowMs, bytes);
    if (id !== NONE) this.#refused[slot] = isAdmitted ? NONE : key;
    return isAdmitted || this.#refuse('datagrams', nowMs);
  }

  #refuse(kind: FloodKind, nowMs: number): false {
    if (nowMs < this.#nextReportMs) return false;
    this.#nextReportMs = nowMs + REPORT_INTERVAL_MS;
    this.#limits.onFloodLimited?.(this.#vni, kind);
    return false;
  }
}
