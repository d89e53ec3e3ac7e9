/** Compares a chain with the lines that `iptables -S` prints for its table. */
import type { ChainItem } from './items.js';

function rulesOf(chain: string, listing: readonly string[]): string[] {
  const head = `-A ${chain} `;
  return listing.flatMap((line) => (line.startsWith(head) ? line.slice(head.length) : []));
}

/**
 * Returns the rules of the parent that are Shoal's. An earlier release wrote all of its rules; some of them alone are
 * the operator's.
 */
function ownRules({ parent, name, replaces = [] }: ChainItem, listing: readonly string[]) {
  const rules = rulesOf(parent, listing);
  const former = replaces.every((rule) => rules.includes(rule)) ? replaces : [];
  return rules.filter((rule) => rule === `-j ${name}` || former.includes(rule));
}

/**
 * Returns whether the chain and its jump are as wanted. A `first` jump may have rules before it: other programs also
 * insert theirs at the top, and would fight for the place.
 */
export function isChainInPlace(chain: ChainItem, listing: readonly string[]): boolean {
  const jump = `-j ${chain.name}`;
  const siblings = rulesOf(chain.parent, listing);
  const later = chain.position === 'last' ? siblings.slice(siblings.indexOf(jump) + 1) : [];
  return (
    ownRules(chain, listing).join('\n') === jump &&
    rulesOf(chain.name, listing).join('\n') === chain.rules.join('\n') &&
    later.every((rule) => rule.endsWith('-j ACCEPT'))
  );
}

/** Returns input for `iptables-restore --noflush` that puts the chain in place, or removes it, in one step. */
export function chainScript(
  chain: ChainItem,
  listing: readonly string[],
  isWanted: boolean,
): string {
  const { table, parent, name, position, rules } = chain;
  const wanted = [
    ...rules.map((rule) => `-A ${name} ${rule}`),
    `${position === 'first' ? '-I' : '-A'} ${parent} -j ${name}`,
  ];
  return [
    `*${table}`,
    // Declaring a chain empties it.
    `:${name} - [0:0]`,
    ...ownRules(chain, listing).map((rule) => `-D ${parent} ${rule}`),
    ...(isWanted ? wanted : [`-X ${name}`]),
    'COMMIT\n',
  ].join('\n');
}

export function hasTraces(chain: ChainItem, listing: readonly string[]): boolean {
  return listing.includes(`-N ${chain.name}`) || ownRules(chain, listing).length > 0;
}

/** Returns the bridges of Docker's networks, from the rules that lead to their published ports. */
export function dockerBridges(listing: readonly string[]): string[] {
  return listing.flatMap((line) => /^-A \S+ -o (\S+) -j DOCKER$/.exec(line)?.[1] ?? []);
}
