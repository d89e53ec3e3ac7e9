import { isDeepStrictEqual } from 'node:util';
import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import type { SwarmView } from '../../agent/swarm/swarm-view.ts';
import { addCount } from '../../base/collections.ts';
import { canonicalAddress } from '../../base/ip-address.ts';
import type { Assignments } from '../../control/index.ts';
import { declareMetrics } from '../../health/metrics/node/declare.ts';
import { readLabel } from '../../model/labels.ts';
import { ADDRESS_GRANT_FIELDS } from '../../previous/feature-fields.ts';

export const floatingOnNode: NodeFeature = {
  open: ({ node }) => ({
    addMetrics: (metrics) =>
      declareMetrics(metrics, () => node.active?.data.facts.addresses).gauge(
        'shoal_address_held{address}',
        'Whether this node holds a floating address.',
        (all) => all.map(({ address, state }) => [address, Number(state === 'holder')]),
      ),
    join: (swarm) => {
      const update = () => {
        setFloatingRow(swarm);
        swarm.data.flushChanges();
      };
      const close = swarm.session.onQuorum(update);
      return {
        onAssignments: () => setFloatingRow(swarm),
        async beforeTasksStop() {
          const { rows } = swarm.data;
          if (countServices(swarm.assignments).size > 0 || rows.of('gateways').size > 0)
            await swarm.data.call('leaveAddresses').catch(() => {});
        },
        close,
      };
    },
  }),
};

type FloatingSwarm = SwarmView<'data' | 'identity' | 'session'>;

/** Returns the number of services on each floating address. Those of other sites have no ports. */
function countServices({ services }: Assignments): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { labels } of services.filter(({ ports }) => ports.length > 0))
    for (const address of readLabel('shoal.address', labels) ?? []) addCount(counts, address);
  return counts;
}

/** Tells the data process what the election of floating addresses needs besides the ports. */
function setFloatingRow({ data, identity, session, assignments }: FloatingSwarm): void {
  const { nodes, networks } = assignments;
  const servedMax = countServices(assignments);
  // A gateway counts the routes that use an address as one more service.
  const sources = networks.flatMap(({ routes = [] }) => routes.flatMap((one) => one.address ?? []));
  for (const address of new Set(sources)) addCount(servedMax, address);
  const describe = () => {
    const drained = nodes.flatMap(({ id, availability }) => (availability === 'drain' ? id : []));
    const grants = {
      ...ADDRESS_GRANT_FIELDS,
      drained,
      ...(session.hasQuorum && { servedMax: Object.fromEntries(servedMax) }),
    };
    return {
      isDrained: drained.includes(identity.nodeId),
      ofNodes: nodes
        .flatMap(({ address, dataPathAddress }) => [address, dataPathAddress])
        .flatMap((address) => canonicalAddress(address) ?? [])
        .filter((address) => servedMax.has(address)),
      grants,
    };
  };
  const row = servedMax.size === 0 ? undefined : describe();
  if (!isDeepStrictEqual(row, data.rows.one('floating'))) data.set('floating', '', row);
}
