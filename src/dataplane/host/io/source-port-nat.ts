import { attempt } from '../../../base/attempt.ts';
import { OperationQueue } from '../../../base/io/operation-queue.ts';
import { netnsIdentity } from '../../io/index.ts';
import { sourcePortTable } from '../core/source-port-items.ts';
import type { UdpServer } from '../core/source-ports.ts';
import type { EgressBridge } from './egress-bridge.ts';
import type { HostState } from './host-state.ts';
import { hasNftables, isLoadable } from './nftables.ts';

const OWNER = 'UDP source ports';
/** Every packet of the host passes each table. */
const TABLES_MAX = 64;

/** Keeps a `sourcePortTable` for each local task that owns published UDP ports. */
export class SourcePortNat {
  readonly #host: HostState;
  readonly #bridge: Pick<EgressBridge, 'findPorts'>;
  readonly #servers: () => readonly UdpServer[];
  readonly #updates = new OperationQueue();
  /** Callers share this update until it begins. */
  #queued: Promise<void> | undefined;
  #isSupported: boolean | undefined;

  /** @param servers Returns the tasks, each with only the ports that it owns. */
  constructor(
    host: HostState,
    bridge: Pick<EgressBridge, 'findPorts'>,
    servers: () => readonly UdpServer[],
  ) {
    this.#host = host;
    this.#bridge = bridge;
    this.#servers = servers;
  }

  /** A table that fails to load is retried, and is a problem of the node meanwhile. */
  update(): Promise<void> {
    this.#queued ??= this.#updates.run(() => {
      this.#queued = undefined;
      return this.#declare();
    });
    return this.#queued;
  }

  /** Resolves when no update is running. */
  idle(): Promise<void> {
    return this.#updates.idle();
  }

  async #declare(): Promise<void> {
    const servers = this.#servers()
      .filter(
        ({ ports, netns, netnsId }) =>
          ports.length > 0 && attempt(() => netnsIdentity(netns)) === netnsId,
      )
      .slice(0, TABLES_MAX);
    if (servers.length === 0 && this.#host.recorded(OWNER).length === 0) return;
    const links = await this.#bridge.findPorts(servers);
    const tables = servers.flatMap(({ taskId, ports }, index) => {
      const link = links[index];
      return link === undefined ? [] : sourcePortTable(taskId, link, ports);
    });
    const [first] = tables;
    if (first !== undefined && (await hasNftables()))
      this.#isSupported ??= await isLoadable(`table inet shoal_probe {${first.body}\n}`);
    await this.#host.want(OWNER, this.#isSupported ? tables : []);
  }
}
