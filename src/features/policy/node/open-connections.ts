import { setImmediate } from 'node:timers/promises';
import type { OwnEndpoint } from '../../../agent/swarm/own-records.ts';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { attempt } from '../../../base/attempt.ts';
import { groupBy } from '../../../base/collections.ts';
import { withoutPrefix } from '../../../base/ip-address.ts';
import { currentIdentityOf } from '../../../data-process/namespaces.ts';
import { listTcpConnections, type TcpConnections } from '../../../dataplane/io/index.ts';
import type { EndpointRecord } from '../../../dataplane/overlay/index.ts';
import { createEvaluator } from '../core/verdicts.ts';
import {
  type AgedEdge,
  EDGES_MAX,
  formatEdgeKey,
  formatIdentity,
  identifyEndpoint,
  isUsersFlow,
} from '../index.ts';

/**
 * Lists the TCP connections that this node's endpoints have accepted from their overlay networks. A pool of connections
 * to a database may be older than any count, and a rule that is missing for it would end it.
 */
export async function listOpenEdges({
  assignments,
  endpoints,
}: SwarmView<'endpoints'>): Promise<AgedEdge[]> {
  const networks = new Map<string, string>(
    assignments.networks.flatMap(({ id, spec }) => (spec.ingress ? [] : [[id, spec.name]])),
  );
  const keyOf = (record: EndpointRecord) => formatIdentity(identifyEndpoint(record, false));
  const owners = new Map<string, ReadonlyMap<string, string>>();
  // A task that reaches itself through its VIP sees the VIP as the client.
  const listOwners = (networkId: string) =>
    new Map([
      ...assignments.services.flatMap(({ name, virtualIps }) =>
        virtualIps
          .filter((vip) => vip.networkId === networkId)
          .map(
            ({ address = '' }) =>
              [withoutPrefix(address), formatIdentity({ kind: 'service', name })] as const,
          ),
      ),
      ...endpoints
        .on(networkId)
        .flatMap((record) =>
          record.addresses.map((cidr) => [withoutPrefix(cidr), keyOf(record)] as const),
        ),
    ]);
  const evaluate = createEvaluator(assignments);
  const edges = new Map<string, AgedEdge>();
  const own = endpoints.own().flatMap(([, one]) => (networks.has(one.record.networkId) ? one : []));
  for (const group of groupBy(own, ({ netnsId }) => netnsId).values()) {
    // Each reading walks the kernel's whole table of connections.
    await setImmediate();
    for (const { local, remote, port, count } of readIncoming(group[0])) {
      const { record } =
        group.find((one) => one.record.addresses.some((cidr) => withoutPrefix(cidr) === local)) ??
        {};
      // A connection to the endpoint's own address passes the loopback link.
      if (record === undefined || remote === local) continue;
      const { networkId } = record;
      const flow = {
        network: networks.get(networkId) ?? '',
        source:
          owners.getOrInsertComputed(networkId, () => listOwners(networkId)).get(remote) ??
          'unknown',
        destination: keyOf(record),
        protocol: 'tcp',
        port,
      } as const;
      const edge = { ...flow, verdict: evaluate(flow) };
      const open = (edges.get(formatEdgeKey(edge))?.open ?? 0) + count;
      edges.set(formatEdgeKey(edge), { ...edge, count: 0, open, firstAgeMs: 0, lastAgeMs: 0 });
    }
  }
  return edges.values().filter(isUsersFlow).toArray().slice(0, EDGES_MAX);
}

/** Returns none if the task has just ended. */
function readIncoming({ netns, netnsId }: OwnEndpoint): TcpConnections[] {
  if (currentIdentityOf(netns) !== netnsId) return [];
  return attempt(() => listTcpConnections(netns)) ?? [];
}
