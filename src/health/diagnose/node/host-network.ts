import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, isIP, isIPv4 } from 'node:net';
import { networkInterfaces } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { errorCode } from '../../../base/error.ts';
import { portHolder } from '../../../base/io/port-holder.ts';
import { parseJson } from '../../../base/json.ts';
import {
  ARP_FILTER,
  decodeAnswer,
  encodeProbe,
  formatMac,
  parseMac,
} from '../../../dataplane/inspect/index.ts';
import {
  findRoute,
  listLinks,
  RawSocket,
  runCommand,
  withNetlink,
} from '../../../dataplane/io/index.ts';
import { DEVICE_NAME } from '../../../dataplane/kernel/index.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { isUplinkName, UPLINKS_MAX } from '../../../model/uplinks.ts';

const ARP_PROBES = 3;
const ARP_INTERVAL_MS = 100;
const NO_MAC = '00:00:00:00:00:00';
const LISTED_MAX = 8;

interface IpLink {
  readonly ifname?: string;
  readonly address?: string;
  readonly linkinfo?: { readonly info_data?: { readonly port?: number } };
  readonly addr_info?: readonly { readonly local?: string }[];
}

interface IpRoute {
  readonly dev?: string;
  readonly gateway?: string;
  readonly nexthops?: readonly IpRoute[];
}

async function ip<Row = IpLink>(words: string): Promise<readonly Row[]> {
  const { stdout } = await runCommand('ip', ['-json', ...words.split(' ')]);
  return (parseJson(stdout) as Row[] | undefined) ?? [];
}

/** The first next hop of the preferred default route. */
export async function defaultRoute(version: 4 | 6 = 4): Promise<IpRoute | undefined> {
  const [route] = await ip<IpRoute>(`-${version} route show default`);
  return route?.nexthops?.[0] ?? route;
}

/** Suggests the agent option `uplinks` if several interfaces have a default route in one family. */
export async function unusedUplinks(listed: readonly string[]): Promise<DetectedProblem[]> {
  if (listed.length > 0) return [];
  for (const version of [4, 6]) {
    const routes = await ip<IpRoute>(`-${version} route show default`);
    const links = routes.flatMap((one) => one.nexthops ?? one).map(({ dev = '' }) => dev);
    const names = new Set(links)
      .values()
      .filter((name) => isUplinkName(name) && name !== 'lo')
      .toArray();
    if (names.length > 1)
      return [createProblem('uplink_unused', { names: names.slice(0, UPLINKS_MAX).join() })];
  }
  return [];
}

export function findInterface(address: string): { name: string; mac: string } | undefined {
  for (const [label, entries] of Object.entries(networkInterfaces())) {
    const mac = entries?.find((entry) => entry.address === address)?.mac;
    if (mac !== undefined) return { name: label.replace(/:.*/, ''), mac };
  }
  return undefined;
}

/** The interface through which other nodes are reached. The node's address may be on another, such as `lo`. */
export function underlayLink(address: string, peers: readonly string[]) {
  return withNetlink(undefined, async (netlink) => {
    const routes = peers.filter(isIP).map((peer) => findRoute(netlink, peer));
    const used = new Set(routes.flatMap((route) => route?.links ?? []));
    const links = (await listLinks(netlink)).filter(({ index }) => used.has(index));
    const own = findInterface(address);
    return (
      links.find(({ name }) => name === own?.name) ??
      links[0] ??
      (own?.name === 'lo' ? undefined : own)
    );
  });
}

/** Asks the LAN for each IPv4 address. For IPv6 the kernel has done that. */
export async function duplicateAddresses(addresses: readonly string[]): Promise<DetectedProblem[]> {
  const probed = addresses.filter(isIPv4).map(async (address) => {
    const macs = await otherOwners(address);
    return macs.map((mac) => createProblem('duplicate_address/host', { address, mac }));
  });
  const [links, ...found] = await Promise.all([ip('-6 address show dadfailed'), ...probed]);
  const failed = links.flatMap(({ addr_info = [] }) =>
    addr_info.flatMap(({ local }) => local ?? []),
  );
  return [
    ...found.flat(),
    ...failed.map((address) => createProblem('duplicate_address/host', { address })),
  ];
}

async function otherOwners(address: string): Promise<string[]> {
  const link = findInterface(address);
  if (link === undefined || link.mac === NO_MAC) return [];
  using socket = RawSocket.onLink({ link: link.name, header: 'ethernet', filter: ARP_FILTER });
  for (let probe = 0; probe < ARP_PROBES; probe++) {
    socket.send(encodeProbe(parseMac(link.mac) ?? 0, address));
    await delay(ARP_INTERVAL_MS);
  }
  const answers = socket.drain().map(({ bytes }) => decodeAnswer(bytes));
  const owners = new Set(
    answers.flatMap((one) => (one?.address === address ? formatMac(one.mac) : [])),
  );
  owners.delete(link.mac);
  // Linux answers for all its addresses on all its links.
  if (owners.size > 0) for (const own of await ip('-brief link')) owners.delete(own.address ?? '');
  return [...owners].slice(0, LISTED_MAX);
}

async function isTaken(protocol: 'tcp' | 'udp', port: number): Promise<boolean> {
  const socket = protocol === 'tcp' ? createServer().listen(port) : createSocket('udp4').bind(port);
  try {
    await once(socket, 'listening');
    return false;
  } catch (error) {
    return errorCode(error) === 'EADDRINUSE';
  } finally {
    socket.close();
  }
}

/** Finds other users of the agent's ports, on a host whose agent has not opened them. A worker has no control port. */
export async function takenPorts(data: number, gossip: number, control: number | undefined) {
  const devices = (await ip('-details link show up type vxlan')).filter(
    ({ linkinfo }) => linkinfo?.info_data?.port === data,
  );
  const problems = devices
    // The kernel path keeps its device while the agent is unreachable.
    .filter(({ ifname }) => ifname !== DEVICE_NAME)
    .slice(0, LISTED_MAX)
    .map(({ ifname = '' }) => createProblem('port_taken/vxlan', { port: data, device: ifname }));
  const ports = [
    ['udp', devices.length === 0 ? data : undefined, 'data'],
    ['udp', gossip, 'gossip'],
    ['tcp', gossip, 'gossip'],
    ['tcp', control, 'control'],
  ] as const;
  for (const [protocol, port, use] of ports) {
    if (port === undefined || !(await isTaken(protocol, port))) continue;
    const holder = portHolder(protocol, port);
    problems.push(createProblem('port_taken/agent', { key: `${port}/${protocol}`, use, holder }));
  }
  return problems;
}
