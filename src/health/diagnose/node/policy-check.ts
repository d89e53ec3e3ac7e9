import { json, type Reply } from '../../../api/index.ts';
import { withoutPrefix } from '../../../base/ip-address.ts';
import type { Assignments } from '../../../control/index.ts';
import { gatewaysOf, readRoutes } from '../../../model/network-routes.ts';
import { type CheckedSwarm, checkFlow } from '../../../model/policy/index.ts';
import { withRouteNetworks } from '../../../model/route-networks.ts';
import { usesHostNetwork } from '../../../model/service-model.ts';
import { invalidRequest } from '../../../model/swarm-error.ts';

/** Returns the labels and networks as this node knows them. */
export function checkedSwarmOf({ cluster, networks, nodes, services }: Assignments): CheckedSwarm {
  const overlays = new Map(networks.flatMap(({ id, spec }) => (spec.ingress ? [] : [[id, spec]])));
  const checked = withRouteNetworks(services).map(
    ({ name, labels, networks: targets, virtualIps }) => ({
      name,
      labels,
      networks: targets.flatMap(({ target }) => overlays.get(target) ?? []),
      isOnHost: usesHostNetwork({ networks: targets }),
      addresses: virtualIps.flatMap(({ address }) => (address ? withoutPrefix(address) : [])),
    }),
  );
  return {
    labels: cluster.policyLabels ?? {},
    services: new Map(checked.map((one) => [one.name, one])),
    subnets: new Map(networks.map(({ spec, subnets }) => [spec, subnets.map((one) => one.subnet)])),
    routes: networks.flatMap((network) =>
      readRoutes(network).map((route) => ({
        network: network.spec,
        prefix: route.prefix,
        gateways: gatewaysOf(route, nodes).map(({ hostname }) => hostname),
      })),
    ),
    nodes: new Map(
      nodes.flatMap(({ hostname, address, dataPathAddress }) => [
        [address, hostname],
        [dataPathAddress, hostname],
      ]),
    ),
  };
}

/** Any node answers, from its assignments. */
export function answerCheck(assignments: Assignments, query: URLSearchParams): Reply {
  const swarm = checkedSwarmOf(assignments);
  const answer = checkFlow(swarm, query.get('from') ?? '', query.get('to') ?? '');
  if (typeof answer === 'string') throw invalidRequest(answer);
  return json(answer);
}
