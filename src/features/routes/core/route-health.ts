/** Combines the declared routes with what gateways report about themselves, and what clients observe. */
import { groupBy } from '../../../base/collections.ts';
import { compareNames } from '../../../base/compare-names.ts';
import {
  describeGatewayState,
  isBrokenState,
} from '../../../data-process/routes/core/gateway-states.ts';
import type { Facts, NodeFacts } from '../../../health/problems/core/facts.ts';
import { REPORTED_ROUTES_MAX } from '../../../health/problems/wire/node-report.ts';
import type { NetworkRouteOverview } from '../../../health/problems/wire/overview.ts';
import { gatewaysOf, type NetworkRoute, readRoutes } from '../../../model/network-routes.ts';
import type { NetworkObject } from '../../../model/swarm-model.ts';

declare module '../../../health/problems/core/facts.ts' {
  interface Facts {
    /** The networks that have the label `shoal.routes`. */
    readonly routedNetworks?: readonly Pick<NetworkObject, 'id' | 'spec' | 'routes'>[];
  }
}

export interface GatewayHealth {
  readonly node: NodeFacts;
  /** An `ObservedState`, or a state of a later release. */
  readonly state: string;
  readonly error?: string | undefined;
  readonly hidden?: readonly string[] | undefined;
  /** The client nodes that get no reply from it. */
  readonly unreachableFrom: readonly NodeFacts[];
  readonly isSelected: boolean;
}

export interface RouteHealth {
  readonly network: string;
  readonly route: NetworkRoute;
  readonly gateways: readonly GatewayHealth[];
  /** The client nodes that reject the route's traffic. */
  readonly rejecting: readonly NodeFacts[];
  /** The parts of the prefix that a client's or gateway's own subnets hide. */
  readonly hidden: readonly { readonly node: NodeFacts; readonly subnet: string }[];
  readonly state: NetworkRouteOverview['state'];
}

const isSilent = (state: string) => state === 'down' || state === 'absent';

export const isImpaired = ({ state, unreachableFrom }: GatewayHealth) =>
  isBrokenState(state) || unreachableFrom.length > 0;

/** Returns `undefined` if the node has not answered, or its report is truncated. */
function findOwnState({ report }: NodeFacts, networkId: string, prefix: string) {
  if (report === undefined) return undefined;
  const { served = [] } = report.networkRoutes ?? {};
  const own = served.find((one) => one.networkId === networkId && one.prefix === prefix);
  if (own !== undefined) return { state: own.state, error: own.error, hidden: own.hidden };
  return served.length < REPORTED_ROUTES_MAX ? { state: 'not_set_up' } : undefined;
}

/** A gateway forwards without its agent, so its clients know better than the node's state does. */
function inferState(node: NodeFacts, observed: readonly string[]): string {
  if (observed.length > 0) return observed.find((state) => !isSilent(state)) ?? 'down';
  return node.state === 'down' && !node.isForwarding ? 'down' : 'unknown';
}

export function assessRoutes({ routedNetworks = [], nodes }: Facts): RouteHealth[] {
  const usesByRoute = groupBy(
    nodes.flatMap((client) =>
      (client.report?.networkRoutes?.used ?? []).map((use) => ({ ...use, client })),
    ),
    ({ networkId, prefix }) => `${networkId} ${prefix}`,
  );
  return routedNetworks.flatMap((network) =>
    readRoutes(network).map((route): RouteHealth => {
      const uses = [...(usesByRoute.get(`${network.id} ${route.prefix}`) ?? [])];
      const gateways = gatewaysOf(route, nodes).map((node): GatewayHealth => {
        const views = uses.flatMap(({ client, gateways }) =>
          gateways.flatMap((one) => (one.node === node.id ? { client, state: one.state } : [])),
        );
        const observed = views.map(({ state }) => state);
        return {
          node,
          ...(findOwnState(node, network.id, route.prefix) ?? {
            state: inferState(node, observed),
          }),
          unreachableFrom: views.flatMap(({ client, state }) => (isSilent(state) ? client : [])),
          isSelected: uses.some(({ selected }) => selected === node.id),
        };
      });
      const rejecting = uses.flatMap(({ client, selected }) => (selected ? [] : client));
      const hidden = [...gateways, ...uses.map((use) => ({ ...use, node: use.client }))].flatMap(
        ({ node, hidden = [] }) => hidden.map((subnet) => ({ node, subnet })),
      );
      return {
        network: network.spec.name,
        route,
        gateways,
        rejecting,
        hidden,
        state: summarize(gateways, rejecting, hidden.length > 0),
      };
    }),
  );
}

function summarize(
  gateways: readonly GatewayHealth[],
  rejecting: readonly NodeFacts[],
  isPartlyHidden: boolean,
): RouteHealth['state'] {
  const usable = gateways.filter(({ state }) => !isBrokenState(state) && state !== 'no_address');
  if (usable.length === 0 || rejecting.length > 0) return 'unavailable';
  if (isPartlyHidden || gateways.some(isImpaired)) return 'degraded';
  return usable.every(({ state }) => state === 'unknown') ? 'unknown' : 'available';
}

export function describeRoutes(facts: Facts): NetworkRouteOverview[] {
  return assessRoutes(facts)
    .map(({ network, route: { prefix, address }, gateways, state }) => ({
      network,
      prefix,
      ...(address !== undefined && { address }),
      state,
      gateways: gateways.map(({ node, state, isSelected }) => ({
        node: node.name,
        state: describeGatewayState(state).word,
        isSelected,
      })),
    }))
    .sort((a, b) => compareNames(a.network, b.network) || compareNames(a.prefix, b.prefix));
}
