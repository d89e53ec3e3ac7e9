import type { DetectedProblem } from '../../model/problem-codes.js';
import { createProblem } from '../../model/problem-texts.js';
import { listTrustObstacles } from '../../model/trust.js';
import type { SwarmView } from './swarm-view.js';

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
