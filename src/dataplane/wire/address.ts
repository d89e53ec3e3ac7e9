import ipaddr from 'ipaddr.js';
import { attempt } from '../../base/attempt.ts';
import { isDottedDecimal } from '../../base/ip-address.ts';

/** Addresses on the packet path are IPv6, or IPv4 as `::ffff:a.b.c.d` (RFC 4291 §2.5.5.2). */
export const ADDRESS_BYTES = 16;

/**
 * Parses an address literal into 16 bytes. IPv4 must have four decimal parts; zones (`%eth0`) and the
 * short forms of `inet_aton` are rejected.
 */
export function parseAddress(text: string): Uint8Array | undefined {
  if (isDottedDecimal(text)) {
    const bytes = new Uint8Array(ADDRESS_BYTES).fill(0xff, 10, 12);
    bytes.set(text.split('.').map(Number), 12);
    return bytes;
  }
  if (!text.includes(':') || text.includes('%')) return undefined;
  return attempt(() => new Uint8Array(ipaddr.IPv6.parse(text).toByteArray()));
}

/** Formats the 16 bytes at `offset`; IPv4-mapped addresses as IPv4. */
export function formatAddress(address: Uint8Array, offset = 0): string {
  const bytes = Array.from(address.subarray(offset, offset + ADDRESS_BYTES));
  const isMapped = bytes.every((byte, i) => i >= 12 || byte === (i < 10 ? 0 : 0xff));
  return isMapped
    ? bytes.slice(12).join('.')
    : ipaddr.process(new ipaddr.IPv6(bytes).toString()).toString();
}
