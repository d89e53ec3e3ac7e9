import type { Assignments } from '../../control/index.ts';
import type { DataClient } from '../../data-process/client.ts';
import { currentIdentityOf } from '../../data-process/namespaces.ts';
import type { EgressHooks } from './egress-tasks.ts';

interface UdpServersDependencies {
  readonly data: Pick<DataClient, 'set' | 'rows' | 'inherited' | 'call'>;
  readonly gossipPort: number;
  /** Resolves when the data process has the rows. */
  apply(): Promise<void>;
  assignments(): Pick<Assignments, 'cluster' | 'services' | 'tasks'>;
}

/** Writes the rows `udpServers`, so that tasks can send from their published UDP ports (ADR 89). */
export class UdpServers implements EgressHooks {
  readonly #deps: UdpServersDependencies;

  /** The previous agent's tasks keep their ports while they wait to be adopted. */
  constructor(dependencies: UdpServersDependencies) {
    this.#deps = dependencies;
    for (const [id, row] of dependencies.data.inherited.of('udpServers'))
      if (currentIdentityOf(row.netns) === row.netnsId)
        dependencies.data.set('udpServers', id, row);
  }

  add(taskId: string, netns: string): void {
    const { data, gossipPort, assignments, apply } = this.#deps;
    const { cluster, services, tasks } = assignments();
    const task = tasks.find(({ id }) => id === taskId);
    // 0 stands for a port that the node chooses later.
    const excluded = [0, gossipPort, cluster.dataPathPort];
    const ports = (task?.ports ?? []).filter(
      ({ protocol, publishedPort = 0 }) => protocol === 'udp' && !excluded.includes(publishedPort),
    );
    if (task === undefined || ports.length === 0) return;
    const { serviceId } = task;
    // The outgoing address may not be one of the port's. Managers also set this label for floating addresses.
    const isBound = services.some(({ id, labels }) => id === serviceId && 'shoal.bind' in labels);
    const netnsId = currentIdentityOf(netns);
    if (isBound || netnsId === undefined) return;
    data.set('udpServers', taskId, { taskId, serviceId, netns, netnsId, ports });
    void apply();
  }

  remove(taskId: string): void {
    const { data, apply } = this.#deps;
    if (!data.rows.of('udpServers').has(taskId)) return;
    data.set('udpServers', taskId, undefined);
    void apply();
  }

  /** Waits for the rules, so that they cover the first datagram. Best effort: the task also works without them. */
  async confirm(taskId: string): Promise<void> {
    const { data, apply } = this.#deps;
    if (!data.rows.of('udpServers').has(taskId)) return;
    await apply();
    await data.call('mapSourcePorts').catch(() => {});
  }

  isRestricted(): boolean {
    return false;
  }
}
