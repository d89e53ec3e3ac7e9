import ipaddr from 'ipaddr.js';

/** The kernel's limit for a bridge. */
const PORTS_MAX = 1023;
/** Two addresses for each port. */
const PREFIX_BITS = 21;
/** The /16 blocks in which a subnet is sought: private ones, then those of RFC 2544, which the internet does not route. */
const BLOCKS = [...Array.from({ length: 14 }, (_, i) => `172.${31 - i}`), '198.19', '198.18'];
/** Default routes, and the halves into which VPNs divide them, name no particular network. */
const ROUTE_PREFIX_MIN = 8;

/** The same on all nodes, since it is masqueraded. */
const PREFIX6 = 'fd53:686f:616c:1::';
export const SUBNET6 = `${PREFIX6}/64`;
export const BRIDGE_ADDRESS6 = `${PREFIX6}1`;

const toNumber = (address: string) =>
  address.split('.').reduce((sum, byte) => sum * 256 + Number(byte), 0);
const toText = (value: number) => [24, 16, 8, 0].map((shift) => (value >>> shift) & 255).join('.');

function parse(cidr: string) {
  const [address = '', prefix = '32'] = cidr.split('/');
  const size = 2 ** (32 - Number(prefix));
  const value = toNumber(address);
  return { value, first: value - (value % size), size, prefixBits: Number(prefix) };
}

export function egressSubnet(cidr: string): string {
  const { first, prefixBits } = parse(cidr);
  return `${toText(first)}/${prefixBits}`;
}

export const SUBNET_WANTED = 'an IPv4 subnet from /16 to /28, such as 172.31.0.0/21';

export function isEgressSubnet(text: string): boolean {
  if (!ipaddr.IPv4.isValidCIDRFourPartDecimal(text) || egressSubnet(text) !== text) return false;
  const [address, prefixBits] = ipaddr.IPv4.parseCIDR(text);
  const isUnusable = ['unspecified', 'loopback', 'multicast'].includes(address.range());
  return prefixBits >= 16 && prefixBits <= 28 && !isUnusable;
}

/** The gateway has the first address, and the upper half holds the second addresses. */
export const portCountOf = (subnet: string) => Math.min(parse(subnet).size / 2 - 3, PORTS_MAX);

/** @param port 0 for the bridge. @returns With prefix length. */
export function addressOf(subnet: string, port: number): string {
  const { first, prefixBits } = parse(subnet);
  return `${toText(first + port + 1)}/${prefixBits}`;
}

export const address6Of = (port: number) => `${PREFIX6}${(port + 1).toString(16)}/64`;

/** @param used Addresses and subnets; IPv6 ones are ignored. @returns The first that overlaps the subnet. */
export function findOverlap(subnet: string, used: readonly string[]): string | undefined {
  const own = parse(subnet);
  return used.find((cidr) => {
    if (cidr.includes(':')) return false;
    const { first, size, prefixBits } = parse(cidr);
    return (
      prefixBits >= ROUTE_PREFIX_MIN && first < own.first + own.size && own.first < first + size
    );
  });
}

/** A whole /16 must be unused: a site that has part of one, such as a cloud's 172.31.0.0/16, has clients in the rest. */
export function chooseSubnet(used: readonly string[]): string | undefined {
  const block = BLOCKS.find((one) => findOverlap(`${one}.0.0/16`, used) === undefined);
  return block && `${block}.0.0/${PREFIX_BITS}`;
}
