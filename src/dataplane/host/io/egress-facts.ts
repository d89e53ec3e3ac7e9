/** Reads what the egress bridge needs to know about the host. */

import { networkInterfaces } from 'node:os';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import { findOverlap } from '../../../model/egress-subnet.ts';
import { linkNames, listRouteEntries, withNetlink } from '../../io/index.ts';
import { dockerBridges } from '../core/chains.ts';
import {
  EGRESS_BRIDGE,
  type FamilyFacts,
  forwardingSetting,
  type Uplink,
} from '../core/egress-items.ts';
import { FAILOVER_ROUTES } from '../core/failover-items.ts';
import type { Ipv6Facts } from '../core/ipv6-egress.ts';
import {
  type HostItem,
  isShoalLink,
  LOCAL,
  LOOPBACK_INDEX,
  MAIN,
  OWN_FORWARDING,
} from '../core/items.ts';
import { forwardingPrograms } from './iptables.ts';
import type { HostReader } from './kernel-items.ts';
import { readSysctl, readSysctl6 } from './sysctls.ts';

/** Each uplink has two routing rules, which every route lookup passes. */
export const UPLINKS_MAX = 128;

const isForwarding = (isV6: boolean) =>
  readSysctl({ isV6, link: 'all', name: 'forwarding' }) !== '0';

/** @param recorded Tells the links that forward for Shoal from those that forward for the operator. */
export async function readFamily(
  kernel: HostReader,
  isV6: boolean,
  recorded: readonly HostItem[],
  overlayLinks: readonly string[],
  isHostWide: boolean,
): Promise<FamilyFacts> {
  const isRouter = !isHostWide && isForwarding(isV6);
  const programs = await forwardingPrograms(isV6);
  const usable: string[] = [];
  const isolated = new Set(overlayLinks);
  // IPv6 has no such rules on most Docker hosts, but the same bridges.
  for (const program of isV6 ? [...(await forwardingPrograms(false)), ...programs] : programs) {
    const listing = await kernel.listing({ program, table: 'filter', parent: 'FORWARD' });
    if (listing !== undefined && programs.includes(program)) usable.push(program);
    for (const bridge of dockerBridges(listing ?? [])) isolated.add(bridge);
  }
  return {
    isV6,
    isHostWide,
    closedLinks: isRouter ? undefined : await closedLinks(kernel, isV6, recorded, isHostWide),
    deliversByMark: !isRouter && (await deliversByMark(kernel, isV6)),
    priorities: await kernel.rulePriorities(isV6),
    programs: usable,
    isolatedLinks: [...isolated],
  };
}

/** Returns the tables of other programs that rules select, with the marks that lead there. */
async function policyRules(kernel: HostReader, isV6: boolean) {
  const rules = await kernel.foreignRules(isV6);
  return rules.flatMap(({ table, markBits }) =>
    table && table !== MAIN && table !== LOCAL ? { table, markBits } : [],
  );
}

/** Transparent proxies mark packets, and look them up in a table with a local route on `lo`. */
async function deliversByMark(kernel: HostReader, isV6: boolean): Promise<boolean> {
  for (const { table, markBits } of await policyRules(kernel, isV6))
    if (markBits && (await kernel.routes(isV6, table, LOOPBACK_INDEX)).length > 0) return true;
  return false;
}

/**
 * Finds what the bridge's subnet hides: routes of VPNs and other policy routing, and gateways.
 *
 * @param recorded Tells Shoal's routes to gateways from the host's own.
 */
export async function readOverlaps(
  kernel: HostReader,
  subnet: string,
  recorded: readonly HostItem[],
) {
  const tables = new Set((await policyRules(kernel, false)).map(({ table }) => table));
  const routes = await kernel.allRoutes();
  const overlapping = routes.filter(({ destination }) => findOverlap(subnet, [destination]));
  const gateways = new Map<string, string>();
  for (const { gateway, link } of routes.flatMap(({ hops }) => hops)) {
    const name = gateway && findOverlap(subnet, [gateway]) && kernel.linkName(link);
    if (name && !isShoalLink(name)) gateways.set(`${gateway}/32`, name);
  }
  const needsRoute = (destination: string) =>
    recorded.some((item) => item.kind === 'route' && item.destination === destination) ||
    !overlapping.some((route) => route.table === MAIN && route.destination === destination);
  return {
    routeCount: routes.length,
    hidden: [
      ...overlapping.flatMap(({ table = 0, destination }) =>
        tables.has(table) ? destination : [],
      ),
      ...gateways.keys(),
    ],
    gateways: [...gateways].flatMap(([destination, link]) =>
      needsRoute(destination) ? { destination, link } : [],
    ),
  };
}

