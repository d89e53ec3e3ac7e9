import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import type { Assignments } from '../../control/index.ts';
import { EGRESS_BRIDGE, type EgressBridge } from '../../dataplane/host/index.ts';
import { findOverlap } from '../../model/egress-subnet.ts';
import { readRoutes } from '../../model/network-routes.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem } from '../../model/problem-texts.ts';

/** The subnets and addresses that a new bridge must not cover. */
export const avoidedByEgress = (assignments: Assignments) => [
  ...usedBySwarm(assignments),
  ...assignments.networks.flatMap((network) => readRoutes(network).map(({ prefix }) => prefix)),
  ...nameServers(),
];

/** The node's own ports and the published ones, which masquerading must not give to tasks. */
export function reservedPorts({ cluster, services }: Assignments, gossipPort: number) {
  const published = (protocol: string) =>
    services.flatMap(({ ports }) =>
      ports.flatMap((port) => (port.protocol === protocol ? port.publishedPort : [])),
    );
  return { tcp: published('tcp'), udp: [cluster.dataPathPort, gossipPort, ...published('udp')] };
}

/** Names a route, node or network that the bridge hides. These can appear after its subnet was chosen. */
export function egressConflict(
  { subnet, hiddenRoutes }: Pick<EgressBridge, 'subnet' | 'hiddenRoutes'>,
  assignments: Assignments,
  routes: readonly string[],
): DetectedProblem | undefined {
  if (subnet === undefined) return undefined;
  // A wider route is a summary, of which the operator may have chosen an unused part.
  const prefixOf = (cidr: string) => Number(cidr.split('/')[1]);
  const specific = [...routes, ...hiddenRoutes].filter(
    (route) => prefixOf(route) >= Math.min(prefixOf(subnet), 16),
  );
  const overlap = findOverlap(subnet, [...specific, ...usedBySwarm(assignments)]);
  if (overlap === undefined) return undefined;
  return createProblem('subnet_overlap/bridge', { name: EGRESS_BRIDGE, subnet, other: overlap });
}

function usedBySwarm({ cluster, networks, nodes }: Assignments): string[] {
  return [
    ...(cluster.reservedSubnets ?? []),
    ...networks.flatMap(({ subnets }) => subnets.map(({ subnet }) => subnet)),
    ...nodes.flatMap(({ address, dataPathAddress }) => [address, dataPathAddress]),
  ];
}

function nameServers(): string[] {
  return readOrEmpty('/etc/resolv.conf').match(/(?<=^nameserver[ \t]{1,8})[\d.]+/gm) ?? [];
}
