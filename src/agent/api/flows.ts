import type { FlowsAnswer, FlowsQuery } from '../../api/index.ts';
import { decodeEndpointRecord } from '../../dataplane/overlay/index.ts';
import { slotName } from '../../model/service-model.ts';
import type { NodeId } from '../../model/swarm-model.ts';
import type { SwarmView } from '../swarm/swarm-view.ts';

/** Lists the open flows of this node's published ports, with the names of their tasks. */
export async function listFlows(
  swarm: SwarmView<'granted' | 'ingress'>,
  { service, limit }: FlowsQuery,
): Promise<FlowsAnswer> {
  const { total, flows } = await swarm.ingress.flows(service, limit);
  const names = flows.length === 0 ? undefined : nameTasks(swarm);
  return {
    total,
    flows: flows.map((flow) => {
      const taskName = names?.get(flow.taskId ?? '');
      return { ...flow, ...(taskName !== undefined && { taskName }) };
    }),
  };
}

/** A worker knows the tasks of other nodes only by their endpoint records. */
function nameTasks({ assignments, granted }: SwarmView<'granted'>): Map<string, string> {
  const hostnames = new Map<string, string>(
    assignments.nodes.map((node) => [node.id, node.hostname]),
  );
  const name = (serviceName: string, slot: number, node = '') =>
    slotName({ serviceName, slot, nodeId: (hostnames.get(node) ?? node) as NodeId });
  const names = new Map<string, string>(
    assignments.tasks.map(({ id, serviceName, slot, nodeId }) => [
      id,
      name(serviceName, slot, nodeId),
    ]),
  );
  const ingress = assignments.networks.find(({ spec }) => spec.ingress);
  for (const { owner, value } of ingress ? granted.records.entries(ingress.id) : []) {
    const { service } = decodeEndpointRecord(value) ?? {};
    if (service !== undefined) names.set(service.taskId, name(service.name, service.slot, owner));
  }
  return names;
}
