import { readFileSync } from 'node:fs';
import type { Assignments } from '../../control/index.js';
import { EgressBridge, type HostState } from '../../dataplane/host/index.js';
import type { AgentConfig } from '../host/config.js';
import { INGRESS_IFNAME } from '../host/interfaces.js';

export function createEgress(
  host: HostState,
  config: AgentConfig,
  assignments: () => Assignments,
): EgressBridge {
  return new EgressBridge(host, {
    subnet: config.outsideSubnet,
    avoided: () => [...usedBySwarm(assignments()), ...nameServers()],
    overlayLinks: [INGRESS_IFNAME],
  });
}

/** The node's own ports and the published ones, which masquerading must not give to tasks. */
export function reservedPorts({ cluster, services }: Assignments, gossipPort: number) {
  const published = (protocol: string) =>
    services.flatMap(({ ports }) =>
      ports.flatMap((port) => (port.protocol === protocol ? port.publishedPort : [])),
    );
  return { tcp: published('tcp'), udp: [cluster.dataPathPort, gossipPort, ...published('udp')] };
}

function usedBySwarm({ cluster, networks, nodes }: Assignments): string[] {
  return [
    ...(cluster.reservedSubnets ?? []),
    ...networks.flatMap(({ subnets }) => subnets.map(({ subnet }) => subnet)),
    ...nodes.flatMap(({ address, dataPathAddress }) => [address, dataPathAddress]),
  ];
}

function nameServers(): string[] {
  try {
    return (
      readFileSync('/etc/resolv.conf', 'utf8').match(/(?<=^nameserver[ \t]{1,8})[\d.]+/gm) ?? []
    );
  } catch {
    return [];
  }
}
