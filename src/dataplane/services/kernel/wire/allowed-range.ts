/** Keys of the trie `allowed_ranges`. */
import type { AddressRange } from '../../../../base/address-ranges.ts';
import { encode, offsetsOf, sizeOf } from '../../../kernel/wire/layout.ts';

const AT = offsetsOf('allowed_range');
const PORT_BITS = (AT.client - AT.server) * 8;
const ALL_BITS = (sizeOf('allowed_range') - AT.server) * 8;

type Words = readonly number[];

/** Host bits are cleared, because the trie takes two keys with the same prefix for one. */
export function encodeRange(server: Words, port: number, range: AddressRange): Buffer {
  const { words, masks, isV4 } = range;
  return encode('allowed_range', {
    bits: masks.reduce((bits, mask) => bits + Math.clz32(~mask), PORT_BITS),
    server,
    port,
    is_ipv4: Number(isV4),
    client: words.map((word, i) => word & (masks[i] as number)),
  });
}

/** Returns the key that finds the range of this client. */
export function encodeClient(server: Words, port: number, client: Words): Buffer {
  const isV4 = client[0] === 0 && client[1] === 0 && client[2] === 0xffff;
  return encode('allowed_range', { bits: ALL_BITS, server, port, is_ipv4: Number(isV4), client });
}
