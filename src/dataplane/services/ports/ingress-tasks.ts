import { setOrDelete } from '../../../base/collections.ts';
import { TaskSelection } from '../balance/task-selection.ts';
import type { IngressEndpoint } from './published-ports.ts';

type Selection = TaskSelection<IngressEndpoint>;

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
  readonly #selections = new Map<string, Selection>();
  readonly #changed = new Map<string, Selection>();

  /** `undefined` removes the endpoint. */
  set(key: string, endpoint: IngressEndpoint | undefined): void {
    this.#select(this.#endpoints.get(key), false);
    setOrDelete(this.#endpoints, key, endpoint);
    this.#select(endpoint, true);
  }

  all(): IngressEndpoint[] {
    return [...this.#selections.values()].flatMap((selection) =>
      selection.ids.flatMap((id) => endpointOf(selection, id)),
    );
  }

  takeChanges(): TasksChange[] {
    const changes: TasksChange[] = [];
    for (const [serviceId, selection] of this.#changed) {
      const ids = [...selection.takeChanged()];
      const removed = ids.filter((id) => !selection.isSelected(id));
      const set = ids.flatMap((id) => (selection.isSelected(id) ? endpointOf(selection, id) : []));
      changes.push({ serviceId, removed, set, refusedCount: selection.refusedCount });
      if (selection.ids.length === 0) this.#selections.delete(serviceId);
    }
    this.#changed.clear();
    return changes;
  }

  #select(endpoint: IngressEndpoint | undefined, isPresent: boolean): void {
    if (endpoint === undefined || endpoint.addresses.length === 0) return;
    const { serviceId, taskId } = endpoint;
    const selection = this.#selections.getOrInsertComputed(
      serviceId,
      (): Selection => new TaskSelection(),
    );
    selection.set(taskId, endpoint, isPresent);
    this.#changed.set(serviceId, selection);
  }
}

const endpointOf = (selection: Selection, id: string) => [...selection.endpointsOf(id)].slice(-1);
