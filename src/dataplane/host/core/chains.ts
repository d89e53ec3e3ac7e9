/** Compares a chain with the lines that `iptables -S` prints for its table. */
import type { ChainItem } from './items.ts';

function rulesOf(chain: string, listing: readonly string[]): string[] {
  const head = `-A ${chain} `;
  return listing.flatMap((line) => (line.startsWith(head) ? line.slice(head.length) : []));
}

/** Returns the parent's jumps to the chain. */
const ownRules = ({ parent, name }: ChainItem, listing: readonly string[]) =>
  rulesOf(parent, listing).filter((rule) => rule === `-j ${name}`);

const isLog = (rule: string) => /(?:^| )-j (?:NF)?LOG(?: |$)/.test(rule);
const isAccept = (rule: string) => rule.endsWith('-j ACCEPT');

/** Oracle's and Red Hat's images end FORWARD with one of these, because a chain's policy cannot be REJECT. */
const STOCK_REJECTS = [
  '-j REJECT --reject-with icmp-host-prohibited',
  '-j REJECT --reject-with icmp6-adm-prohibited',
];

/** Returns whether a rule accepts new flows from any link, other than those to the bridges of Docker and libvirt. */
const acceptsFromAnyLink = (rule: string) =>
  isAccept(rule) && !/(?:^|[^!] )-i |-o (?:docker|br-|virbr)| RELATED,ESTABLISHED/.test(rule);

/**
 * Returns the parent's rules that precede a `last` jump. A stock REJECT counts as the policy, and so comes after the jump,
 * with the rules that log for it. But if the operator accepts selected traffic of tasks, it completes an allow list, and
 * the jump stays behind it, as it does behind any catch-all that the operator wrote.
 */
function rulesBefore(chain: ChainItem, listing: readonly string[]): string[] {
  const own = ownRules(chain, listing);
  const foreign = listing.filter(
    (line) =>
      !line.startsWith(`-A ${chain.name} `) &&
      !own.some((rule) => line === `-A ${chain.parent} ${rule}`),
  );
  const rules = rulesOf(chain.parent, foreign);
  const links = chain.rules.flatMap((rule) => /^-i \S+ /.exec(rule)?.[0] ?? []);
  const hasAllowList =
    rules.some(acceptsFromAnyLink) ||
    foreign.some(
      (line) =>
        links.some((link) => line.includes(link)) &&
        !isLog(line) &&
        !/ -j (?:DROP|REJECT)\b/.test(line),
    );
  const end = hasAllowList ? -1 : rules.findIndex((rule) => STOCK_REJECTS.includes(rule));
  if (end < 0) return rules;
  return rules.slice(0, rules.slice(0, end).findLastIndex((rule) => !isLog(rule)) + 1);
}

function isLast(chain: ChainItem, listing: readonly string[]): boolean {
  const at = rulesOf(chain.parent, listing).indexOf(`-j ${chain.name}`);
  const before = rulesBefore(chain, listing);
  return at <= before.length && before.slice(at).every(isAccept);
}

/**
 * Returns whether the chain and its jump are as wanted. A `first` jump may have rules before it: other programs also
 * insert theirs at the top, and would fight for the place.
 */
export function isChainInPlace(chain: ChainItem, listing: readonly string[]): boolean {
  const jump = `-j ${chain.name}`;
  return (
    ownRules(chain, listing).join('\n') === jump &&
    rulesOf(chain.name, listing).join('\n') === chain.rules.join('\n') &&
    (chain.position === 'first' || isLast(chain, listing))
  );
}

/** Returns input for `iptables-restore --noflush` that puts the chain in place, or removes it, in one step. */
export function chainScript(
  chain: ChainItem,
  listing: readonly string[],
  isWanted: boolean,
): string {
  const { table, parent, name, position, rules } = chain;
  const at = position === 'first' ? 0 : rulesBefore(chain, listing).length;
  const isAppended =
    position === 'last' && at === rulesOf(parent, listing).length - ownRules(chain, listing).length;
  const wanted = [
    ...rules.map((rule) => `-A ${name} ${rule}`),
    isAppended ? `-A ${parent} -j ${name}` : `-I ${parent} ${at + 1} -j ${name}`,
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
