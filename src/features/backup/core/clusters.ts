/** Decides which replicas may replicate one another's data, and therefore belong together in a backup and a restore. */
import { declaredClusterKey, deriveMemberKey } from '../../../model/cluster-members.ts';
import type { ServiceSpec } from '../../../model/service-model.ts';
import { keyOf, type ReplicaPlan } from './replicas.ts';

interface Saved {
  readonly item: string;
  readonly replica: { readonly service: string; readonly slot: number };
}

/**
 * Returns a key for each item that the members of its cluster share. Without the label, nothing tells a cluster from
 * independent replicas, so those of a replicated service count as one, and those of a global service do not.
 */
export function keyClusters(
  items: readonly Saved[],
  specs: readonly ServiceSpec[],
  rule: 'declared' | 'inferred',
): Map<string, string> {
  const byName = new Map(specs.map((spec) => [spec.name, spec]));
  return new Map(
    items.map(({ item, replica: { service, slot } }) => {
      const spec = byName.get(service);
      const inferred = spec && deriveMemberKey(spec);
      const undeclared = rule === 'declared' || slot === 0 ? item : (inferred ?? service);
      return [item, (spec && declaredClusterKey(spec)) ?? undeclared];
    }),
  );
}

export const APART_WARNING =
  "it was not copied at the same instant as the rest of its cluster, so a restored member may disagree with the others: check that their nodes are up, and run 'shoal backup run'";

/** As many copies as a node lets overlap. */
const JOINT_PER_NODE_MAX = 8;

/** Returns the declared clusters whose members are saved as copies of their files. */
export function listCopiedClusters(plans: readonly ReplicaPlan[], specs: readonly ServiceSpec[]) {
  const copied = plans.filter(
    ({ dump, replica }) => !dump && replica.sources.some(({ isInPlace }) => !isInPlace),
  );
  const keys = keyClusters(copied, specs, 'declared');
  const clusters = new Map<string | undefined, ReplicaPlan[]>();
  for (const plan of copied) clusters.getOrInsertComputed(keys.get(plan.item), () => []).push(plan);
  return clusters
    .values()
    .filter(({ length }) => length > 1)
    .toArray();
}

/** Members that share data would pause and resume each other's writers. */
export function canCopyJointly(members: readonly ReplicaPlan[]): boolean {
  const data = members.flatMap(({ nodeId, replica }) =>
    replica.sources.map(({ source }) => keyOf(nodeId, replica.runtime, source)),
  );
  const counts = new Map<string, number>();
  for (const { nodeId } of members) counts.set(nodeId, (counts.get(nodeId) ?? 0) + 1);
  return new Set(data).size === data.length && Math.max(...counts.values()) <= JOINT_PER_NODE_MAX;
}
