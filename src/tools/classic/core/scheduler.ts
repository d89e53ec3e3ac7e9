import type { Prng } from '../../../base/prng.js';
import { filterNodes, type Requirements } from './filters.js';
import { type ClassicNode, reservedOf } from './node.js';

export const CLASSIC_STRATEGIES = ['spread', 'binpack', 'random'] as const;
export type ClassicStrategy = (typeof CLASSIC_STRATEGIES)[number];

/** Score of a resource that the container does not reserve. */
const SCORE_UNRESERVED = 100;
/** Score of a fully reserved node. */
const SCORE_FULL = 100;

interface Ranked<Node> {
  readonly node: Node;
  readonly weight: number;
  /** Random tie-breaker. */
  readonly lot: number;
}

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
  const preferred = chooseAmong(
    filterNodes(nodes, requirements, true),
    requirements,
    strategy,
    prng,
  );
  if (typeof preferred !== 'string') return preferred;
  return chooseAmong(filterNodes(nodes, requirements, false), requirements, strategy, prng);
}

function chooseAmong<Node extends ClassicNode>(
  nodes: readonly Node[] | string,
  requirements: Requirements,
  strategy: ClassicStrategy,
  prng: Prng,
): Node | string {
  if (typeof nodes === 'string') return nodes;
  // `nodes` is not empty: the filters return an error message instead.
  if (strategy === 'random') return nodes[prng.nextBelow(nodes.length)] as Node;
  const ranked: Ranked<Node>[] = [];
  for (const node of nodes) {
    const weight = weightOf(node, requirements);
    if (weight !== undefined) ranked.push({ node, weight, lot: prng.nextFloat() });
  }
  const direction = strategy === 'binpack' ? -1 : 1;
  const [best] = ranked.sort(
    (a, b) =>
      direction * (a.weight - b.weight) ||
      direction * (a.node.containers.length - b.node.containers.length) ||
      a.lot - b.lot,
  );
  return best?.node ?? 'no resources available to schedule container';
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
