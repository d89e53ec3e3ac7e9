import { withoutZone } from '../../../base/ip-address.ts';
import { parseAddress } from '../../wire/address.ts';

/** The four words of an address, IPv4 as `::ffff:a.b.c.d`; zeros if it is invalid. */
export function addressWords(address: string): Int32Array {
  const bytes = parseAddress(withoutZone(address));
  if (bytes === undefined) return new Int32Array(4);
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  return Int32Array.from([0, 4, 8, 12], (at) => view.getInt32(at));
}

/** Reduces an IPv6 address to its /64: a client may use any address of it. */
export function reduceToClient(words: Int32Array): void {
  const isV4 = words[0] === 0 && words[1] === 0 && words[2] === 0xffff;
  if (!isV4) words.fill(0, 2);
}
