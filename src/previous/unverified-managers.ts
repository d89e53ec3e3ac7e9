import { generationOf } from '../model/protocol-version.ts';
import type { ClusterObject, NodeObject } from '../model/swarm-model.ts';

/**
 * Returns whether an upgraded manager must not issue grants yet. Managers of 0.9 issue none until the cluster's row has
 * `enforcesTrust`, which one old node that is switched off holds back. If the upgraded ones began alone, their nodes would
 * reject the endpoints of all other nodes. The migration leaves that field in the row for this purpose.
 */
export function awaitsUpgradedManagers(
  cluster: ClusterObject,
  nodes: Iterable<NodeObject>,
): boolean {
  if ('enforcesTrust' in cluster) return false;
  return Iterator.from(nodes).some(
    ({ manager, state, description }) =>
      manager !== undefined && state !== 'down' && generationOf(description) !== 'current',
  );
}
