/** Refuses routes that cannot work. */
import { compareText } from '../../../base/collections.ts';
import { canonicalAddress } from '../../../base/ip-address.ts';
import { readLabel } from '../../../model/labels.ts';
import {
  describeServiceConflict,
  findEnclosingSubnet,
  findRouteConflict,
} from '../../../model/network-route-conflicts.ts';
import { formatRoute } from '../../../model/network-route-syntax.ts';
import { type NetworkRoute, readRoutes } from '../../../model/network-routes.ts';
import type { ServiceSpec } from '../../../model/service-model.ts';
import type { NetworkObject, NodeObject } from '../../../model/swarm-model.ts';
import { invalid } from './refuse.ts';
import { networksOf } from './service-spec.ts';
import type { ReadonlyState } from './state.ts';
import { ingressOf } from './task-attachments.ts';

/**
 * Checks the routes that a network's new row adds or changes. Removing a route always succeeds.
 *
 * @throws SwarmError `SWARM_INVALID`, `SWARM_PRECONDITION`.
 */
export function checkRoutes(
  state: ReadonlyState,
  network: NetworkObject,
  members: readonly NodeObject[],
): void {
  const stored = readRoutes(state.row('network', network.id) ?? {});
  const unchanged = new Set(stored.map(formatRoute));
  const changed = readRoutes(network).filter((route) => !unchanged.has(formatRoute(route)));
  if (changed.length === 0) return;
  const { name, ingress, internal } = network.spec;
  if (ingress)
    throw invalid(
      'the ingress network cannot have routes: declare them on a network of the service',
    );
  if (internal)
    throw invalid(
      `network ${name} is internal, so it cannot have routes: use a network that is not internal, and restrict its services with shoal.reach`,
    );
  for (const route of changed) {
    checkPrefix(state, network, route.prefix);
    checkSourceAddress(route, members);
  }
  const services = [...state.rows('service')]
    .filter((one) => one.pendingDelete !== true)
    .filter(({ spec }) => networksOf(spec).some(({ target }) => target === network.id))
    .sort((a, b) => compareText(a.id, b.id));
  for (const { spec } of services) checkServiceRoutes(state, spec, network);
}

function checkPrefix(state: ReadonlyState, network: NetworkObject, prefix: string): void {
  const { name, ipv6 } = network.spec;
  if (prefix.includes(':') && !ipv6)
    throw invalid(
      `network ${name} has no IPv6 subnet, so it cannot route ${prefix}: create the network with --ipv6, or with enable_ipv6 in a compose file`,
    );
  const own = findEnclosingSubnet(network, prefix);
  if (own !== undefined)
    throw invalid(
      `${prefix} is inside the subnet ${own} of network ${name} itself: create the network with another --subnet`,
    );
  const ingress = ingressOf(state);
  const subnet = ingress && findEnclosingSubnet(ingress, prefix);
  if (subnet !== undefined)
    throw invalid(
      `${prefix} is inside the ingress subnet ${subnet}: add it to the swarm's label shoal.reserved-subnets, and run 'shoal network move-ingress'`,
    );
}

function checkSourceAddress({ address }: NetworkRoute, members: readonly NodeObject[]): void {
  if (address === undefined) return;
  const owner = members.find((node) =>
    [node.address, node.dataPathAddress].some((own) => canonicalAddress(own) === address),
  );
  if (owner !== undefined)
    throw invalid(
      `${address} belongs to node ${owner.description.hostname}, so it cannot float: leave out 'from' to use the gateway's own address`,
    );
}

/** @throws SwarmError `SWARM_INVALID` if a new ingress network would hide a routed prefix. */
export function checkIngressAgainstRoutes(state: ReadonlyState, ingress: NetworkObject): void {
  const [conflict] = [...state.rows('network')]
    .flatMap((network) => findRouteConflict([network, ingress]) ?? [])
    .sort();
  if (conflict !== undefined) throw invalid(`${conflict}: choose another --subnet`);
}

/**
 * The HTTP proxy is exempt, because its tasks get no routes.
 *
 * @param changed Replaces the stored row of that network.
 * @throws SwarmError `SWARM_INVALID`.
 */
export function checkServiceRoutes(
  state: ReadonlyState,
  spec: ServiceSpec,
  changed?: NetworkObject,
): void {
  if (readLabel('shoal.http.proxy', spec.labels)) return;
  const networks = state
    .pick('network', new Set(networksOf(spec).map(({ target }) => target)))
    .map((network) => (network.id === changed?.id ? changed : network));
  const conflict = findRouteConflict(networks);
  if (conflict !== undefined) throw invalid(describeServiceConflict(spec.name, conflict));
}
