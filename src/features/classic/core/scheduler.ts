import type { Prng } from '../../../base/prng.ts';
import type { ClassicStrategy } from '../../../model/classic.ts';
import { filterNodes, type Requirements } from './filters.ts';
import { type ClassicNode, reservedOf } from './node.ts';

/** Score of a resource that the container does not reserve. */
const SCORE_UNRESERVED = 100;
/** Score of a fully reserved node. */
const SCORE_FULL = 100;

/**
 * Chooses the node for a new container: filters nodes, then applies the strategy. Preferences count only
 * if some node satisfies them.
 *
 * @returns The classic Swarm's error message if there is no such node.
 */
export function chooseNode<Node extends ClassicNode>(
  nodes: readonly Node[],
  requirements: Requirements,
  strategy: ClassicStrategy,
  prng: Prng,
): Node | string {
  if (nodes.length === 0) return 'No nodes available in the cluster';
  const choose = (isSoft: boolean): Node | string => {
    const left = filterNodes(nodes, requirements, isSoft);
    if (typeof left === 'string') return left;
    // `left` is not empty: the filters return an error message instead.
    if (strategy === 'random') return left[prng.nextBelow(left.length)] as Node;
    const ranked = left.flatMap((node) => {
      const weight = weightOf(node, requirements);
      // The lot breaks ties.
      return weight === undefined ? [] : { node, weight, lot: prng.nextFloat() };
    });
    const direction = strategy === 'binpack' ? -1 : 1;
    const [best] = ranked.sort(
      (a, b) =>
        direction * (a.weight - b.weight) ||
        direction * (a.node.containers.length - b.node.containers.length) ||
        a.lot - b.lot,
    );
    return best?.node ?? 'no resources available to schedule container';
  };
  const preferred = choose(true);
  return typeof preferred === 'string' ? choose(false) : preferred;
}

/** How full the node would be; `undefined` if the container does not fit. */
function weightOf(node: ClassicNode, requirements: Requirements): number | undefined {
  const reserved = reservedOf(node);
  const cpu = scoreOf(requirements.cpus, reserved.cpus, node.cpus);
  const memory = scoreOf(requirements.memoryBytes, reserved.memoryBytes, node.memoryBytes);
  return cpu > SCORE_FULL || memory > SCORE_FULL ? undefined : cpu + memory;
}

function scoreOf(requested: number, reserved: number, total: number): number {
  if (requested <= 0) return SCORE_UNRESERVED;
  return total <= 0 ? Number.POSITIVE_INFINITY : ((reserved + requested) * 100) / total;
}
