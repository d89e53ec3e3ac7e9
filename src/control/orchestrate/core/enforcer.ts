import { isUnplugged, listReservedUnits } from '../../../model/devices.js';
import { compareTaskStates, isTerminal, type TaskObject } from '../../../model/service-model.js';
import type { GenericResource, NodeObject, TaskId } from '../../../model/swarm-model.js';
import { isActive } from './node-load.js';
import { satisfiesAll } from './outdated.js';
import type { View } from './view.js';

/**
 * Tasks that violate the constraints, lack a device or exceed the resources of their node after it changed; newer
 * tasks are rejected first.
 */
export function noncompliantTasks(view: View, node: NodeObject): readonly TaskId[] {
  // Draining stops all tasks anyway, and tasks on a paused node keep running.
  if (node.spec.availability !== 'active') return [];
  const { description } = node;
  let { nanoCpus, memoryBytes } = description;
  const generic = new GenericResources(description.genericResources ?? []);
  const rejected: TaskId[] = [];
  const tasks = [...view.tasksOnNode(node.id)].filter(isOnNode);
  tasks.sort((a, b) => a.createdAtMs - b.createdAtMs || a.version - b.version);
  for (const task of tasks) {
    // The service's present constraints: changing only these does not replace its tasks.
    const { placement } = view.service(task.serviceId)?.spec.task ?? task.spec;
    const constraints = placement?.constraints ?? [];
    const reserved = task.spec.resources?.reservations ?? {};
    const { nanoCpus: cpus = 0, memoryBytes: bytes = 0 } = reserved;
    const units = listReservedUnits(task);
    const resources = (task.assignedResources ?? []).filter(
      ({ value }) => !units.includes(`${value}`),
    );
    if (
      !satisfiesAll(node, constraints) ||
      isUnplugged(node, task.spec) ||
      cpus > nanoCpus ||
      bytes > memoryBytes ||
      !generic.take(resources)
    ) {
      rejected.push(task.id);
      continue;
    }
    nanoCpus -= cpus;
    memoryBytes -= bytes;
  }
  return rejected;
}

function isOnNode(task: TaskObject): boolean {
  const { state } = task.status;
  return isActive(task) && !isTerminal(state) && compareTaskStates(state, 'assigned') >= 0;
}

/** Generic resources of a node that are not reserved yet. */
class GenericResources {
  readonly #named = new Set<string>();
  readonly #discrete = new Map<string, number>();

  constructor(resources: readonly GenericResource[]) {
    for (const resource of resources) {
      if (resource.kind === 'named') this.#named.add(`${resource.name}=${resource.value}`);
      else this.#discrete.set(resource.name, resource.value);
    }
  }

  take(wanted: readonly GenericResource[]): boolean {
    const has = wanted.every((want) =>
      want.kind === 'named'
        ? this.#named.has(`${want.name}=${want.value}`)
        : (this.#discrete.get(want.name) ?? 0) >= want.value,
    );
    if (!has) return false;
    for (const want of wanted) {
      if (want.kind === 'named') this.#named.delete(`${want.name}=${want.value}`);
      else this.#discrete.set(want.name, (this.#discrete.get(want.name) ?? 0) - want.value);
    }
    return true;
  }
}
