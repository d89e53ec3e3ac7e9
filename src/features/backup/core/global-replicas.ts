/**
 * A global service has no pins, because each task stays on its node. If it has lasting data, backups treat each node on
 * which it has run as a replica, named `SERVICE.NODE_ID` like the task. A hostname would be easier
 * to read, but a replacement host would inherit it, and its empty backups would expire those of the lost node.
 */

import { attempt } from '../../../base/attempt.ts';
import { compareText } from '../../../base/collections.ts';
import type { ItemState } from '../../../model/backup/state.ts';
import { listData, type Pin, withImageVolumes } from '../../../model/pins.ts';
import type {
  Mount,
  ServiceObject,
  ServiceSpec,
  TaskObject,
} from '../../../model/service-model.ts';
import type { NodeObject, TaskId } from '../../../model/swarm-model.ts';
import { expandContainer } from '../../../model/templates.ts';

type Node = Pick<NodeObject, 'id'> & {
  readonly description: Pick<NodeObject['description'], 'hostname' | 'os' | 'architecture'>;
};

export interface PlacementState {
  tasksOfService(id: string): readonly TaskObject[];
  node(id: string): Node | undefined;
  isAllowed(nodeId: string, task: ServiceSpec['task']): boolean;
}

export interface GlobalReplica {
  readonly item: string;
  /** It is not stored, and has no claims. */
  readonly pin: Pin;
  /** The service's spec, with the mounts that it has on this node. */
  readonly spec: ServiceSpec;
}

export const isSavedPerNode = ({ spec, lastingData }: ServiceObject): boolean =>
  spec.mode.kind.startsWith('global') && lastingData !== undefined;

/** Expands the templates that have the same result for all tasks on the node. */
export function expandForNode({ id, spec }: ServiceObject, node: Node): ServiceSpec {
  const { container } = spec.task;
  const expand = (mount: Mount, taskId: string) => {
    const task = {
      id: taskId.repeat(25) as TaskId,
      serviceId: id,
      serviceName: spec.name,
      serviceLabels: spec.labels,
      slot: 0,
      nodeId: node.id,
      spec: { container: { image: container.image, mounts: [mount] } },
    };
    return attempt(() => expandContainer(task, { ...node.description, id: node.id }))?.mounts?.[0]
      ?.source;
  };
  const mounts = (container.mounts ?? []).map((mount) => {
    if (!mount.source?.includes('{{')) return mount;
    const source = expand(mount, 'a');
    return source !== undefined && source === expand(mount, 'b') ? { ...mount, source } : mount;
  });
  return { ...spec, task: { ...spec.task, container: { ...container, mounts } } };
}

/** A replica outlasts its tasks, as on a drained node. It ends when the node is removed, or the constraints exclude it. */
export function listGlobalReplicas(
  state: PlacementState,
  service: ServiceObject,
  items: readonly ItemState[],
): GlobalReplica[] {
  if (!isSavedPerNode(service)) return [];
  const prefix = `${service.spec.name}.`;
  const started = state
    .tasksOfService(service.id)
    .filter(
      ({ runningAtMs, status }) =>
        runningAtMs !== undefined || ['running', 'complete'].includes(status.state),
    )
    .flatMap(({ nodeId }) => nodeId ?? []);
  const saved = items.flatMap(({ item, success }) =>
    success && item.startsWith(prefix) ? item.slice(prefix.length) : [],
  );
  return [...new Set([...started, ...saved])]
    .sort(compareText)
    .flatMap((id) => describeGlobalReplica(state, service, id) ?? []);
}

/** Returns `undefined` if the service cannot run on that node. */
export function describeGlobalReplica(
  state: PlacementState,
  service: ServiceObject,
  nodeId: string,
): GlobalReplica | undefined {
  const node = state.node(nodeId);
  if (node === undefined || !state.isAllowed(nodeId, service.spec.task)) return undefined;
  const { imageVolumes = [] } =
    state
      .tasksOfService(service.id)
      .filter((task) => task.nodeId === nodeId && task.status.data?.imageVolumes)
      .sort((a, b) => b.createdAtMs - a.createdAtMs)[0]?.status.data ?? {};
  const spec = withImageVolumes(expandForNode(service, node), { imageVolumes });
  const { hostname } = node.description;
  const pin = { slot: 0, nodeId: node.id, hostname, data: listData(spec, 0), version: 0 };
  return { item: `${spec.name}.${nodeId}`, pin, spec };
}
