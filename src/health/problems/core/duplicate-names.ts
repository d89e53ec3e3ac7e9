import { groupBy } from '../../../base/collections.ts';
import type { NodeFacts } from './facts.ts';
import { isUnreachable } from './rule.ts';

/** Commands accept this much of an id. */
const ID_CHARS = 12;

/**
 * Gives nodes with the same host name different names, as after a host was installed again. The answering node keeps the
 * name, or else the only one that is not unreachable. The others get their id added, and commands that name them use the id.
 */
export function disambiguateNodeNames(nodes: readonly NodeFacts[], selfId: string): NodeFacts[] {
  const byName = groupBy(nodes, ({ name }) => name);
  return nodes.map((node) => {
    const duplicates = byName.get(node.name) ?? [];
    if (duplicates.length < 2) return node;
    const living = duplicates.filter((one) => one.id === selfId || !isUnreachable(one));
    const isOnly = living.length === 1 && living[0] === node;
    if (node.id === selfId || isOnly) return node;
    const isSuperseded =
      isUnreachable(node) && living.some(({ address }) => address === node.address);
    return { ...node, name: `${node.name} (${node.id.slice(0, ID_CHARS)})`, isSuperseded };
  });
}
