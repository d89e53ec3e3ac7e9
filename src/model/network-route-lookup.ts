import { isInSubnet } from '../base/ip-address.ts';
import { isPrefixWithin } from './network-route-syntax.ts';

/** Cloud metadata services would hand out the gateway's credentials, so a wider route does not include them. */
export const METADATA_PREFIXES = ['169.254.0.0/16', 'fd00:ec2::/64'];

/** Returns the route with the longest prefix that contains an address. */
export function findRouteTo<Route extends { readonly prefix: string }>(
  address: string,
  routes: readonly Route[],
): Route | undefined {
  const matches = routes.filter(({ prefix }) => isInSubnet(address, prefix));
  return matches.find((one) => matches.every(({ prefix }) => isPrefixWithin(one.prefix, prefix)));
}

export const isExcludedFromRoute = (address: string, prefix: string): boolean =>
  METADATA_PREFIXES.some((range) => isInSubnet(address, range) && !isPrefixWithin(prefix, range));
