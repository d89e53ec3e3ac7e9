import type { EgressHooks } from '../../../agent/tasks/egress-tasks.ts';
import type { Assignments } from '../../../control/index.ts';
import type { DataClient } from '../../../data-process/client.ts';
import { currentIdentityOf } from '../../../data-process/namespaces.ts';
import { readReach } from '../index.ts';

export interface TaskReachDependencies {
  readonly data: Pick<DataClient, 'set' | 'rows' | 'inherited' | 'call'>;
  /** Resolves when the data process has the rows. */
  apply(): Promise<void>;
  assignments(): Pick<Assignments, 'cluster' | 'services' | 'tasks'>;
}

/** Writes the rows `reach` for the local tasks on the egress bridge, from the label `shoal.reach`. */
export class TaskReach implements EgressHooks {
  readonly #deps: TaskReachDependencies;
  /** The key is the task id. */
  readonly #namespaces = new Map<string, { readonly netns: string; readonly netnsId: string }>();

  /** The tasks of the previous agent stay restricted while they wait to be adopted. */
  constructor(dependencies: TaskReachDependencies) {
    this.#deps = dependencies;
    for (const [id, row] of dependencies.data.inherited.of('reach')) {
      this.#namespaces.set(id, { netns: row.netns, netnsId: row.netnsId });
      dependencies.data.set('reach', id, row);
    }
  }

  add(id: string, netns: string): void {
    const netnsId = currentIdentityOf(netns);
    if (netnsId === undefined) return;
    this.#namespaces.set(id, { netns, netnsId });
    this.update([id]);
  }

  remove(id: string): void {
    this.#namespaces.delete(id);
    if (!this.#deps.data.rows.of('reach').has(id)) return;
    this.#deps.data.set('reach', id, undefined);
    void this.#deps.apply();
  }

  isRestricted(id: string): boolean {
    return this.#deps.data.rows.of('reach').has(id);
  }

  update(ids: readonly string[] = [...this.#namespaces.keys()]): void {
    if (ids.length === 0) return;
    const { data, assignments, apply } = this.#deps;
    const { cluster, services, tasks } = assignments();
    const tasksById = new Map<string, (typeof tasks)[number]>(tasks.map((one) => [one.id, one]));
    const labelsById = new Map(services.map(({ id, labels }) => [id, labels]));
    const changes = ids.flatMap((id) => {
      const [before, namespace] = [data.rows.of('reach').get(id), this.#namespaces.get(id)];
      const task = tasksById.get(id);
      const labels = task && labelsById.get(task.serviceId);
      // The task of a removed service keeps its rules while it stops.
      if (labels === undefined && before !== undefined)
        return currentIdentityOf(before.netns) === before.netnsId ? [] : { id, row: undefined };
      if (task === undefined || namespace === undefined) return [];
      const reach = readReach(labels ?? task.serviceLabels, cluster.policyLabels ?? {});
      const row = reach && { ...namespace, service: task.serviceName, ...reach };
      return JSON.stringify(row) === JSON.stringify(before) ? [] : { id, row };
    });
    for (const { id, row } of changes) data.set('reach', id, row);
    if (changes.length > 0) void apply();
  }

  async confirm(id: string): Promise<void> {
    const { data, apply } = this.#deps;
    const mode = data.rows.of('reach').get(id)?.mode;
    if (mode === undefined) return;
    await apply();
    const error = await data.call('restrictEgress');
    if (error !== undefined && mode === 'enforce')
      throw new Error(
        `the label shoal.reach cannot be enforced on this node, which needs nftables with the families inet and bridge: ${error}`,
      );
  }
}
