/** Finds, applies and removes single items. */

import { writeFile } from 'node:fs/promises';
import {
  addBridge,
  addRule,
  type FilterQdisc,
  filterProgramId,
  findDefaultRoute,
  findLink,
  forgetUntranslated,
  hasNeighbor,
  hasRoute,
  ignoring,
  isolatePort,
  type KernelRoute,
  type Link,
  listAddresses,
  listRouteEntries,
  listRules,
  listTable,
  type Netlink,
  queryLink,
  type RoutingRule,
  removeAddress,
  removeFilter,
  removeLink,
  removeNeighbor,
  removeRoute,
  removeRule,
  setAddress,
  setFilter,
  setLink,
  setNeighbor,
  setRoute,
} from '../../io/index.ts';
import { hasTraces, isChainInPlace } from '../core/chains.ts';
import {
  type ChainItem,
  describeItem,
  describeRule,
  type HostItem,
  hasNoHop,
  type LinkItem,
  type RouteItem,
} from '../core/items.ts';
import { type RulePriorities, rulePriorities } from '../core/rule-order.ts';
import { addPolicy, hasPolicy, removePolicy } from './firewalld.ts';
import { listChains, writeChain } from './iptables.ts';
import { deleteTable, fingerprintTable, loadTable } from './nftables.ts';
import { readSysctl, readSysctl6, setIpv6Forwarding, sysctlPath } from './sysctls.ts';

/** Deleting what does not exist gives these errors. The last two come from a kernel without IPv6. */
const ABSENT = ['ENOENT', 'ESRCH', 'ENODEV', 'EADDRNOTAVAIL', 'EAFNOSUPPORT', 'ENOTSUP'];

function routeOf(item: RouteItem, link: number): KernelRoute {
  const { destination, table, via, mtuBytes } = item;
  if (hasNoHop(item)) {
    const type = via === 'throw' ? { isThrow: true as const } : { isUnreachable: true as const };
    // IPv4 refuses a link here. IPv6 needs it, or a deletion would match any route to the destination.
    return { destination, table, link: destination.includes(':') ? link : 0, ...type };
  }
  if (via === 'local') return { destination, table, link };
  return via === 'direct'
    ? { destination, table, link, mtuBytes, isDirect: true }
    : { destination, table, link, mtuBytes, gateway: via, isOnLink: true };
}

/** Holds what lasts from one reconciliation to the next. */
export interface ItemMemory {
  /** The body and the fingerprint of each table, from when it was loaded. */
  readonly tables: Map<string, string>;
  /** The output of iptables, by program and table. It is cleared when the firewall changes. */
  readonly listings: Map<string, Promise<string[] | undefined>>;
  /** The names of the links that were looked at, by index. */
  readonly linkNames: Map<number, string>;
  /** The qdisc that was deleted last, by link name. A shaper's script can delete and add only its own kind. */
  readonly qdiscs: Map<string, FilterQdisc>;
}

export type HostReader = Pick<
  KernelItems,
  | 'link'
  | 'listing'
  | 'rulePriorities'
  | 'foreignRules'
  | 'routes'
  | 'defaultRoute'
  | 'allRoutes'
  | 'linkName'
>;

/** Reads and changes the kernel during one reconciliation. What several items need is read once. */
export class KernelItems {
  readonly #netlink: Netlink;
  readonly #memory: ItemMemory;
  readonly #links = new Map<string, Link | undefined>();
  #rules: Promise<RoutingRule[]> | undefined;

  constructor(netlink: Netlink, memory: ItemMemory) {
    this.#netlink = netlink;
    this.#memory = memory;
    netlink.filterDumps();
  }

