import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import type { ServedRoute } from '../../../data-process/routes/core/rows.ts';
import {
  LISTED_MAX,
  NOTICE_CHARS_MAX,
  type NodeReport,
  REPORTED_ROUTES_MAX,
} from '../../../health/problems/wire/node-report.ts';
import { gatewayKeyOf, readRoutes } from '../../../model/network-routes.ts';

const NO_ADDRESS = 'the network has no free address for the gateway';

const shorten = <Item extends { readonly error?: string | undefined }>(item: Item) => ({
  ...item,
  error: item.error?.slice(0, NOTICE_CHARS_MAX),
});

/** @param errors Why a router namespace could not be created, by network ID. */
export async function reportRoutes(
  swarm: SwarmView<'data' | 'identity'>,
  errors: ReadonlyMap<string, string>,
): Promise<Partial<NodeReport>> {
  const { data, assignments, identity } = swarm;
  await data.refreshFacts();
  const { used = [], served = [], failures = [] } = data.facts.routes ?? {};
  const keys = new Set(assignments.attachments.map(({ key }) => key));
  // The data process knows only the gateways whose namespace exists.
  const missing = assignments.networks.flatMap((network): ServedRoute[] => {
    const error = keys.has(gatewayKeyOf(network.id)) ? errors.get(network.id) : NO_ADDRESS;
    if (error === undefined) return [];
    return readRoutes(network)
      .filter(({ gateways }) => gateways?.includes(identity.nodeId))
      .map(({ prefix }) => ({ networkId: network.id, prefix, state: 'not_set_up', error }));
  });
  return {
    networkRoutes: {
      used: used
        .slice(0, REPORTED_ROUTES_MAX)
        .map((one) => ({ ...one, hidden: one.hidden?.slice(0, LISTED_MAX) })),
      served: [...missing, ...served].slice(0, REPORTED_ROUTES_MAX).map(shorten),
      failures: failures
        .slice(0, LISTED_MAX)
        .map((one) => ({ ...shorten(one), conflicts: one.conflicts.slice(0, LISTED_MAX) })),
    },
  };
}
