import { randomInt } from 'node:crypto';
import { spreadSample } from '../../../../model/sample.js';
import type { Problem } from '../../problems/index.js';
import type { SwarmMember } from './nodes.js';

/** The probes grow with the square of the nodes: this many send 70 MB. */
const SAMPLED = 32;

/** In a large swarm it takes this node, the managers, some nodes that have problems, and others that differ in each run. */
export function sampleNodes(
  nodes: SwarmMember[],
  problems: readonly Pick<Problem, 'nodes'>[],
): SwarmMember[] {
  if (nodes.length <= SAMPLED) return nodes;
  const up = nodes.filter(({ state, isSelf }) => state === 'ready' || isSelf);
  const named = new Set(problems.flatMap((problem) => problem.nodes));
  const sample = new Set([
    ...up.filter(({ isSelf, role }) => isSelf || role === 'manager'),
    ...spreadSample(
      up.filter(({ hostname }) => named.has(hostname)),
      SAMPLED / 2,
    ),
  ]);
  const others = up.filter((node) => !sample.has(node) && !node.isMetered);
  for (const node of spreadSample(others, SAMPLED - sample.size, randomInt(nodes.length)))
    sample.add(node);
  return nodes.filter((node) => sample.has(node));
}
