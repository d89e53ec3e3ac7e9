import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';
import { listTrustObstacles } from '../../model/trust.ts';
import type { SwarmView } from './swarm-view.ts';

/** Only a manager names the nodes that hold enforcement back. */
export function describeTrust({ assignments, manager }: SwarmView) {
  const enforced = assignments.cluster.enforcesTrust === true;
  const obstacles = manager && listTrustObstacles(manager.nodes(), enforced);
  return { enforced, heldBackBy: obstacles?.map(({ description }) => description.hostname) };
}

export function findTrustGaps(swarm: SwarmView): DetectedProblem[] {
  const { enforced, heldBackBy: nodes = [] } = describeTrust(swarm);
  if (nodes.length === 0) return [];
  return [createProblem(enforced ? 'trust_incomplete/legacy' : 'trust_incomplete/off', { nodes })];
}