/**
 * Returns the links on which Shoal must enable forwarding. Replies to tasks can arrive on any link, also on one without
 * an address; only a hypervisor's bridges without an address get none.
 *
 * @param isHostWide All links forward, so all need guards.
 */
async function closedLinks(
  kernel: HostReader,
  isV6: boolean,
  recorded: readonly HostItem[],
  isHostWide: boolean,
) {
  const opened = new Set(
    recorded.flatMap((item) => (item.kind === 'sysctl' && item.isV6 === isV6 ? item.hostLink : [])),
  );
  const addressed = new Set(addressedLinks(() => true));
  const closed: Uplink[] = [];
  for (const name of new Set([
    ...(kernel.defaultRoute(isV6)?.links ?? []),
    ...addressed,
    ...linkNames(undefined),
  ])) {
    if (name === 'lo' || isShoalLink(name) || closed.length === UPLINKS_MAX) continue;
    const link = await kernel.link(name);
    // A port's packets arrive on its master, and a VRF has its own table of local addresses.
    if (link === undefined || link.master !== undefined || link.kind === 'vrf') continue;
    const isUsed = link.isUp && (link.kind !== 'bridge' || addressed.has(name));
    const isClosed = readSysctl({ isV6, link: name, name: forwardingSetting(isV6) }) === '0';
    if (isHostWide || opened.has(link.index) || (isUsed && isClosed))
      closed.push({ name, index: link.index, isBridge: link.kind === 'bridge' });
  }
  return closed.sort((a, b) => a.index - b.index);
}

/** Returns the links of other programs that have such an address, which is not link-local. */
function addressedLinks(isWanted: (address: string) => boolean): string[] {
  return Object.entries(networkInterfaces()).flatMap(([label, addresses = []]) =>
    !isShoalLink(label) && addresses.some(({ address, scopeid }) => !scopeid && isWanted(address))
      ? label.replace(/:.*/, '')
      : [],
  );
}

/** Returns whether the host has an IPv6 address that reaches beyond its links. */
export function hasIpv6Address(): boolean {
  return addressedLinks((address) => address.includes(':') && address !== '::1').length > 0;
}

export function readIpv6(kernel: HostReader, recorded: readonly HostItem[]): Ipv6Facts {
  const all = readSysctl6('all', 'forwarding');
  const isRecorded = recorded.some(({ kind }) => kind === 'forwarding');
  // An operator who writes the same value also changes `default`, which tells the two apart if the record is lost.
  const isOwn =
    all === OWN_FORWARDING
      ? isRecorded || readSysctl6('default', 'forwarding') === '0'
      : isRecorded && all === '0';
  const other = all === '0' ? 'nobody' : 'operator';
  return {
    isDisabledOnNewLinks: readSysctl6('default', 'disable_ipv6') !== '0',
    forwardsFor: isOwn ? 'shoal' : other,
    canForwardPerLink: readSysctl6('all', forwardingSetting(true)) !== undefined,
    isIpv6Only: !kernel.defaultRoute(false) && kernel.defaultRoute(true) !== undefined,
  };
}

/** Returns the IPv4 destinations and gateways of the host's routes in all tables, and the peers of its sockets. */
export async function reachedByHost(): Promise<string[]> {
  const routes = await withNetlink(undefined, async (netlink) => {
    const bridge = linkNames(undefined).includes(EGRESS_BRIDGE) && netlink.indexOf(EGRESS_BRIDGE);
    return (await listRouteEntries(netlink, false))
      .filter(({ hops, table }) => hops[0]?.link !== bridge && table !== FAILOVER_ROUTES)
      .flatMap(({ destination, hops }) => [
        destination,
        ...hops.flatMap(({ gateway }) => gateway ?? []),
      ]);
  });
  // The third column of proc(5) is the peer, in the host's byte order. In tcp6 it may be an IPv4-mapped address.
  const peers = ['tcp', 'tcp6', 'udp'].flatMap((name) =>
    Array.from(
      readOrEmpty(`/proc/self/net/${name}`).matchAll(/:\w{4} (?:0{16}F{4}0{4})?(\w{8}):\w{4} /g),
      ([, hex = '']) => Buffer.from(hex, 'hex').reverse().join('.'),
    ),
  );
  return [...new Set([...routes, ...peers])];
}
