/** Shoal's routing rules in the host's namespace have this order. */
const RANKS = { proxyReplies: 0, egressReplies: 1, localDelivery: 2, noForwarding: 3 } as const;
const RANK_COUNT = Object.keys(RANKS).length;
/** Shoal's rules come before those of VRFs (1000) and of Tailscale (5210). */
const FIRST_PRIORITY = 990;
/** Rules below this priority stay before Shoal's, so that an operator can have the last word. */
const OPERATOR_PRIORITIES = 10;

export type RulePriorities = Record<keyof typeof RANKS, number>;

/**
 * Shoal's rules precede all others, whose tables may have a route to any address. No fixed number can promise that:
 * the kernel puts a rule without a priority, such as those of wg-quick, before the lowest one.
 *
 * @param foreign The priorities of other programs' rules.
 */
export function rulePriorities(foreign: readonly number[]): RulePriorities {
  const first = foreign
    .filter((priority) => priority >= OPERATOR_PRIORITIES)
    .reduce((lowest, priority) => Math.min(lowest, priority - RANK_COUNT), FIRST_PRIORITY);
  const entries = Object.entries(RANKS).map(([name, rank]) => [name, first + rank]);
  return Object.fromEntries(entries) as RulePriorities;
}
