import { assert } from '../../base/assert.ts';
import { addBytes, finishChecksum } from './checksum.ts';
import {
  IPV6_HEADER_BYTES,
  IPV6_MTU_MIN_BYTES,
  PROTOCOL_ICMPV6,
  pseudoHeaderSum6,
} from './ipv6.ts';

/**
 * ICMPv6, RFC 4443 §2.1; "packet too big", §3.2. 8 bytes, then the quoted packet:
 *
 *   0        1        2        3        4        5        6        7
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 *  |type (2)|code (0)|    checksum     |               MTU                 |
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 */
export const ICMPV6_HEADER_BYTES = 8;
export const ICMPV6_CHECKSUM_OFFSET = 2;
/** The whole error must not exceed the minimum MTU, RFC 4443 §2.4 (c). */
export const ICMPV6_QUOTE_BYTES_MAX = IPV6_MTU_MIN_BYTES - IPV6_HEADER_BYTES - ICMPV6_HEADER_BYTES;

export const ICMPV6_ECHO_REQUEST = 128;
export const ICMPV6_ECHO_REPLY = 129;

const TYPE_UNREACHABLE = 1;
const TYPE_PACKET_TOO_BIG = 2;
/** Administratively prohibited, RFC 4443 §3.1. */
const CODE_PROHIBITED = 1;

/** Types below 128, RFC 4443 §2.1. They must not be answered with errors, §2.4 (e). */
export function isIcmpv6Error(type: number): boolean {
  return type < 128;
}

/** Computes the checksum of the `length`-byte message after the IPv6 header at `ipOffset`. */
export function completeIcmpv6Checksum(view: DataView, ipOffset: number, length: number): void {
  const offset = ipOffset + IPV6_HEADER_BYTES;
  assert(offset + length <= view.byteLength, 'message is within the buffer');
  view.setUint16(offset + ICMPV6_CHECKSUM_OFFSET, 0);
  const pseudo = pseudoHeaderSum6(view, ipOffset, PROTOCOL_ICMPV6, length);
  view.setUint16(
    offset + ICMPV6_CHECKSUM_OFFSET,
    finishChecksum(addBytes(view, offset, length, pseudo)),
  );
}

/** Like `encodeIcmpError`, after the IPv6 header at `ipOffset`. */
export function encodeIcmpv6Error(
  view: DataView,
  ipOffset: number,
  mtuBytes: number,
  quoteLength: number,
): void {
  const offset = ipOffset + IPV6_HEADER_BYTES;
  const typeAndCode =
    mtuBytes === 0 ? TYPE_UNREACHABLE * 0x100 + CODE_PROHIBITED : TYPE_PACKET_TOO_BIG * 0x100;
  assert(offset + ICMPV6_HEADER_BYTES + quoteLength <= view.byteLength, 'message fits the target');
  view.setUint16(offset, typeAndCode);
  view.setUint32(offset + 4, mtuBytes);
  completeIcmpv6Checksum(view, ipOffset, ICMPV6_HEADER_BYTES + quoteLength);
}
