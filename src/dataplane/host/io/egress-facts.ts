/** Reads what the egress bridge needs to know about the host. */

import { networkInterfaces } from 'node:os';
import { readOrEmpty } from '../../../base/io/read-or-empty.js';
import { linkNames, listRoutes, withNetlink } from '../../io/index.js';
import { dockerBridges } from '../core/chains.js';
import {
  EGRESS_BRIDGE,
  type FamilyFacts,
  forwardingSetting,
  type Uplink,
} from '../core/egress-items.js';
import { type HostItem, isShoalLink, LOCAL, LOOPBACK_INDEX, MAIN } from '../core/items.js';
import { forwardingPrograms } from './iptables.js';
import { type HostReader, readSysctl } from './kernel-items.js';

/** Each uplink has two routing rules, which every route lookup passes. */
export const UPLINKS_MAX = 128;

const isForwarding = (isV6: boolean) =>
  readSysctl({ isV6, link: 'all', name: 'forwarding' }) === '1';

/** @param recorded Tells the links that forward for Shoal from those that forward for the operator. */
export async function readFamily(
  kernel: HostReader,
  isV6: boolean,
  recorded: readonly HostItem[],
  overlayLinks: readonly string[],
): Promise<FamilyFacts> {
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
    closedLinks: isForwarding(isV6) ? undefined : await closedLinks(kernel, isV6, recorded),
    deliversByMark: !isForwarding(isV6) && (await deliversByMark(kernel, isV6)),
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

/** Returns the IPv4 destinations in the tables of VPNs and other policy routing. */
export async function policyRoutes(kernel: HostReader): Promise<string[]> {
  const tables = new Set((await policyRules(kernel, false)).map(({ table }) => table));
  return (await Promise.all(Array.from(tables, (table) => kernel.routes(false, table)))).flat();
}

/**
 * Returns the links on which Shoal must enable forwarding. Replies to tasks can arrive on any link, also on one without
 * an address; only a hypervisor's bridges without an address get none.
 */
async function closedLinks(kernel: HostReader, isV6: boolean, recorded: readonly HostItem[]) {
  const opened = new Set(
    recorded.flatMap((item) => (item.kind === 'sysctl' && item.isV6 === isV6 ? item.hostLink : [])),
  );
  const addressed = new Set(addressedLinks(() => true));
  const closed: Uplink[] = [];
  for (const name of new Set([
    ...kernel.defaultLinks(isV6),
    ...addressed,
    ...linkNames(undefined),
  ])) {
    if (name === 'lo' || isShoalLink(name) || closed.length === UPLINKS_MAX) continue;
    const link = await kernel.link(name);
    // A port's packets arrive on its master, and a VRF has its own table of local addresses.
    if (link === undefined || link.master !== undefined || link.kind === 'vrf') continue;
    const isUsed = link.isUp && (link.kind !== 'bridge' || addressed.has(name));
    const isClosed = readSysctl({ isV6, link: name, name: forwardingSetting(isV6) }) === '0';
    if (opened.has(link.index) || (isUsed && isClosed))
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

/** Returns why tasks cannot have IPv6 egress on this host, if so. */
export function ipv6Obstacle(hasNftables: boolean): string | undefined {
  if (readSysctl({ isV6: true, link: 'default', name: 'disable_ipv6' }) !== '0')
    return 'new links have IPv6 disabled (net.ipv6.conf.default.disable_ipv6)';
  if (!hasNftables) return 'nftables is not available';
  const canForward = readSysctl({ isV6: true, link: 'all', name: forwardingSetting(true) });
  return isForwarding(true) || canForward !== undefined
    ? undefined
    : 'before Linux 6.17 it needs net.ipv6.conf.all.forwarding=1';
}

/** Returns the IPv4 subnets and addresses that the host has routes to, in any table, or is connected to. */
export async function reachedByHost(): Promise<string[]> {
  const routes = await withNetlink(undefined, async (netlink) => {
    const bridge = linkNames(undefined).includes(EGRESS_BRIDGE) && netlink.indexOf(EGRESS_BRIDGE);
    return listRoutes(netlink, false, (link) => link !== bridge);
  });
  // The third column of proc(5) is the peer, in the host's byte order. In tcp6 it may be an IPv4-mapped address.
  const peers = ['tcp', 'tcp6', 'udp'].flatMap((name) =>
    Array.from(
      readOrEmpty(`/proc/self/net/${name}`).matchAll(/:\w{4} (?:0{16}F{4}0{4})?(\w{8}):\w{4} /g),
      ([, hex = '']) => Buffer.from(hex, 'hex').reverse().join('.'),
    ),
  );
  return [...routes, ...new Set(peers)];
}
