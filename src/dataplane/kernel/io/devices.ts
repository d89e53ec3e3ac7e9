/**
 * Creates and removes the links of the kernel path in the host's namespace. They outlive the data process, and are
 * found by name.
 */
import { closeSync, openSync, write } from 'node:fs';
import type { HostItem } from '../../host/index.ts';
import {
  addExternalVxlan,
  findLink,
  type Link,
  listLinks,
  lockNamespace,
  type Netlink,
  openTap,
  removeFilter,
  removeLinks,
  runNft,
  setFilter,
  setLink,
  withNetlink,
} from '../../io/index.ts';
import { CONSTANTS } from '../wire/layout.ts';
import type { Programs } from './programs.ts';

export const DEVICE_NAME = 'shoal-vxlan';
export const BALANCER_NAME = 'shoal-flows';
export const GRO_NAME = 'shoal-gro';
export const LANE_PREFIX = 'shoal-lane';
/** Rank of the receive program among the filters of a link. */
export const RECEIVE_FILTER = 2;
/** Rank of `from_outside`. */
export const GATE_FILTER = 3;
/** `from_firewall` is attached here. The loopback device has this index in every namespace. */
export const FIREWALL_FILTER = { index: 1, rank: 1, hook: 'egress' } as const;
/** The nftables table, in the families `ip` and `ip6`, that sends first packets there. */
export const PORTS_TABLE = 'shoal_ports';
/** The programs enforce the MTU of each network, so these links get the largest one that all of them accept. */
export const LINK_MTU_BYTES = 65_520;

export const vethName = (tag: string) => `shv${tag}`;
export const tapName = (tag: string) => `sht${tag}`;
export const PROGRAM_TAG_BYTES = 6;

/** Returns what the veth and the TAP of one attachment have in common; `undefined` for other links. */
export function tagOf({ name }: Link): string | undefined {
  return /^sh[vt]([0-9a-f]{12})$/.exec(name)?.[1];
}

export const isOwnLink = (link: Link) =>
  [DEVICE_NAME, BALANCER_NAME, GRO_NAME].includes(link.name) ||
  link.name.startsWith(LANE_PREFIX) ||
  tagOf(link) !== undefined;

/** One process per network namespace may own the links. */
export const lockKernelPath = () => lockNamespace('shoal-kernel-path');

/** Attaches the program, then brings the link up. @returns Its index. */
export async function attachAndBringUp(
  netlink: Netlink,
  name: string,
  program: number,
): Promise<number> {
  const index = netlink.indexOf(name);
  // The host would send neighbour discovery on the link. The file is missing on a kernel without IPv6.
  const disabled = disableIpv6(name).catch(() => {});
  await Promise.all([disabled, setFilter(netlink, index, program)]);
  await setLink(netlink, { name, mtuBytes: LINK_MTU_BYTES, isUp: true });
  return index;
}

/** Only the write waits for the RTNL lock. */
async function disableIpv6(name: string): Promise<void> {
  const fd = openSync(`/proc/sys/net/ipv6/conf/${name}/disable_ipv6`, 'w');
  await new Promise((resolve) => write(fd, '1', resolve));
  closeSync(fd);
}

/**
 * Returns the items that keep one of these links in place. The maps and the flows name links by index, so `recreate`
 * must give the new link the index of the old one.
 */
export function linkItems(
  filter: ReturnType<Programs['filter']>,
  recreate: () => Promise<boolean>,
): HostItem[] {
  return [{ kind: 'link', name: filter.link, mtuBytes: LINK_MTU_BYTES, recreate }, filter];
}

export const openBalancer = (index?: number) =>
  openTap({ name: BALANCER_NAME, index, offloads: false, persist: true });

/** Creates or adopts the vxlan device. @returns Its index. @throws SysError `EADDRINUSE` */
export async function ensureVxlanDevice(
  netlink: Netlink,
  udpPort: number,
  program: number,
  index?: number,
): Promise<number> {
  if ((await findLink(netlink, DEVICE_NAME)) === undefined)
    await addExternalVxlan(
      netlink,
      { name: DEVICE_NAME, index },
      udpPort,
      CONSTANTS.SOURCE_PORT_MIN,
    );
  return attachAndBringUp(netlink, DEVICE_NAME, program);
}

/** Removes the links and filters, and with them the programs and maps. The caller holds the lock. */
export async function removeDevices(netlink: Netlink): Promise<void> {
  const links = await listLinks(netlink);
  for (const link of links)
    if (!isOwnLink(link))
      for (const rank of [0, 1, RECEIVE_FILTER, GATE_FILTER])
        await removeFilter(netlink, link.index, rank);
  await removeFilter(netlink, FIREWALL_FILTER.index, FIREWALL_FILTER.rank, FIREWALL_FILTER.hook);
  // Without the filters the table does nothing.
  for (const family of ['ip', 'ip6'])
    await runNft(`delete table ${family} ${PORTS_TABLE}`).catch(() => {});
  await removeLinks(
    netlink,
    links.filter(isOwnLink).map(({ name }) => name),
  );
}

/** Removes what an ended process has left of its kernel path. Does nothing while a process uses it. */
export async function removeKernelPath(): Promise<void> {
  if (!(await withNetlink(undefined, listLinks)).some(isOwnLink)) return;
  const lock = await lockKernelPath();
  if (lock !== undefined) await withNetlink(undefined, removeDevices).finally(() => lock.close());
}

/** Removes the kernel path, unless an attachment still has its veth. */
export async function removeUnusedKernelPath(): Promise<void> {
  const links = await withNetlink(undefined, listLinks);
  if (!links.some((link) => link.kind === 'veth' && tagOf(link))) await removeKernelPath();
}
