import { groupBy } from '../../../../base/collections.js';
import type { NodeFacts } from './facts.js';
import { isAway } from './rule.js';

/** Commands accept this much of an id. */
const ID_CHARS = 12;

/**
 * Gives nodes with the same host name different names, as after a host was installed again. The answering node keeps the
 * name, or else the only one that is not away. The others get their id added, and commands that name them use the id.
 */
export function distinguishTwins(nodes: readonly NodeFacts[], selfId: string): NodeFacts[] {
  const byName = groupBy(nodes, ({ name }) => name);
  return nodes.map((node) => {
    const twins = byName.get(node.name) ?? [];
    if (twins.length < 2) return node;
    const living = twins.filter((one) => one.id === selfId || !isAway(one));
    const isOnly = living.length === 1 && living[0] === node;
    if (node.id === selfId || isOnly) return node;
    const isSuperseded = isAway(node) && living.some(({ address }) => address === node.address);
    return { ...node, name: `${node.name} (${node.id.slice(0, ID_CHARS)})`, isSuperseded };
  });
}
