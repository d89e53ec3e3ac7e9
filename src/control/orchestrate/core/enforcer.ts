import { addCount } from '../../../base/collections.ts';
import { fitsPlacement } from '../../../model/constraint.ts';
import { isUnplugged, listReservedUnits } from '../../../model/devices.ts';
import { readLabel } from '../../../model/labels.ts';
import { compareTaskStates, isTerminal, type TaskObject } from '../../../model/service-model.ts';
import { isAtSite } from '../../../model/sites.ts';
import type { GenericResource, NodeObject, TaskId } from '../../../model/swarm-model.ts';
import { isTrustedWith } from '../../../model/untrusted.ts';
import { findReplacedInPlace } from '../../../model/updates/switchover.ts';
import { isActive } from './node-load.ts';
import { readsOtherVolume } from './readers.ts';
import { lacksShare } from './shares.ts';
import { hasStarted } from './task-state.ts';
import type { View } from './view.ts';

/**
 * Tasks that violate the constraints, lack a device or exceed the resources of their node after it changed; newer
 * tasks are rejected first. A task that has started keeps its mounts, so a lost share affects only the others.
 */
export function noncompliantTasks(view: View, node: NodeObject): readonly TaskId[] {
  // Tasks on a paused node keep running, unless it has left their site: they would keep that site's secrets there.
  if (node.spec.availability === 'pause')
    return [...view.tasksOnNode(node.id)].flatMap((task) =>
      isOnNode(task) && hasLeftSite(view, node, task) ? task.id : [],
    );
  // Draining stops all tasks anyway.
  if (node.spec.availability !== 'active') return [];
  const { description } = node;
  let { nanoCpus, memoryBytes } = description;
  const free = new Map(description.genericResources?.map(toAmount));
  const rejected: TaskId[] = [];
  const tasks = [...view.tasksOnNode(node.id)].filter(isOnNode);
  tasks.sort((a, b) => a.createdAtMs - b.createdAtMs || a.version - b.version);
  // The scheduler has made room for a successor by taking its predecessor out.
  const replaced = new Set(tasks.map(findReplacedInPlace));
  for (const task of tasks) {
    const isReplaced = replaced.has(task.id);
    // The service's present constraints: changing only these does not replace its tasks.
    const present = view.service(task.serviceId)?.spec.task ?? task.spec;
    const reserved = isReplaced ? {} : (task.spec.resources?.reservations ?? {});
    const { nanoCpus: cpus = 0, memoryBytes: bytes = 0 } = reserved;
    const units = listReservedUnits(task);
    const wanted = (task.assignedResources ?? [])
      .filter(({ value }) => !isReplaced && !units.includes(`${value}`))
      .map(toAmount);
    if (
      !(fitsPlacement(node, present.placement) || awaitsTurn(view, node, task)) ||
      !isTrustedWith(node, present, task.serviceLabels) ||
      isUnplugged(node, task.spec) ||
      (!hasStarted(task) && lacksShare(view, node, task)) ||
      readsOtherVolume(view, node, task) ||
      cpus > nanoCpus ||
      bytes > memoryBytes ||
      wanted.some(([key, amount]) => (free.get(key) ?? 0) < amount)
    ) {
      rejected.push(task.id);
      continue;
    }
    nanoCpus -= cpus;
    memoryBytes -= bytes;
    for (const [key, amount] of wanted) addCount(free, key, -amount);
  }
  return rejected;
}

/** New constraints are an update, which moves the members of a declared cluster in turn. */
const awaitsTurn = (view: View, node: NodeObject, task: TaskObject) =>
  task.slot > 0 &&
  readLabel('shoal.cluster', view.service(task.serviceId)?.spec.labels ?? {}) !== undefined &&
  fitsPlacement(node, task.spec.placement);

function hasLeftSite(view: View, node: NodeObject, { serviceId }: TaskObject): boolean {
  const site = readLabel('shoal.site', view.service(serviceId)?.spec.labels ?? {});
  return site !== undefined && !isAtSite(node.spec.labels, site);
}

function isOnNode(task: TaskObject): boolean {
  const { state } = task.status;
  return isActive(task) && !isTerminal(state) && compareTaskStates(state, 'assigned') >= 0;
}

/** A named resource exists once. */
const toAmount = ({ kind, name, value }: GenericResource): [key: string, amount: number] =>
  kind === 'named' ? [`${kind} ${name}=${value}`, 1] : [`${kind} ${name}`, value];
