import ipaddr from 'ipaddr.js';
import { canonicalAddress } from '../base/ip-address.ts';
import type { Syntax } from './label-values.ts';

const SERVICE_ADDRESSES_MAX = 16;
export const SWARM_ADDRESSES_MAX = 256;

/** `link`: one node answers ARP and neighbour discovery. `routed`: all healthy nodes hold it for a routing daemon. */
export const ADDRESS_MODES = ['link', 'routed'] as const;
export type AddressMode = (typeof ADDRESS_MODES)[number];

/** The ranges are spelled out because stored labels must stay valid, and a library may change its own. */
const UNUSABLE = Object.entries({
  '0.0.0.0/8': 'not a unicast address',
  '224.0.0.0/3': 'not a unicast address',
  'ff00::/8': 'not a unicast address',
  '127.0.0.0/8': 'a loopback address',
  '::/127': 'a loopback or unspecified address',
  '169.254.0.0/16': 'a link-local address',
  'fe80::/10': 'a link-local address',
}).map(([cidr, reason]) => ({ range: ipaddr.parseCIDR(cidr), reason }));

const splitList = (text: string) => text.split(/[\s,]+/).filter((item) => item !== '');

function findFault(item: string): string | undefined {
  const [literal = '', prefix] = item.split('/');
  const address = literal.includes('%') ? undefined : canonicalAddress(literal);
  if (address === undefined) return undefined;
  if (prefix !== undefined) return `write ${address} without a prefix length`;
  const parsed = ipaddr.parse(address);
  const { reason } =
    UNUSABLE.find(({ range }) => range[0].kind() === parsed.kind() && parsed.match(range)) ?? {};
  return reason && `${address} is ${reason}: choose an unused address that clients can reach`;
}

/** The parsed addresses are canonical and distinct. */
export const FLOATING_ADDRESSES: Syntax<readonly string[]> = {
  wanted: `1 to ${SERVICE_ADDRESSES_MAX} IP addresses, such as 192.0.2.10,2001:db8::10`,
  parse(text) {
    const items = splitList(text);
    if (items.length === 0 || items.length > SERVICE_ADDRESSES_MAX) return undefined;
    const addresses = items.map((item) =>
      item.includes('%') || findFault(item) ? undefined : canonicalAddress(item),
    );
    return addresses.every((one) => one !== undefined) ? [...new Set(addresses)] : undefined;
  },
  explain: (text) => splitList(text).slice(0, SERVICE_ADDRESSES_MAX).map(findFault).find(Boolean),
};

/** Two services may publish one port if each has floating addresses, and they have none in common. */
export function canSharePort(
  a: readonly string[] | undefined,
  b: readonly string[] | undefined,
): boolean {
  return a !== undefined && b !== undefined && !a.some((address) => b.includes(address));
}

/** Returns `tcp/80`, or `tcp/80@192.0.2.10` with the first floating address. The key is unique on a node. */
export function portKeyOf(protocol: string, port: number, addresses?: readonly string[]): string {
  return `${protocol}/${port}${addresses === undefined ? '' : `@${addresses[0]}`}`;
}
