import { isDeepStrictEqual } from 'node:util';
import { coalesce } from '../../../base/io/coalesce.ts';
import type { Logger } from '../../../base/logger.ts';
import { activeUplink, type UplinkReport } from '../../../model/uplinks.ts';
import {
  findForwardingRoute,
  forgetTranslated,
  queryAddresses,
  queryLink,
  withNetlink,
} from '../../io/index.ts';
import { EGRESS_BRIDGE } from '../core/egress-items.ts';
import {
  addressesOf,
  type BackupExit,
  chooseSteering,
  type FailoverFacts,
  failoverTable,
  movesPrivateRanges,
  steeringItems,
} from '../core/failover-items.ts';
import type { HostItem } from '../core/items.ts';
import type { BridgePort } from '../core/reach-items.ts';
import { probeConnections } from './connection-probes.ts';
import type { EgressBridge } from './egress-bridge.ts';
import { readFailoverFacts } from './failover-facts.ts';
import type { HostState } from './host-state.ts';
import type { HostReader } from './kernel-items.ts';
import { hasNftSampling } from './nftables.ts';

const OWNER = 'egress failover';
/**
 * Connections without a conntrack entry are reset on a backup, and for this long after a switch. At other times they
 * can continue, as after a DHCP client has removed and added the same address.
 */
const RESET_MS = 600_000;
/** A socket answers at most one probe in 500 ms (`tcp_invalid_ratelimit`), so the probes are repeated once after this time. */
const PROBE_AGAIN_MS = 1000;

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
  isMetered(uplink: string): boolean;
}

/** Keeps the items of `failover-items.ts` in step with the tasks, the active uplink and the host's routes. */
export class EgressFailover {
  /** Resolves when the kernel has the current state. Never rejects: the host's state retries and reports failed items. */
  readonly update: () => Promise<void>;
  readonly #options: EgressFailoverOptions;
  #namespaces = new Set<string>();
  /** Empty unless the node is on a backup. */
  #backupExits: readonly BackupExit[] = [];
  /** Describes where the declared items lead. Connections break when it changes. */
  #ways: string | undefined;
  /** The ways, and the moved ports, at the last cleanup of connections. */
  #cleaned: { ways: string | undefined; ports: string } | undefined;
  #probeTimer: NodeJS.Timeout | undefined;
  /** `undefined` until this process has declared its items. */
  #active: string | undefined;
  /** Runs for `RESET_MS` after a switch. */
  #resetTimer: NodeJS.Timeout | undefined;
  #isOnBackup = false;
  #isClosed = false;

  constructor(options: EgressFailoverOptions) {
    this.#options = options;
    this.update = coalesce(
      () => this.#declare(),
      (err) => options.log.warn({ err }, 'egress failover not updated'),
    );
  }

  /** Returns the backup's default routes while a namespace uses them. The result is the same object until they change. */
  backupExitsOf(netnsId: string): readonly BackupExit[] | undefined {
    const isUsed = this.#backupExits.length > 0 && this.#namespaces.has(netnsId);
    return isUsed ? this.#backupExits : undefined;
  }

  /** The items stay in the kernel for the next process. */
  close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#resetTimer);
    clearTimeout(this.#probeTimer);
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
    const now = { ways: this.#ways, ports: JSON.stringify(this.#backupExits.length > 0 && joined) };
    const before = this.#cleaned;
    this.#cleaned = now;
    if (isDeepStrictEqual(now, before)) return;
    const hasSwitched = before !== undefined && now.ways !== before.ways;
    // Best effort: without nf_conntrack_netlink, masquerading drops the entry together with the flow's next packet.
    await forgetMovedFlows(report, joined, hasSwitched).catch(() => {});
    if (this.#resetsConnections) await this.#probe(tasks, ports);
  }

  get #resetsConnections(): boolean {
    return this.#isOnBackup || this.#resetTimer !== undefined;
  }

  /** Best effort: a connection that is not probed is reset when its task next sends. */
  async #probe(
    tasks: readonly FailoverTask[],
    ports: readonly (BridgePort | undefined)[],
  ): Promise<void> {
    const probeAll = async () => {
      for (const [index, { netns }] of tasks.entries()) {
        const port = ports[index];
        if (port && !this.#isClosed)
          await probeConnections(netns, port).catch((err) =>
            this.#options.log.debug({ err }, 'connections not probed'),
          );
      }
    };
    clearTimeout(this.#probeTimer);
    await probeAll();
    this.#probeTimer = setTimeout(probeAll, PROBE_AGAIN_MS).unref();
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
    const movesPrivate = (facts: FailoverFacts) =>
      movesPrivateRanges(facts, uplinks, this.#options.isMetered);
    const exits = families.flatMap(({ facts, steering }) =>
      isOnBackup && steering !== 'host' && facts.exit
        ? { ...facts.exit, takesPrivateRanges: movesPrivate(facts) }
        : [],
    );
    if (JSON.stringify(exits) !== JSON.stringify(this.#backupExits)) this.#backupExits = exits;
    this.#isOnBackup = isOnBackup;
    const items = families.flatMap(({ facts, steering }) =>
      steeringItems(facts, steering, ports, movesPrivate(facts)),
    );
    const ways = JSON.stringify([active, exits]);
    // The host's events cause derivations too, as when the backup gets a new address.
    if (ways !== (this.#ways ?? ways)) void this.update();
    this.#ways = ways;
    if (!this.#resetsConnections) return items;
    const isSampled = moved.some(({ facts }) => !facts.isV6) && (await hasNftSampling());
    return [failoverTable(ports, isSampled), ...items];
  }
}

/**
 * Deletes the conntrack entries of the tasks' flows that have the address of an uplink which they no longer take.
 *
 * @param hasSwitched Also deletes unanswered ones. If the host's route has moved first, conntrack has picked up broken
 * connections on the new uplink.
 */
function forgetMovedFlows(
  { uplinks }: UplinkReport,
  ports: readonly BridgePort[],
  hasSwitched: boolean,
): Promise<void> {
  const sources = new Set([...addressesOf(ports, false), ...addressesOf(ports, true)]);
  return withNetlink(undefined, (netlink) => {
    const bridge = netlink.indexOf(EGRESS_BRIDGE);
    const indexes = uplinks.map(({ name }) => queryLink(netlink, name)?.index);
    const addresses = queryAddresses(netlink).filter(({ index }) => indexes.includes(index));
    return forgetTranslated(({ source, destination, translated, isUnanswered }) => {
      const holders = addresses.filter(({ address }) => address === translated);
      if (!sources.has(source) || holders.length === 0) return false;
      if (hasSwitched && isUnanswered) return true;
      const hops = findForwardingRoute(netlink, destination, source, bridge)?.hops ?? [];
      return !hops.some(({ link }) => holders.some(({ index }) => index === link));
    });
  });
}
