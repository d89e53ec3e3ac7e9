import { listTrustObstacles } from '../../../model/trust.ts';
import { change, clusterOf, type Decision } from './decision.ts';
import { ONLY_ROW, type ReadonlyState } from './state.ts';

export function isTrustDue(state: ReadonlyState): boolean {
  if (clusterOf(state).enforcesTrust) return false;
  return listTrustObstacles(state.rows('node'), false).length === 0;
}

/** No command reverts this. It keeps the cluster's version, so that a concurrent `swarm update` is not out of sequence. */
export function enforceTrust(state: ReadonlyState): Decision {
  const cluster = clusterOf(state);
  if (!isTrustDue(state)) return { id: cluster.id, changes: [] };
  const after = { ...cluster, enforcesTrust: true } as const;
  return { id: cluster.id, changes: [change(state, 'cluster', ONLY_ROW, after)] };
}
