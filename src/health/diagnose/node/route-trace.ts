/** Sends the request of `shoal trace` to an address behind a route, from the namespace of a local endpoint. */
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { formatHostPort } from '../../../base/host-port.ts';
import { canonicalAddress, isInSubnet } from '../../../base/ip-address.ts';
import {
  decodeAddress,
  findRoute,
  isLocalAddress,
  queryLink,
  withNetlink,
} from '../../../dataplane/io/index.ts';
import { findRouteTo } from '../../../model/network-route-lookup.ts';
import { formatRoute } from '../../../model/network-route-syntax.ts';
import { readRoutes } from '../../../model/network-routes.ts';
import {
  checkFlow,
  findNamed,
  formatIdentity,
  identifyEndpoint,
  type NamedIdentity,
} from '../../../model/policy/index.ts';
import { invalidRequest } from '../../../model/swarm-error.ts';
import type { RouteTraced, RouteTraceRequest } from '../index.ts';
import { endpointName, localEndpoints } from './endpoints.ts';
import { checkedSwarmOf } from './policy-check.ts';
import { exchange } from './trace-request.ts';

type Swarm = SwarmView<'attachments' | 'data' | 'endpoints' | 'paths'>;

/** Finds a local endpoint of the client, and the route that its namespace uses for the address. */
function findClientRoute(swarm: Swarm, client: NamedIdentity, address: string) {
  const endpoint = localEndpoints(swarm).find(
    ({ saved, assigned }) =>
      assigned?.purpose !== 'gateway' &&
      formatIdentity(identifyEndpoint({ ...saved, service: assigned?.service }, false)) ===
        formatIdentity(client),
  );
  const own = swarm.endpoints.own();
  const netnsId = own.find(([id]) => id === endpoint?.saved.id)?.[1].netnsId;
  if (endpoint === undefined || netnsId === undefined)
    throw invalidRequest(
      `${client.name} has no endpoint on this node: choose a node that runs it with --from`,
    );
  const { networks } = swarm.assignments;
  const attached = own.flatMap(([, one]) => (one.netnsId === netnsId ? one.record.networkId : []));
  const overlay = networks.find(
    ({ id, subnets }) =>
      attached.includes(id) && subnets.some(({ subnet }) => isInSubnet(address, subnet)),
  );
  if (overlay !== undefined)
    throw invalidRequest(
      `${address} is on the network ${overlay.spec.name}, not behind a gateway: trace its service by name`,
    );
  const row = swarm.data.rows.of('routeClients').get(netnsId);
  const routes = networks
    .filter(({ id }) => row?.links.some(({ networkId }) => networkId === id))
    .flatMap((network) => readRoutes(network).map((route) => ({ ...route, network })));
  const route = findRouteTo(address, routes);
  if (row === undefined || route === undefined)
    throw invalidRequest(
      `${client.name} has no route to ${address}, so that traffic uses no gateway: see the routes in 'shoal status'`,
    );
  return { name: endpointName(endpoint), row, route };
}

/** Asks the client's kernel for the next hop, and returns the name of its link unless that hop is a gateway. */
function findBypass(swarm: Swarm, netns: string, address: string): Promise<string | undefined> {
  const gateways = [...swarm.data.rows.of('routedNetworks').values()].flatMap(({ routes }) =>
    routes.flatMap((route) => route.gateways),
  );
  return withNetlink(netns, async (netlink) => {
    if (isLocalAddress(netlink, address)) return 'lo';
    const { links: [link] = [], nextHop } = findRoute(netlink, address) ?? {};
    const hop = nextHop && canonicalAddress(decodeAddress(nextHop));
    if (link === undefined || gateways.some(({ endpoint }) => endpoint && endpoint.address === hop))
      return undefined;
    return queryLink(netlink, link)?.name;
  });
}

export async function traceRoute(swarm: Swarm, request: RouteTraceRequest): Promise<RouteTraced> {
  const { address, port } = request;
  const checked = checkedSwarmOf(swarm.assignments);
  const client = findNamed(checked, request.as);
  if (typeof client === 'string') throw invalidRequest(client);
  const { name, row, route } = findClientRoute(swarm, client, address);
  const destination = formatHostPort({ address, port });
  const outcome = await exchange(row.netns, address, port, { ...request, service: destination });
  // Read afterwards, because a retransmitted SYN follows a failover.
  await swarm.data.refreshFacts();
  const { used = [], failures = [] } = swarm.data.facts.routes ?? {};
  const use = used.find((one) => one.networkId === route.network.id && one.prefix === route.prefix);
  const check = checkFlow(checked, request.as, destination);
  return {
    client: `${name} in network ${route.network.spec.name}`,
    destination,
    route: formatRoute(route),
    hasConflict: failures.some(
      (one) => one.name === row.name && one.conflicts.includes(route.prefix),
    ),
    bypass: await findBypass(swarm, row.netns, address),
    selected: use?.selected,
    gateways: [...(use?.gateways ?? [])],
    paths: swarm.paths.list().filter(({ node }) => node === use?.selected),
    // `shoal.reach` does not apply to containers.
    policy: typeof check === 'string' ? undefined : check.rulings[0],
    ...outcome,
  };
}