  async foreignRules(isV6: boolean): Promise<RoutingRule[]> {
    return (await this.#listRules()).filter((rule) => rule.isV6 === isV6 && !rule.isOwn);
  }

  async rulePriorities(isV6: boolean): Promise<RulePriorities> {
    return rulePriorities((await this.foreignRules(isV6)).map(({ priority }) => priority));
  }

  /** Returns the links of the default route, and the largest packet that all of them carry. */
  defaultRoute(isV6: boolean): { links: string[]; mtuBytes: number } | undefined {
    const route = findDefaultRoute(this.#netlink, isV6);
    if (route === undefined) return undefined;
    const links = route.links.flatMap((index) => queryLink(this.#netlink, index) ?? []);
    // A router advertisement can give a link a lower MTU for IPv6.
    const mtus = links.map((one) => (isV6 && Number(readSysctl6(one.name, 'mtu'))) || one.mtuBytes);
    return {
      links: links.map(({ name }) => name),
      mtuBytes: Math.min(route.mtuBytes || Number.POSITIVE_INFINITY, ...mtus),
    };
  }

  /** Returns the IPv4 routes of all tables. */
  allRoutes() {
    return listRouteEntries(this.#netlink, false);
  }

  linkName(index: number): string | undefined {
    return queryLink(this.#netlink, index)?.name;
  }

  /** Returns the destinations in a table; with `link`, those of the routes through it. */
  routes(isV6: boolean, table: number, link?: number): Promise<string[]> {
    return listTable(this.#netlink, isV6, table, link);
  }

  async link(name: string): Promise<Link | undefined> {
    if (!this.#links.has(name)) {
      const link = await findLink(this.#netlink, name);
      this.#links.set(name, link);
      if (link !== undefined) this.#memory.linkNames.set(link.index, name);
    }
    return this.#links.get(name);
  }

  /** Returns the cached result of `listChains`. */
  async listing(chain: Parameters<typeof listChains>[0]): Promise<string[] | undefined> {
    const key = `${chain.program} ${chain.table} ${chain.parent}`;
    // The promise is kept, so that a change during the listing discards it.
    return this.#memory.listings.getOrInsertComputed(key, () => listChains(chain));
  }

  async isPresent(item: HostItem): Promise<boolean> {
    const netlink = this.#netlink;
    const index = await this.#indexOfLink(item);
    if (index === undefined) return false;
    switch (item.kind) {
      case 'link': {
        const link = await this.link(item.name);
        if (link?.isUp !== true) return false;
        const { mac = link.mac, mtuBytes = link.mtuBytes } = item;
        if (mac !== link.mac || mtuBytes !== link.mtuBytes) return false;
        if (item.redirects && !(await item.redirects.isPresent(link.index))) return false;
        if (item.portOf === undefined) return true;
        return link.master !== undefined && link.master === (await this.link(item.portOf))?.index;
      }
      case 'rule':
        return (await this.#listRules()).some(
          (rule) =>
            rule.isOwn &&
            rule.priority === item.priority &&
            describeRule(rule) === describeItem(item),
        );
      case 'table':
        return (
          this.#memory.tables.get(describeItem(item)) ===
          `${item.body}${fingerprintTable(item) ?? '?'}`
        );
      case 'chain':
        return isChainInPlace(item, (await this.listing(item)) ?? []);
      case 'sysctl':
        return readSysctl(item) === item.value;
      case 'forwarding':
        return readSysctl6('all', 'forwarding') !== '0';
      case 'firewalld':
        return hasPolicy(item);
      case 'address':
        return (await listAddresses(netlink, index)).includes(item.cidr);
      case 'route':
        return hasRoute(netlink, routeOf(item, index));
      case 'neighbor':
        return hasNeighbor(netlink, index, item.address, item.mac);
      case 'filter':
        return (await filterProgramId(netlink, index, item.rank, item.hook)) === item.programId;
    }
  }

  /** Returns whether a table that is not present has an earlier version in place. That of another process is trusted. */
  isOutdated(item: HostItem): boolean {
    if (item.kind !== 'table') return false;
    const fingerprint = fingerprintTable(item);
    if (fingerprint === undefined) return false;
    return this.#memory.tables.get(describeItem(item))?.endsWith(fingerprint) ?? true;
  }

  /** @throws SysError */
  async apply(item: HostItem): Promise<void> {
    const netlink = this.#netlink;
    switch (item.kind) {
      case 'link':
        await item.redirects?.apply();
        return this.#applyLink(item);
      case 'address':
        return setAddress(netlink, netlink.indexOf(item.link), item.cidr);
      case 'route':
        return setRoute(netlink, routeOf(item, netlink.indexOf(item.link)));
      case 'rule':
        return addRule(netlink, { ...item, isOwn: true });
      case 'neighbor':
        return setNeighbor(netlink, netlink.indexOf(item.link), item.address, item.mac);
      case 'filter': {
        const { link, programFd, rank, hook } = item;
        const qdisc = hook ? 'clsact' : this.#memory.qdiscs.get(link);
        return setFilter(netlink, netlink.indexOf(link), programFd, rank, hook, qdisc);
      }
      case 'table': {
        const wasMissing = fingerprintTable(item) === undefined;
        await loadTable(item);
        this.#memory.tables.set(describeItem(item), `${item.body}${fingerprintTable(item)}`);
        // Without the module for conntrack's netlink, such flows end by their timeout.
        if (wasMissing && item.masquerades)
          await forgetUntranslated(item.masquerades).catch(() => {});
        return;
      }
      case 'chain':
        return this.#writeChain(item, true);
      case 'forwarding':
        return setIpv6Forwarding(true);
      case 'firewalld':
        return addPolicy(item);
      case 'sysctl':
        // The write may wait for the RTNL lock.
        return writeFile(sysctlPath(item), item.value);
    }
  }

  /** An item that does not exist is ignored. @throws SysError */
  async remove(item: HostItem): Promise<void> {
    // A setting stays with its link, whatever that is called now.
    const index = ('hostLink' in item && item.hostLink) || (await this.#indexOfLink(item));
    if (index !== undefined) await this.#remove(item, index).catch(ignoring(...ABSENT));
  }

  /** Returns 0 for an item that belongs to no link, and `undefined` if its link does not exist. */
  async #indexOfLink(item: HostItem): Promise<number | undefined> {
    return 'link' in item ? (await this.link(item.link))?.index : 0;
  }

  async #remove(item: HostItem, index: number): Promise<void> {
    const netlink = this.#netlink;
    switch (item.kind) {
      case 'link':
        this.#links.delete(item.name);
        return removeLink(netlink, item.name);
      case 'address':
        return removeAddress(netlink, index, item.cidr);
      case 'route':
        return removeRoute(netlink, routeOf(item, index));
      case 'rule':
        this.#rules = undefined;
        return removeRule(netlink, { ...item, isOwn: true });
      case 'neighbor':
        return removeNeighbor(netlink, index, item.address);
      case 'filter':
        return removeFilter(netlink, index, item.rank, item.hook);
      case 'table':
        this.#memory.tables.delete(describeItem(item));
        return deleteTable(item);
      case 'chain':
        if (hasTraces(item, (await this.listing(item)) ?? [])) await this.#writeChain(item, false);
        return;
      case 'forwarding':
        return setIpv6Forwarding(false);
      case 'firewalld':
        return removePolicy(item);
      case 'sysctl': {
        const link = (await findLink(netlink, index))?.name;
        const value = item.original ?? readSysctl({ ...item, link: 'all' });
        if (link === undefined || value === undefined) return;
        await writeFile(sysctlPath({ ...item, link }), value);
      }
    }
  }

  #listRules(): Promise<RoutingRule[]> {
    this.#rules ??= listRules(this.#netlink);
    return this.#rules;
  }

  async #applyLink({ name, mac, mtuBytes, bridgeMac, portOf }: LinkItem): Promise<void> {
    const netlink = this.#netlink;
    const found = await this.link(name);
    if (bridgeMac !== undefined && found === undefined)
      await addBridge(netlink, { name, mac: bridgeMac });
    this.#links.delete(name);
    if (portOf !== undefined)
      await Promise.all([
        setLink(netlink, { name, master: netlink.indexOf(portOf) }),
        isolatePort(netlink, name),
      ]);
    // Setting even the same MAC deletes the link's permanent neighbours.
    const newMac = mac === found?.mac ? undefined : mac;
    await setLink(netlink, { name, mac: newMac, mtuBytes, isUp: true });
  }

  async #writeChain(chain: ChainItem, isWanted: boolean): Promise<void> {
    await writeChain(chain, isWanted).finally(() => this.#memory.listings.clear());
  }
}
