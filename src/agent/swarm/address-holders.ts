/**
 * Decides which node an underlay address stands for in the tables (ADR 101).
 *
 * Keys and detours are installed per address, and each node reports its own. A node that named another's address
 * would otherwise have that node's frames encrypted for itself. Honest nodes share addresses too: behind different
 * NATs, or after a host is reinstalled.
 */

/** Weakest first. `proven`: the node responds to probes at the address, or the address is derived from its id. */
const EVIDENCE = ['down', 'claimed', 'proven'] as const;

export interface AddressClaim {
  readonly node: string;
  readonly address: string;
  readonly evidence: (typeof EVIDENCE)[number];
}

/** Returns the node for each address. A holder loses its address only to better evidence. */
export function chooseHolders(
  claims: readonly AddressClaim[],
  before: ReadonlyMap<string, string>,
): Map<string, string> {
  const rankOf = ({ node, address, evidence }: AddressClaim) =>
    2 * EVIDENCE.indexOf(evidence) + Number(before.get(address) === node);
  const best = new Map<string, AddressClaim>();
  for (const claim of claims) {
    const rival = best.get(claim.address);
    if (rival === undefined || rankOf(claim) > rankOf(rival)) best.set(claim.address, claim);
  }
  return new Map(Array.from(best, ([address, { node }]) => [address, node]));
}
