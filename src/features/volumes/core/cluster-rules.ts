/** Checks where the members of declared clusters run. */
import { groupBy } from '../../../base/collections.ts';
import { type RuleContext, serviceRule } from '../../../health/problems/core/rule.ts';
import { type ClusterState, describeCluster } from '../../../model/cluster-state.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { slotName } from '../../../model/service-model.ts';

const createProblem = defineProblems({
  cluster_colocated: (f: { members: readonly string[]; size: number; node: string }) => ({
    text: `${f.members.length} of the ${f.size} members of a cluster run on ${f.node}, so one failure takes the majority`,
    evidence: [f.members.join(', ')],
    remedy: `give each member a node of its own: stop one, and run 'shoal volume move ${f.members.at(-1)} NODE'`,
  }),
});

export function findCluster(
  { services, nodeById }: RuleContext,
  serviceId: string,
): ClusterState | undefined {
  const find = (id: string) => services.find((one) => one.id === id);
  const store = {
    services: () => services.flatMap(({ stored }) => stored ?? []),
    tasksOfService: (id: string) => find(id)?.tasks ?? [],
    node: (id: string) => nodeById.get(id),
  };
  return describeCluster(store, find(serviceId));
}

/** Reports each cluster once, for the first of its services. */
export const colocatedMembers = serviceRule(({ id, name, labels }, context) => {
  const cluster = 'shoal.cluster' in labels ? findCluster(context, id) : undefined;
  if (cluster?.services[0] !== name) return undefined;
  const { size, majority, serving } = cluster;
  const [nodeId = '', tasks = []] =
    groupBy(serving, (task) => task.nodeId)
      .entries()
      .find(([, { length }]) => length > 1 && size - length < majority) ?? [];
  const node = context.nodeById.get(nodeId)?.name;
  if (node === undefined) return undefined;
  return {
    ...createProblem('cluster_colocated', { members: tasks.map(slotName).sort(), size, node }),
    // With one node, the user has no choice.
    ...(context.nodes.length === 1 && { severity: 'note' as const }),
  };
});
