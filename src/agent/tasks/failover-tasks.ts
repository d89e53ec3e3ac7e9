import type { Assignments } from '../../control/index.ts';
import type { DataClient } from '../../data-process/client.ts';
import { currentIdentityOf } from '../../data-process/namespaces.ts';
import type { FailoverTask } from '../../dataplane/host/index.ts';
import { readLabel } from '../../model/labels.ts';
import type { Labels } from '../../model/swarm-model.ts';
import type { EgressHooks } from './egress-tasks.ts';

interface FailoverTasksDependencies {
  readonly data: Pick<DataClient, 'set' | 'rows' | 'inherited' | 'call'>;
  /** Resolves when the data process has the rows. */
  apply(): Promise<void>;
  assignments(): Pick<Assignments, 'services' | 'tasks'>;
  addResolver(taskId: string): Promise<void>;
}

const hasFailover = (labels: Labels) => readLabel('shoal.egress', labels) === 'failover';
const hasOwnServers = ({ spec }: Assignments['tasks'][number]) =>
  Boolean(spec.container?.dns?.nameservers?.length);

/** Writes the rows `failover` from the label `shoal.egress`, on a node with uplinks (ADR 107). */
export class FailoverTasks implements EgressHooks {
  readonly #deps: FailoverTasksDependencies;
  /** All local tasks with egress, by ID. */
  readonly #namespaces = new Map<string, FailoverTask>();

  /** The previous agent's tasks stay on the active uplink while they wait to be adopted. */
  constructor(dependencies: FailoverTasksDependencies) {
    this.#deps = dependencies;
    for (const [id, row] of dependencies.data.inherited.of('failover')) {
      if (currentIdentityOf(row.netns) !== row.netnsId) continue;
      this.#namespaces.set(id, row);
      dependencies.data.set('failover', id, row);
    }
  }

  add(id: string, netns: string): void {
    const netnsId = currentIdentityOf(netns);
    if (netnsId === undefined) return;
    this.#namespaces.set(id, { netns, netnsId });
    this.update();
  }

  remove(id: string): void {
    const { data, apply } = this.#deps;
    this.#namespaces.delete(id);
    if (!data.rows.of('failover').has(id)) return;
    data.set('failover', id, undefined);
    void apply();
  }

  /** Follows the services' labels. The task of a removed service keeps its row while it stops. */
  update(): void {
    const { data, assignments, apply } = this.#deps;
    const { services, tasks } = assignments();
    const labelsById = new Map(services.map(({ id, labels }) => [id, labels]));
    const changes = tasks.flatMap(({ id, serviceId }) => {
      const labels = labelsById.get(serviceId);
      const row = labels && hasFailover(labels) ? this.#namespaces.get(id) : undefined;
      const isSame = JSON.stringify(row) === JSON.stringify(data.rows.of('failover').get(id));
      return labels === undefined || isSame ? [] : { id, row };
    });
    for (const { id, row } of changes) data.set('failover', id, row);
    if (changes.length > 0) void apply();
    for (const task of tasks)
      if (data.rows.of('failover').has(task.id) && !hasOwnServers(task))
        void this.#deps.addResolver(task.id);
  }

  /** Waits for the rules, so that they cover the first connection. Best effort: the task also runs without them. */
  async confirm(id: string): Promise<void> {
    const { data, apply } = this.#deps;
    if (!data.rows.of('failover').has(id)) return;
    await apply();
    await data.call('steerEgress').catch(() => {});
  }

  /** The labels at the task's creation count too, because its resolv.conf may name the resolver since then. */
  needsResolver(id: string): boolean {
    const { services, tasks } = this.#deps.assignments();
    const task = tasks.find((one) => one.id === id);
    if (task === undefined || hasOwnServers(task)) return false;
    const service = services.find((one) => one.id === task.serviceId);
    return hasFailover(task.serviceLabels) || hasFailover(service?.labels ?? {});
  }

  isRestricted(): boolean {
    return false;
  }
}
