import { assert } from '../../base/assert.ts';
import { addBytes, finishChecksum } from './checksum.ts';

/**
 * ICMP, RFC 792; "fragmentation needed" with the next hop's MTU, RFC 1191 §4. 8 bytes, then the
 * quoted IP header and some of its payload:
 *
 *   0        1        2        3        4        5        6        7
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 *  |type (3)|code (4)|    checksum     |   unused (0)    |  next-hop MTU   |
 *  +--------+--------+--------+--------+--------+--------+--------+--------+
 */
export const ICMP_HEADER_BYTES = 8;
/** The whole error must not exceed 576 bytes (20 of IP, 8 of ICMP), RFC 1812 §4.3.2.3. */
export const ICMP_QUOTE_BYTES_MAX = 576 - 20 - ICMP_HEADER_BYTES;

export const ICMP_ECHO_REPLY = 0;
export const ICMP_ECHO_REQUEST = 8;

const TYPE_UNREACHABLE = 3;
const CODE_FRAGMENTATION_NEEDED = 4;
/** Administratively prohibited, RFC 1812 §5.2.7.1. */
const CODE_PROHIBITED = 13;

/** Error messages must not be answered with errors, RFC 1122 §3.2.2. */
export function isIcmpError(type: number): boolean {
  return type === 3 || type === 4 || type === 5 || type === 11 || type === 12;
}

/**
 * Writes the header in front of the `quoteLength` quoted bytes, which must be in place.
 *
 * @param mtuBytes With 0, the error is "communication administratively prohibited".
 */
export function encodeIcmpError(
  view: DataView,
  offset: number,
  mtuBytes: number,
  quoteLength: number,
): void {
  const code = mtuBytes === 0 ? CODE_PROHIBITED : CODE_FRAGMENTATION_NEEDED;
  assert(offset + ICMP_HEADER_BYTES + quoteLength <= view.byteLength, 'message fits the target');
  view.setUint16(offset, TYPE_UNREACHABLE * 0x100 + code);
  view.setUint16(offset + 2, 0);
  view.setUint32(offset + 4, mtuBytes);
  const sum = addBytes(view, offset, ICMP_HEADER_BYTES + quoteLength, 0);
  view.setUint16(offset + 2, finishChecksum(sum));
}
