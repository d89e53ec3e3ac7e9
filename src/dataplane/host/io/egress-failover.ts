import { coalesce } from '../../../base/io/coalesce.js';
import type { Logger } from '../../../base/logger.js';
import { activeUplink, type UplinkReport } from '../../../model/uplinks.js';
import {
  findForwardingRoute,
  forgetTranslated,
  queryAddresses,
  queryLink,
  withNetlink,
} from '../../io/index.js';
import { EGRESS_BRIDGE } from '../core/egress-items.js';
import {
  addressesOf,
  chooseSteering,
  failoverTable,
  steeringItems,
  type UplinkExit,
} from '../core/failover-items.js';
import type { HostItem } from '../core/items.js';
import type { BridgePort } from '../core/reach-items.js';
import type { EgressBridge } from './egress-bridge.js';
import { readFailoverFacts } from './failover-facts.js';
import type { HostState } from './host-state.js';
import type { HostReader } from './kernel-items.js';
import { hasNftables, hasNftSampling } from './nftables.js';

const OWNER = 'egress failover';
/**
 * Connections without a conntrack entry are reset on a backup, and for this long after a switch. At other times they
 * can continue, as after a DHCP client has removed and added the same address.
 */
const RESET_MS = 600_000;

/** The namespace of a task whose internet traffic follows the active uplink. */
export interface FailoverTask {
  readonly netns: string;
  readonly netnsId: string;
}

export interface EgressFailoverOptions {
  readonly host: HostState;
  readonly bridge: Pick<EgressBridge, 'findPorts'>;
  readonly log: Logger;
  /** Returns none on a node without uplinks. */
  tasks(): readonly FailoverTask[];
  /** Until this is true, tasks of an earlier process may be missing. */
  isComplete(): boolean;
  /** Returns `undefined` until this process knows the active uplink. */
  report(): UplinkReport | undefined;
}

/** Keeps the items of `failover-items.ts` in step with the tasks, the active uplink and the host's routes. */
export class EgressFailover {
  /** Resolves when the kernel has the current state. Never rejects: the host's state retries and reports failed items. */
  readonly update: () => Promise<void>;
  readonly #options: EgressFailoverOptions;
  #namespaces = new Set<string>();
  /** Empty unless the node is on a backup. */
  #backupExits: readonly UplinkExit[] = [];
  /** The active uplink and the moved ports at the last cleanup of conntrack. */
  #cleaned: string | undefined;
  /** `undefined` until this process has declared its items. */
  #active: string | undefined;
  /** Runs for `RESET_MS` after a switch. */
  #resetTimer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: EgressFailoverOptions) {
    this.#options = options;
    this.update = coalesce(
      () => this.#declare(),
      (err) => options.log.warn({ err }, 'egress failover not updated'),
    );
  }

  /** Returns the backup's default routes while a namespace uses them. The result is the same object until they change. */
  backupExitsOf(netnsId: string): readonly UplinkExit[] | undefined {
    const isUsed = this.#backupExits.length > 0 && this.#namespaces.has(netnsId);
    return isUsed ? this.#backupExits : undefined;
  }

  /** The items stay in the kernel for the next process. */
  close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#resetTimer);
    return this.update();
  }

  async #declare(): Promise<void> {
    if (this.#isClosed) return;
    const { host, bridge } = this.#options;
    const tasks = this.#options.tasks();
    const ports = tasks.length === 0 ? [] : await bridge.findPorts(tasks);
    const joined = ports.filter((port) => port !== undefined);
    this.#namespaces = new Set(tasks.map(({ netnsId }) => netnsId));
    if (joined.length === 0) {
      this.#backupExits = [];
      const isKnown = this.#active !== undefined || this.#options.isComplete();
      if (host.recorded(OWNER).length === 0) host.release(OWNER);
      else if (isKnown) await host.want(OWNER, []);
      return;
    }
    // The items of the previous process stay until then.
    const report = this.#options.report();
    const active = activeUplink(report);
    if (report === undefined || active === undefined) return;
    if (active !== (this.#active ?? active)) this.#onSwitch();
    this.#active = active;
    await host.follow(OWNER, ['links', 'routes', 'rules'], (kernel) =>
      this.#derive(kernel, report, active, joined),
    );
    const state = JSON.stringify([active, this.#backupExits.length > 0 && joined]);
    // Best effort: without nf_conntrack_netlink, masquerading drops the entry together with the flow's next packet.
    if (state !== this.#cleaned) await forgetMovedFlows(report, joined).catch(() => {});
    this.#cleaned = state;
  }

  #onSwitch(): void {
    clearTimeout(this.#resetTimer);
    this.#resetTimer = setTimeout(() => {
      this.#resetTimer = undefined;
      void this.update();
    }, RESET_MS).unref();
  }

  async #derive(
    kernel: HostReader,
    { uplinks }: UplinkReport,
    active: string,
    ports: readonly BridgePort[],
  ): Promise<HostItem[]> {
    const found = await withNetlink(undefined, async (netlink) => [
      await readFailoverFacts(kernel, netlink, false, active),
      await readFailoverFacts(kernel, netlink, true, active),
    ]);
    const families = found.flatMap((facts) =>
      facts ? { facts, steering: chooseSteering(facts, uplinks) } : [],
    );
    const moved = families.filter(({ steering }) => steering === 'moved');
    // A host that has followed to the backup may still list the name servers of the failed uplink.
    const isOnBackup = moved.length > 0 || active !== uplinks[0]?.name;
    const exits = families.flatMap(({ facts, steering }) =>
      isOnBackup && steering !== 'host' ? (facts.exit ?? []) : [],
    );
    if (JSON.stringify(exits) !== JSON.stringify(this.#backupExits)) this.#backupExits = exits;
    const items = families.flatMap(({ facts, steering }) => steeringItems(facts, steering, ports));
    if (!(isOnBackup || this.#resetTimer) || !(await hasNftables())) return items;
    const isSampled = moved.some(({ facts }) => !facts.isV6) && (await hasNftSampling());
    return [failoverTable(ports, isSampled), ...items];
  }
}

/** Deletes the conntrack entries of the tasks' flows that have the address of an uplink which they no longer take. */
function forgetMovedFlows({ uplinks }: UplinkReport, ports: readonly BridgePort[]): Promise<void> {
  const sources = new Set([...addressesOf(ports, false), ...addressesOf(ports, true)]);
  return withNetlink(undefined, (netlink) => {
    const bridge = netlink.indexOf(EGRESS_BRIDGE);
    const indexes = uplinks.map(({ name }) => queryLink(netlink, name)?.index);
    const addresses = queryAddresses(netlink).filter(({ index }) => indexes.includes(index));
    return forgetTranslated(({ source, destination, translated }) => {
      const holders = addresses.filter(({ address }) => address === translated);
      if (!sources.has(source) || holders.length === 0) return false;
      const hops = findForwardingRoute(netlink, destination, source, bridge)?.hops ?? [];
      return !hops.some(({ link }) => holders.some(({ index }) => index === link));
    });
  });
}
