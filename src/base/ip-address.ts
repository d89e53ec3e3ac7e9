import ipaddr from 'ipaddr.js';

const DOTTED_DECIMAL = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/;

/** Four decimal parts without leading zeros. Many times faster than the check of ipaddr.js. */
export function isDottedDecimal(text: string): boolean {
  return DOTTED_DECIMAL.test(text);
}

/**
 * The canonical text of an IP address, so that equal addresses are equal strings: IPv4 as four decimal parts, IPv6 as in
 * RFC 5952 with its zone. An IPv4-mapped IPv6 address, as dual-stack sockets report IPv4 peers, becomes the IPv4 address.
 *
 * @returns `undefined` if the text is not an address; abbreviated or octal IPv4 forms are not accepted.
 */
export function canonicalAddress(text: string): string | undefined {
  if (isDottedDecimal(text)) return text;
  if (!text.includes(':') || !ipaddr.IPv6.isValid(text)) return undefined;
  const parsed = ipaddr.IPv6.parse(text);
  return parsed.isIPv4MappedAddress()
    ? parsed.toIPv4Address().toString()
    : parsed.toRFC5952String();
}

/** The address without its zone, which has a meaning on one host only. */
export function withoutZone(address: string): string {
  return address.replace(/%.*/, '');
}

/** `10.0.1.5` for `10.0.1.5/24`. */
export function withoutPrefix(cidr: string): string {
  return cidr.replace(/\/.*/, '');
}

/** `10.0.1.0/24` for `10.0.1.5/24`. */
export function subnetOfCidr(cidr: string): string {
  const family = cidr.includes(':') ? ipaddr.IPv6 : ipaddr.IPv4;
  return `${family.networkAddressFromCIDR(cidr)}/${cidr.split('/')[1]}`;
}

/** Where a TCP server listens, as `net.Server.listen` takes it. */
export interface ListenAddress {
  readonly host: string;
  readonly port: number;
}

/** The last three carry IPv4 addresses of the internet. */
const PUBLIC_RANGES = ['unicast', '6to4', 'teredo', 'rfc6052'];

/**
 * Returns whether the internet routes the address. Those of carrier-grade NAT, which Tailscale uses too, are not public,
 * and nor are those for documentation and benchmarks.
 */
export function isPublicAddress(text: string): boolean {
  const address = canonicalAddress(text);
  return address !== undefined && PUBLIC_RANGES.includes(ipaddr.parse(address).range());
}

/** Says whether both are valid, and the address lies in the subnet. */
export function isInSubnet(address: string, cidr: string): boolean {
  if (!ipaddr.isValid(address) || !ipaddr.isValidCIDR(cidr)) return false;
  const [parsed, subnet] = [ipaddr.parse(address), ipaddr.parseCIDR(cidr)];
  return parsed.kind() === subnet[0].kind() && parsed.match(subnet);
}

/** Returns the number of leading bits that two addresses share; 0 unless both are valid and of one family. */
export function commonPrefixBits(a: string, b: string): number {
  if (!ipaddr.isValid(a) || !ipaddr.isValid(b)) return 0;
  const [first, second] = [ipaddr.parse(a).toByteArray(), ipaddr.parse(b).toByteArray()];
  if (first.length !== second.length) return 0;
  const at = first.findIndex((byte, i) => byte !== second[i]);
  if (at === -1) return 8 * first.length;
  return 8 * at + Math.clz32((first[at] as number) ^ (second[at] as number)) - 24;
}

/** Converts IPv4-mapped IPv6 addresses to IPv4. */
export function plainAddress(address: string | undefined): string {
  return (address ?? '').replace(/^::ffff:(?=\d+\.)/, '');
}
