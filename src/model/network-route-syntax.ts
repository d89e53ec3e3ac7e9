/** The syntax of `shoal.routes`. */
import ipaddr from 'ipaddr.js';
import { canonicalAddress, isInSubnet } from '../base/ip-address.ts';
import { FLOATING_ADDRESSES } from './floating-addresses.ts';
import type { Syntax } from './label-values.ts';
import {
  GATEWAYS_PER_ROUTE_MAX,
  type NetworkRoute,
  ROUTES_PER_NETWORK_MAX,
} from './network-routes.ts';

const FORM = 'PREFIX via NODE... [from ADDRESS]';
const SELECTOR = /^\w[\w./-]{0,254}(?:=[\w./:@+-]{0,255})?$/;
const QUOTED_CHARS_MAX = 60;

const UNROUTABLE = Object.entries({
  '0.0.0.0/8': 'unspecified',
  '127.0.0.0/8': 'loopback',
  '169.254.0.0/16': 'link-local',
  '224.0.0.0/4': 'multicast',
  '255.255.255.255/32': 'broadcast',
  '::/127': 'loopback or unspecified',
  'fe80::/10': 'link-local',
  'ff00::/8': 'multicast',
});

interface Invalid {
  /** The cause and the remedy. */
  readonly error: string;
}

const quote = (text: string) =>
  `'${text.slice(0, QUOTED_CHARS_MAX).replace(/[^\x20-\x7e]/g, '?')}'`;

const prefixLengthOf = (cidr: string) => Number(cidr.split('/')[1]);

/** Returns whether `outer` contains every address of `inner`. */
export function isPrefixWithin(inner: string, outer: string): boolean {
  return (
    prefixLengthOf(inner) >= prefixLengthOf(outer) && isInSubnet(inner.split('/')[0] ?? '', outer)
  );
}

/** Returns the canonical form of a CIDR. An address without a length is a host route. */
export function parseRoutePrefix(text: string): { readonly prefix: string } | Invalid {
  const [, literal = '', length] = /^([\da-f:.]{2,45})(?:\/(0|[1-9]\d{0,2}))?$/i.exec(text) ?? [];
  const address = canonicalAddress(literal);
  const isV6 = literal.includes(':');
  const bitsMax = isV6 ? 128 : 32;
  const bits = Number(length ?? bitsMax);
  if (address === undefined || address.includes(':') !== isV6 || bits > bitsMax)
    return {
      error: `${quote(text)} is not a prefix: write a CIDR such as 192.168.1.0/24, or 0.0.0.0/0 for a default route`,
    };
  const first = (isV6 ? ipaddr.IPv6 : ipaddr.IPv4).networkAddressFromCIDR(`${address}/${bits}`);
  const prefix = `${canonicalAddress(first.toString())}/${bits}`;
  if (prefix !== `${address}/${bits}`)
    return {
      error: `${text} has host bits set: write ${prefix} for the subnet, or ${address}/${bitsMax} for one host`,
    };
  const [, kind] = UNROUTABLE.find(([range]) => isPrefixWithin(prefix, range)) ?? [];
  if (kind === undefined) return { prefix };
  return {
    error: `${prefix} has only ${kind} addresses, which gateways do not forward: use a routable unicast prefix`,
  };
}

function findSelectorError(prefix: string, via: readonly string[]): string | undefined {
  if (via.length > GATEWAYS_PER_ROUTE_MAX)
    return `the route to ${prefix} has more than ${GATEWAYS_PER_ROUTE_MAX} gateways: remove some`;
  if (via.includes('via'))
    return `the route to ${prefix} has 'via' twice: separate routes with commas`;
  const address = via.find((word) => canonicalAddress(word) !== undefined);
  if (address !== undefined)
    return `gateway ${quote(address)} is an address: name a node of the swarm that can reach ${prefix}`;
  const malformed = via.find((word) => !SELECTOR.test(word));
  return (
    malformed &&
    `${quote(malformed)} is not a gateway: write a node name, a node ID, or a node label as KEY=VALUE`
  );
}

function parseRoute(text: string): NetworkRoute | Invalid {
  const [destination = '', keyword, ...words] = text.split(/\s+/);
  const source = words.at(-2) === 'from' ? words.splice(-2)[1] : undefined;
  if (keyword !== 'via' || words.length === 0 || words.includes('from'))
    return { error: `${quote(text)} is not a route: write ${FORM}, with spaces between the nodes` };
  const parsed = parseRoutePrefix(destination);
  if ('error' in parsed) return parsed;
  const { prefix } = parsed;
  const via = [...new Set(words)];
  const error = findSelectorError(prefix, via);
  if (error !== undefined) return { error };
  if (source === undefined) return { prefix, via };
  const [address] = FLOATING_ADDRESSES.parse(source) ?? [];
  if (address !== undefined && address.includes(':') === prefix.includes(':'))
    return { prefix, via, address };
  return {
    error: `${quote(source)} cannot be the source address for ${prefix}: write a unicast IPv${prefix.includes(':') ? 6 : 4} address without a prefix length`,
  };
}

/** Never throws. An empty string declares no routes. */
export function parseRoutes(text: string): { readonly routes: readonly NetworkRoute[] } | Invalid {
  const items = text.split(/[,\r\n]/).flatMap((item) => item.trim() || []);
  if (items.length > ROUTES_PER_NETWORK_MAX)
    return {
      error: `a network has at most ${ROUTES_PER_NETWORK_MAX} routes: combine prefixes, or use another network`,
    };
  const routes: NetworkRoute[] = [];
  for (const item of items) {
    const route = parseRoute(item);
    if ('error' in route) return route;
    if (routes.some(({ prefix }) => prefix === route.prefix))
      return { error: `${route.prefix} has two routes: list all its gateways after one 'via'` };
    routes.push(route);
  }
  return { routes };
}

export function formatRoute({ prefix, via, address }: NetworkRoute): string {
  return `${prefix} via ${via.join(' ')}${address === undefined ? '' : ` from ${address}`}`;
}

export const NETWORK_ROUTES: Syntax<readonly NetworkRoute[]> = {
  wanted: 'routes of the form "192.168.1.0/24 via edge1 edge2"',
  parse(text) {
    const parsed = parseRoutes(text);
    return 'error' in parsed ? undefined : parsed.routes;
  },
  explain(text) {
    const parsed = parseRoutes(text);
    return 'error' in parsed ? parsed.error : undefined;
  },
  findCaveat(text) {
    const address = text
      .split(/[,\r\n]/)
      .map((route) => route.trim().split(/\s/)[0] ?? '')
      .find((prefix) => /(?:[.:]0|::)$/.test(prefix));
    if (address === undefined) return undefined;
    const [subnet, host] = address.includes(':') ? [64, 128] : [24, 32];
    return `the route to ${address} covers only that address: add a prefix length, such as /${subnet} for a subnet or /${host} for one host`;
  },
};
