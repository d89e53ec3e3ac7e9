/**
 * Derives the routing rules that let a route's `from` address leave by the interface that the host would use for it.
 *
 * The host routes a packet before it translates the source, so its rules for that address do not match. Each of them
 * is therefore repeated for the router namespace's address and the route's prefix, at the same priority.
 */
import ipaddr from 'ipaddr.js';
import { isInSubnet } from '../../../base/ip-address.ts';
import { EGRESS_BRIDGE } from '../../../dataplane/host/core/egress-items.ts';
import type { HostItem, RuleItem } from '../../../dataplane/host/core/items.ts';
import { isPrefixWithin } from '../../../model/network-route-syntax.ts';

export interface SourceRoute {
  /** The router namespace's address on the egress bridge. */
  readonly router: string;
  readonly prefix: string;
  readonly address: string;
  /** The narrower routes of the same router that have another source address, or none. */
  readonly holes: readonly string[];
}

type HostRule = Omit<RuleItem, 'kind'> & { readonly hasOtherSelectors?: true };

export function sourceRuleItems(
  { router, prefix, address, holes }: SourceRoute,
  hostRules: readonly HostRule[],
): HostItem[] {
  return hostRules
    .filter((rule) => selectsBySource(rule, address))
    .flatMap(({ isV6, priority, table, to = prefix, suppressPrefixLength }) => {
      if (table === undefined) return [];
      const common = [prefix, to].find(
        (one) => isPrefixWithin(one, prefix) && isPrefixWithin(one, to),
      );
      return (common ? subtract(common, holes) : []).map(
        (part): HostItem => ({
          kind: 'rule',
          isV6,
          priority,
          from: router,
          inputLink: EGRESS_BRIDGE,
          to: part,
          table,
          ...(suppressPrefixLength !== undefined && { suppressPrefixLength }),
        }),
      );
    });
}

/** Returns whether a rule matches all packets that the host sends from the address, up to their destination. */
function selectsBySource(rule: HostRule, address: string): boolean {
  const { from, inputLink, outputLink, markBits, hasOtherSelectors } = rule;
  if (from === undefined) return false;
  if (outputLink || markBits || hasOtherSelectors || (inputLink && inputLink !== 'lo'))
    return false;
  return from.includes('/') ? isInSubnet(address, from) : from === address;
}

/**
 * Returns the prefixes that cover `prefix` without the holes. A default prefix is always split: when it adds or deletes
 * a rule without a destination, the kernel takes any other destination for the same rule.
 */
function subtract(prefix: string, holes: readonly string[]): string[] {
  if (holes.some((hole) => isPrefixWithin(prefix, hole))) return [];
  const inner = holes.filter((hole) => isPrefixWithin(hole, prefix));
  const [first, bits] = ipaddr.parseCIDR(prefix);
  if (inner.length === 0 && bits > 0) return [prefix];
  const upper = first
    .toByteArray()
    .map((byte, i) => (i === bits >> 3 ? byte | (0x80 >> (bits & 7)) : byte));
  return [first, ipaddr.fromByteArray(upper)].flatMap((half) =>
    subtract(`${half}/${bits + 1}`, inner),
  );
}
