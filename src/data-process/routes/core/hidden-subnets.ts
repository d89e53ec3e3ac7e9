import { isPrefixWithin } from '../../../model/network-route-syntax.ts';
import { familyOf, prefixBits } from './rows.ts';

/** A wider prefix, such as 10.0.0.0/8, is a summary. It is expected to contain overlays, and devices only in other parts. */
const SITE_BITS_MIN = { ip: 16, ip6: 48 };
/** Default routes, and the halves into which VPNs divide them, name no particular network. */
export const isDefaultPrefix = (prefix: string) => prefixBits(prefix) <= 3;

/**
 * Returns the parts of a routed prefix for which a namespace has a route that wins.
 *
 * @param others The destinations of the namespace's own routes.
 * @param bridgeSubnet It counts inside a summary too, because users do not know of it, and it can move elsewhere.
 */
export function findHiddenSubnets(
  prefix: string,
  others: readonly string[],
  bridgeSubnet: string | undefined,
): string[] {
  if (isDefaultPrefix(prefix)) return [];
  const isSummary = prefixBits(prefix) < SITE_BITS_MIN[familyOf(prefix)];
  const hidden: string[] = [];
  for (const other of others.toSorted((a, b) => prefixBits(a) - prefixBits(b))) {
    if ((isSummary && other !== bridgeSubnet) || !isPrefixWithin(other, prefix)) continue;
    if (!hidden.some((wider) => isPrefixWithin(other, wider))) hidden.push(other);
  }
  return hidden;
}
