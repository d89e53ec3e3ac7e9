import { entryOf, setOrDelete } from '../../../base/collections.js';
import { TaskSelection } from '../balance/task-selection.js';
import type { IngressEndpoint } from './published-ports.js';

/** Changes some backends of all ports that a service publishes in ingress mode. */
export interface TasksChange {
  readonly serviceId: string;
  /** Task ids. */
  readonly removed: readonly string[];
  readonly set: readonly IngressEndpoint[];
  /** Counts the tasks beyond `BACKENDS_MAX`. */
  readonly refusedCount: number;
}

/**
 * Keeps the tasks on the ingress network, and reports the changes of the backends that `derivePublishedPorts` would
 * select.
 */
export class IngressTasks {
  readonly #endpoints = new Map<string, IngressEndpoint>();
  /** The key is the service id. */
  readonly #selections = new Map<string, TaskSelection<IngressEndpoint>>();
  readonly #changed = new Map<string, TaskSelection<IngressEndpoint>>();

  /** `undefined` removes the endpoint. */
  set(key: string, endpoint: IngressEndpoint | undefined): void {
    this.#select(this.#endpoints.get(key), false);
    setOrDelete(this.#endpoints, key, endpoint);
    this.#select(endpoint, true);
  }

  /** Returns one endpoint of each task. */
  all(): IngressEndpoint[] {
    return [...this.#selections.values()].flatMap((selection) =>
      endpointsOf(selection, selection.ids),
    );
  }

  takeChanges(): TasksChange[] {
    const changes: TasksChange[] = [];
    for (const [serviceId, selection] of this.#changed) {
      const ids = [...selection.takeChanged()];
      const removed = ids.filter((id) => !selection.isSelected(id));
      const set = endpointsOf(
        selection,
        ids.filter((id) => selection.isSelected(id)),
      );
      changes.push({ serviceId, removed, set, refusedCount: selection.refusedCount });
      if (selection.ids.length === 0) this.#selections.delete(serviceId);
    }
    this.#changed.clear();
    return changes;
  }

  #select(endpoint: IngressEndpoint | undefined, isPresent: boolean): void {
    if (endpoint === undefined || endpoint.addresses.length === 0) return;
    const { serviceId, taskId } = endpoint;
    const selection = entryOf(
      this.#selections,
      serviceId,
      () => new TaskSelection<IngressEndpoint>(),
    );
    selection.set(taskId, endpoint, isPresent);
    this.#changed.set(serviceId, selection);
  }
}

function endpointsOf(
  selection: TaskSelection<IngressEndpoint>,
  ids: readonly string[],
): IngressEndpoint[] {
  return ids.flatMap((id) => [...selection.endpointsOf(id)].slice(-1));
}
