/** Keeps a replica off the nodes that lack its shared storage, where it would start on an empty local directory. */

import type { ServiceObject, TaskObject } from '../../../model/service-model.ts';
import { listRequiredShares, mayHaveShare } from '../../../model/shared-storage.ts';
import type { NodeObject } from '../../../model/swarm-model.ts';
import { writeObstacle } from '../../../model/task-reasons.ts';
import type { Filter } from './filters.ts';
import type { View } from './view.ts';

export type ShareView = Pick<View, 'service' | 'nodes' | 'pinsOf' | 'tasksOfService'>;

function listRequired(view: ShareView, task: TaskObject): readonly string[] {
  const service: ServiceObject | undefined = view.service(task.serviceId);
  if (service === undefined || !task.spec.container.mounts?.length) return [];
  const { placement } = service.spec.task;
  const spec = { ...service.spec, task: { ...task.spec, ...(placement && { placement }) } };
  return listRequiredShares(spec, task.slot, {
    nodes: () => view.nodes(),
    pins: view.pinsOf(spec.name),
    tasks: view.tasksOfService(service.id),
  });
}

export const listShareFilters = (view: ShareView, task: TaskObject): Filter[] =>
  listRequired(view, task).map((name) => ({
    fits: ({ node }) => mayHaveShare(node, name),
    explain: writeObstacle('share', { name }),
  }));

export const lacksShare = (view: ShareView, node: NodeObject, task: TaskObject): boolean =>
  listRequired(view, task).some((place) => !mayHaveShare(node, place));
