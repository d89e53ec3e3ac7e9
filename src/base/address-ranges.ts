import ipaddr from 'ipaddr.js';

/** Entries in one list. */
const RANGES_MAX = 256;
export const BIND_WANTED = `1 to ${RANGES_MAX} addresses, CIDRs and interface names, such as 10.0.0.0/8,::1,eth1`;
export const RANGES_WANTED = `1 to ${RANGES_MAX} addresses and CIDRs, such as 10.0.0.0/8,2001:db8::/32`;

/** A CIDR as four 32-bit words; IPv4 is mapped to `::ffff:a.b.c.d`. */
export interface AddressRange {
  readonly words: readonly number[];
  readonly masks: readonly number[];
  readonly isV4: boolean;
}

/** Listen addresses, selected by range or interface. */
export interface BindTo {
  readonly ranges: readonly AddressRange[];
  readonly interfaces: ReadonlySet<string>;
}

/** @param address Four 32-bit words; an IPv4 address is IPv4-mapped. */
export function rangesInclude(ranges: readonly AddressRange[], address: Int32Array): boolean {
  const isV4 = address[0] === 0 && address[1] === 0 && address[2] === 0xffff;
  return ranges.some(
    ({ words, masks, isV4: isRangeV4 }) =>
      isRangeV4 === isV4 &&
      words.every((word, i) => (((address[i] as number) ^ word) & (masks[i] as number)) === 0),
  );
}

/** Parses the format described by `BIND_WANTED`; `undefined` if the text is invalid. */
export function parseBindTo(text: string): BindTo | undefined {
  const ranges: AddressRange[] = [];
  const interfaces = new Set<string>();
  const items = text.split(',').map((item) => item.trim());
  if (items.length > RANGES_MAX) return undefined;
  for (const item of items) {
    const range = parseRange(ALL_OF_FAMILY.get(item) ?? item);
    if (range !== undefined) ranges.push(range);
    // Digits and dots are a malformed address, not an interface name.
    else if (/^[\w.-]{1,15}$/.test(item) && !/^[\d.]+$/.test(item)) interfaces.add(item);
    else return undefined;
  }
  return { ranges, interfaces };
}

const ALL_OF_FAMILY: ReadonlyMap<string, string> = new Map([
  ['0.0.0.0', '0.0.0.0/0'],
  ['::', '::/0'],
]);

/** Parses the format described by `RANGES_WANTED`; `undefined` if the text is invalid. */
export function parseRanges(text: string): readonly AddressRange[] | undefined {
  const parts = text.split(',').map((part) => part.trim());
  if (parts.length > RANGES_MAX) return undefined;
  const ranges = parts.map(parseRange);
  return ranges.every((range) => range !== undefined) ? ranges : undefined;
}

function parseRange(text: string): AddressRange | undefined {
  const [literal = '', length, ...rest] = text.split('/');
  if (rest.length > 0 || (length !== undefined && !/^\d{1,3}$/.test(length))) return undefined;
  const isV4 = ipaddr.IPv4.isValidFourPartDecimal(literal);
  if (!isV4 && (literal.includes('%') || !literal.includes(':') || !ipaddr.IPv6.isValid(literal)))
    return undefined;
  const address = isV4
    ? ipaddr.IPv4.parse(literal).toIPv4MappedAddress()
    : ipaddr.IPv6.parse(literal);
  const bits = Number(length ?? (isV4 ? 32 : 128)) + (isV4 ? 96 : 0);
  if (bits > 128) return undefined;
  const view = new DataView(Uint8Array.from(address.toByteArray()).buffer);
  const at = [0, 1, 2, 3];
  return {
    words: at.map((i) => view.getInt32(i * 4)),
    masks: at.map((i) => maskOf(bits - i * 32)),
    isV4: isV4 || (address.isIPv4MappedAddress() && bits >= 96),
  };
}

function maskOf(bits: number): number {
  if (bits <= 0) return 0;
  return bits >= 32 ? -1 : -1 << (32 - bits);
}
