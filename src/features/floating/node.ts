import { isDeepStrictEqual } from 'node:util';
import type { NodeFeature } from '../../agent/swarm/node-feature.js';
import { canonicalAddress } from '../../base/ip-address.js';
import type { Assignments } from '../../control/index.js';
import type { DataClient } from '../../data-process/client.js';
import { readLabel } from '../../model/labels.js';
import { declareMetrics } from '../../tools/metrics/node/declare.js';

export const floatingOnNode: NodeFeature = {
  open: ({ node }) => ({
    addMetrics: (metrics) =>
      declareMetrics(metrics, () => node.active?.data.facts.addresses).gauge(
        'shoal_address_held{address}',
        'Whether this node holds a floating address.',
        (all) => all.map(({ address, state }) => [address, Number(state === 'holder')]),
      ),
    join: (swarm) => ({
      onAssignments: () => setFloatingRow(swarm.data, swarm.identity.nodeId, swarm.assignments),
      async beforeTasksStop() {
        if (swarm.data.rows.one('floating') || swarm.data.rows.of('gateways').size > 0)
          await swarm.data.call('leaveAddresses').catch(() => {});
      },
    }),
  }),
};

/** Tells the data process what the election of floating addresses needs besides the ports. */
function setFloatingRow(
  data: Pick<DataClient, 'rows' | 'set'>,
  self: string,
  { services, nodes }: Pick<Assignments, 'services' | 'nodes'>,
): void {
  const addresses = new Set(
    services.flatMap(({ labels }) => readLabel('shoal.address', labels) ?? []),
  );
  const row =
    addresses.size === 0
      ? undefined
      : {
          isDrained: nodes.some(({ id, availability }) => id === self && availability === 'drain'),
          ofNodes: nodes
            .flatMap(({ address, dataPathAddress }) => [address, dataPathAddress])
            .flatMap((address) => canonicalAddress(address) ?? [])
            .filter((address) => addresses.has(address)),
        };
  if (!isDeepStrictEqual(row, data.rows.one('floating'))) data.set('floating', '', row);
}
