import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import type { Logger } from '../../../base/logger.js';
import { type InheritedSockets, probeTransparentSockets } from '../../../dataplane/io/index.js';
import {
  type FlowItem,
  IngressTasks,
  type PortState,
  withTasks,
} from '../../../dataplane/services/index.js';
import { findDetour } from '../../../dataplane/services/kernel/proxy-index.js';
import { Ingress } from '../../../dataplane/services/proxy/index.js';
import { currentIdentityOf, identityOf } from '../attachment.js';
import { type IngressDriverConfig, openIngressDriver } from '../ingress-driver.js';
import { NameServers } from '../name-servers.js';
import { NameRows } from './name-rows.js';
import { decodePorts } from './port-rows.js';
import { type ProxyStats, type RowChange, Rows } from './protocol.js';

/** The host's resolvers are read again this long after a change. */
const REFRESH_MS = 5000;
/** New connections wait this long for an agent that carries the overlay. */
const HOLD_MS_MAX = 30_000;
const PROBE_DELAY_MS = 100;

/** In the proxy process: serves the published ports and names that the rows describe. */
export class Listeners {
  readonly ingress: Ingress;
  readonly #tasks = new IngressTasks();
  readonly #servers: NameServers;
  readonly #names: NameRows;
  readonly #inherited: InheritedSockets;
  readonly #onPorts: (states: readonly PortState[]) => void;
  #report: NodeJS.Immediate | undefined;
  #rows = new Rows();
  #hold: NodeJS.Timeout | undefined;
  #probed: Promise<void> = Promise.resolve();
  #isProbeDue = false;
  #refresh: NodeJS.Timeout | undefined;

  constructor(
    config: IngressDriverConfig,
    inherited: InheritedSockets,
    log: Logger,
    onPorts: (states: readonly PortState[]) => void,
  ) {
    const host = identityOf(undefined);
    this.#inherited = inherited;
    this.#onPorts = onPorts;
    this.ingress = new Ingress({
      findDetour,
      seed: randomInt(2 ** 32),
      driver: openIngressDriver(config, (...socket) => inherited.take(host, ...socket)),
      onPortStates: () => {
        this.#report ??= setImmediate(() => this.#reportPorts());
      },
    });
    this.#servers = new NameServers(log, inherited);
    this.#names = new NameRows(this.#servers, randomInt(2 ** 32));
  }

  get rows(): Rows {
    return this.#rows;
  }

  /** Applies the changes at once. Resolves when their sockets are open. */
  async update(changes: readonly RowChange[], flows: readonly FlowItem[] = []): Promise<void> {
    for (const change of changes) {
      this.#names.apply(change, this.#rows);
      if (change.table === 'backends') this.#tasks.set(change.key, change.row);
      this.#rows.apply(change);
    }
    if (changes.some(({ table, row }) => table === 'overlay' && row === 'down'))
      this.setOverlayDown(true);
    const tasks = this.#tasks.takeChanges();
    const ports = changes.findLast((change) => change.table === 'ports')?.row;
    if (ports === undefined) this.ingress.changeTasks(tasks);
    else {
      this.ingress.update(withTasks(decodePorts(ports.published ?? []), this.#tasks.all()), ports);
      this.ingress.resume(flows);
      await this.ingress.opened();
      this.#reportPorts();
    }
    if (changes.some(({ table }) => table === 'resolvers')) await this.#servers.opened();
    this.#inherited.close();
    this.#refresh ??= setTimeout(() => {
      this.#refresh = undefined;
      this.#servers.reloadUpstreams();
      this.#names.prune(this.#rows);
    }, REFRESH_MS);
  }

  setOverlayDown(isDown: boolean): void {
    clearTimeout(this.#hold);
    if (isDown) this.#hold = setTimeout(() => this.setOverlayDown(false), HOLD_MS_MAX);
    this.ingress.setOverlayDown(isDown);
  }

  /**
   * A new packet thread learns the return path of a connection from the next packet to the task. Without a probe, a
   * download would wait for the next keep-alive.
   */
  probe(): void {
    if (this.#isProbeDue) return;
    this.#isProbeDue = true;
    this.#probed = this.#probed.then(async () => {
      await delay(PROBE_DELAY_MS);
      this.#isProbeDue = false;
      // Fails if no descriptor is left.
      await probeTransparentSockets().catch(() => {});
    });
  }

  /** Closes the resolvers of deleted namespaces, which their sockets would keep alive. */
  async sweep(): Promise<void> {
    const gone = [...this.#rows.of('resolvers')].filter(
      ([id, { netns }]) => currentIdentityOf(netns) !== id,
    );
    if (gone.length > 0) await this.update(gone.map(([key]) => ({ table: 'resolvers', key })));
  }

  stats(): ProxyStats {
    return { ingress: this.ingress.stats(), names: this.#servers.stats() };
  }

  /** As in `ProxyCalls`. */
  async retire(): Promise<readonly FlowItem[]> {
    const flows = this.ingress.retire();
    this.#rows = new Rows();
    this.#inherited.close();
    await this.#servers.close();
    return flows;
  }

  #reportPorts(): void {
    clearImmediate(this.#report);
    this.#report = undefined;
    this.#onPorts(this.ingress.portStates());
  }
}
