import { MultiMap, setOrDelete } from '../../base/collections.ts';
import {
  type EndpointIdentity,
  isSuperseded,
  type TablesChange,
} from '../../dataplane/overlay/index.ts';
import type { IngressEndpoint } from '../../dataplane/services/index.ts';

export interface BackendRow extends IngressEndpoint {
  readonly identity?: EndpointIdentity;
}

/**
 * Selects the backends of published ports from the tasks on the ingress network. The record of a lost node's task can
 * outlast its address: a task is no backend while the tables give its MAC to another identity.
 */
export class IngressBackends {
  readonly #tasks = new Map<string, BackendRow>();
  readonly #selected = new Map<string, BackendRow>();
  readonly #idsByMac = new MultiMap<number, string>();
  readonly #changed = new Set<string>();

  /** `undefined` removes the task. */
  set(id: string, task: BackendRow | undefined): void {
    const before = this.#tasks.get(id);
    if (before === task) return;
    if (before?.identity) this.#idsByMac.set(before.identity.mac, id, false);
    if (task?.identity) this.#idsByMac.set(task.identity.mac, id, true);
    setOrDelete(this.#tasks, id, task);
    this.#changed.add(id);
  }

  remoteIdOf(taskId: string): string | undefined {
    for (const [id, task] of this.#selected) if (task.taskId === taskId && !task.isLocal) return id;
    return undefined;
  }

  /** Returns how the backends differ from those of the last call. */
  takeChanges({ tables, macs }: TablesChange) {
    for (const { mac } of macs) for (const id of this.#idsByMac.get(mac)) this.#changed.add(id);
    const changes = [...this.#changed].flatMap((id) => {
      const before = this.#selected.get(id);
      const task = this.#tasks.get(id);
      const after = task?.identity && isSuperseded(tables, task.identity) ? undefined : task;
      setOrDelete(this.#selected, id, after);
      return before === after ? [] : { id, after };
    });
    this.#changed.clear();
    return changes;
  }
}
