/** Chooses the targets of the egress check, among the addresses that the host is configured to use. */
import { isIP } from 'node:net';
import ipaddr from 'ipaddr.js';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import { listOutsideAttempts } from '../../../dataplane/host/index.ts';
import { findDefaultRoute, findRoute, withNetlink } from '../../../dataplane/io/index.ts';
import { parseUpstreams } from '../../../dataplane/names/index.ts';
import { findRouteTo, isExcludedFromRoute } from '../../../model/network-route-lookup.ts';
import { defaultRoute } from './host-network.ts';

/** A firewall that allows anything outwards allows this port. */
const GATEWAY_PORT = 443;
const DNS_PORT = 53;
const ROUTED_TARGETS_MAX = 8;
/** The second file has the servers behind systemd-resolved's stub. */
const RESOLV_CONFS = ['/etc/resolv.conf', '/run/systemd/resolve/resolv.conf'];

export interface Target {
  readonly host: string;
  readonly port: number;
}

export interface FamilyTargets {
  /** The default gateway and another node. */
  readonly near: readonly Target[];
  /** These are contacted only if no near target answers. */
  readonly nameServers: readonly Target[];
}

/** Returns an entry for each address family in which the host has a default route or a near target. */
export function findTargets({
  assignments,
  identity,
  gossip,
}: SwarmView<'gossip' | 'identity'>): Promise<FamilyTargets[]> {
  // Without a quorum the assignments call a node ready that is cut off.
  const alive = new Set(gossip.members().flatMap(({ id, state }) => (state === 'alive' ? id : [])));
  const peers = assignments.nodes
    .filter(({ id, state }) => id !== identity.nodeId && state === 'ready' && alive.has(id))
    .map(({ gossipAddress, gossipPort }) => ({ host: gossipAddress, port: gossipPort }));
  const servers = RESOLV_CONFS.flatMap((path) => parseUpstreams(readOrEmpty(path)))
    .filter((one) => !one.includes('%'))
    .map((one) => ipaddr.process(one))
    // Clouds share such addresses with their metadata service, which operators close to containers on purpose.
    .filter((one) => one.range() !== 'linkLocal')
    .map(String);
  return withNetlink(undefined, async (netlink) => {
    const families: FamilyTargets[] = [];
    for (const version of [4, 6] as const) {
      // Packets to IPv6 link-local addresses are never forwarded.
      const isRouted = ({ host }: Target) =>
        isIP(host) === version &&
        !host.startsWith('fe80:') &&
        findRoute(netlink, host) !== undefined;
      const hasDefault = findDefaultRoute(netlink, version === 6) !== undefined;
      const gateway = {
        host: (hasDefault && (await defaultRoute(version))?.gateway) || '',
        port: GATEWAY_PORT,
      };
      const near = [[gateway], peers].flatMap((group) => group.find(isRouted) ?? []);
      const nameServers = Array.from(new Set(servers), (host) => ({ host, port: DNS_PORT })).filter(
        isRouted,
      );
      if (hasDefault || near.length > 0) families.push({ near, nameServers });
    }
    return families;
  });
}

/**
 * Returns the destinations behind this gateway whose latest connections got no reply. Guessed targets would disturb
 * devices, and would mistake an allow list for a failure. `findTargets` covers default routes.
 */
export function findRoutedTargets({ data }: SwarmView<'data'>): Target[] {
  const routes = data.facts.routes?.served.filter(({ prefix }) => !prefix.endsWith('/0')) ?? [];
  if (routes.length === 0) return [];
  const targets = new Map<string, Target>();
  for (const { address: host, port, reached } of listOutsideAttempts().reverse()) {
    if (targets.size === ROUTED_TARGETS_MAX) break;
    if (reached === 'since' || targets.has(host)) continue;
    const route = findRouteTo(host, routes);
    if (route && !isExcludedFromRoute(host, route.prefix)) targets.set(host, { host, port });
  }
  return [...targets.values()];
}
