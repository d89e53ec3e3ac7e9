import { isDeepStrictEqual } from 'node:util';
import type { OwnEndpoint } from '../../../agent/swarm/own-records.ts';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import type { TableEndpoint } from '../../../agent/swarm/table-inputs.ts';
import type { TableFollower, TableSources } from '../../../agent/swarm/table-publisher.ts';
import { compareText, groupBy, setOrDelete } from '../../../base/collections.ts';
import { canonicalAddress, withoutPrefix } from '../../../base/ip-address.ts';
import { guestPortName } from '../../../data-process/guests/model/guest.ts';
import { identifyNamespace } from '../../../data-process/namespaces.ts';
import {
  type GatewayRow,
  isServedBy,
  longestFirst,
  type RouteClientRow,
  type RoutedNetworkRow,
  type RouteRow,
} from '../../../data-process/routes/core/rows.ts';
import { routeId } from '../../../data-process/routes/wire/messages.ts';
import type { RowTable, RowTypes } from '../../../data-process/rows.ts';
import { type NetworkRoute, readRoutes } from '../../../model/network-routes.ts';
import type { ServiceEntry } from '../../../model/service-model.ts';
import type { Labels, NetworkObject } from '../../../model/swarm-model.ts';
import { readReach } from '../../policy/index.ts';

type Swarm = SwarmView<'data' | 'endpoints' | 'identity'>;

const plainAddress = (cidr: string) => canonicalAddress(withoutPrefix(cidr)) ?? '';

/** Derives the rows of routes in the same update as the forwarding tables. */
export class RouteRows implements TableFollower {
  readonly #swarm: Swarm;
  readonly #sources: TableSources;
  /** The key of these two maps is an attachment ID, or `NETWORK NODE KEY` for the endpoint of another node. */
  readonly #endpoints = new Map<string, Pick<TableEndpoint, 'networkId' | 'service'>>();
  readonly #gateways = new Map<string, TableEndpoint & { readonly node: string }>();
  /** The labels of removed services by name, while their tasks are stopping. */
  readonly #removed = new Map<string, Labels>();
  readonly #hostNetnsId = identifyNamespace(undefined);
  #networks: readonly NetworkObject[] = [];

  constructor(swarm: Swarm, sources: TableSources) {
    this.#swarm = swarm;
    this.#sources = sources;
  }

  networksChanged(): void {
    this.#networks = this.#sources.networks
      .values()
      .filter((n) => readRoutes(n).length > 0)
      .toArray();
  }

  setService(before: ServiceEntry | undefined, after: ServiceEntry | undefined): void {
    if (before && !after && this.#networks.length > 0)
      this.#removed.set(before.name, before.labels);
  }

  setEndpoint(id: string, endpoint: TableEndpoint | undefined, isLocal: boolean): void {
    setOrDelete(this.#endpoints, id, endpoint);
    if (!endpoint?.isGateway) this.#gateways.delete(id);
    else {
      const node = isLocal ? this.#swarm.identity.nodeId : (id.split(' ')[1] ?? '');
      this.#gateways.set(id, { ...endpoint, node });
    }
  }

  /** A gateway that enforces `shoal.reach` drops unknown senders, so a new task waits until it is known. */
  hasPolicyOn(networkId: string): boolean {
    return this.#networks.some(({ id }) => id === networkId) && !!this.#reachOn(networkId);
  }

  write(): void {
    const { data, endpoints } = this.#swarm;
    const hasRows =
      data.rows.of('routedNetworks').size > 0 || data.rows.one('servedRoutes')?.length;
    if (this.#networks.length === 0 && !hasRows) return;
    const own = endpoints.own().filter(([id]) => this.#endpoints.has(id));
    const byNetwork = groupBy(own, ([, { record }]) => record.networkId);
    const networks = new Map<string, RoutedNetworkRow>();
    const gateways = new Map<string, GatewayRow>();
    const clients: OwnEndpoint[] = [];
    for (const network of this.#networks) {
      const local = byNetwork.get(network.id);
      if (local === undefined) continue;
      const routes = readRoutes(network).map((route) => this.#toRow(network.id, route));
      const users = local.flatMap(([id, one]) => (this.#isRouteClient(id, one) ? one : []));
      const hasGuests = local.some(([id]) => data.rows.of('resolvers').has(guestPortName(id)));
      const hasClients = users.length > 0 || hasGuests;
      networks.set(network.id, { vni: network.vni, routes: routes.sort(longestFirst), hasClients });
      clients.push(...users);
      const { netns, netnsId = '' } = local.find(([, { record }]) => record.isGateway)?.[1] ?? {};
      if (netns) gateways.set(network.id, { netns, netnsId, ...this.#describe(network, routes) });
    }
    this.#replace('routedNetworks', networks);
    this.#replace('gateways', gateways);
    this.#replace('servedRoutes', new Map([['', this.#listServed()]]));
    this.#replace(
      'routeClients',
      toClientRows(
        clients,
        own.map(([, one]) => one),
      ),
    );
    for (const name of this.#removed.keys())
      if (!this.#endpoints.values().some(({ service }) => service?.name === name))
        this.#removed.delete(name);
  }

  /**
   * The host's routing is never changed, however it was attached. The HTTP proxy, whose attachments are not those of
   * its task, joins the networks of unrelated stacks, and must not take any of their routes.
   */
  #isRouteClient(id: string, { netnsId, record }: OwnEndpoint): boolean {
    if (record.isGateway || netnsId === this.#hostNetnsId) return false;
    const task = this.#swarm.assignments.tasks.find((one) => one.id === record.service?.taskId);
    return task?.networks.some(({ attachmentId }) => attachmentId === id) ?? true;
  }

  #listServed(): string[] {
    const self = this.#swarm.identity.nodeId;
    return this.#networks.flatMap((network) =>
      readRoutes(network).flatMap(({ prefix, gateways }) =>
        gateways?.includes(self) ? `${network.id} ${prefix}` : [],
      ),
    );
  }

  #replace<Table extends RowTable>(table: Table, rows: ReadonlyMap<string, RowTypes[Table]>): void {
    const { data } = this.#swarm;
    for (const key of new Set([...data.rows.of(table).keys(), ...rows.keys()]))
      if (!isDeepStrictEqual(rows.get(key), data.rows.of(table).get(key)))
        data.set(table, key, rows.get(key));
  }

  #toRow(networkId: string, route: NetworkRoute): RouteRow {
    const { prefix, address } = route;
    const self = this.#swarm.identity.nodeId;
    const metered = this.#swarm.assignments.nodes.filter(({ isMetered }) => isMetered);
    const gateways = (route.gateways ?? []).map((node, index) => ({
      node,
      preference: route.preferences?.[index] ?? index,
      isMetered: node !== self && metered.some(({ id }) => id === node || id === self),
      endpoint: this.#findEndpoint(networkId, node, prefix.includes(':')),
    }));
    return { id: routeId(route), prefix, address, gateways };
  }

  #findEndpoint(networkId: string, node: string, isV6: boolean) {
    const state = this.#swarm.data.rows.of('members').get(node);
    if (state === 'dead' || state === 'left') return undefined;
    const gateway = [...this.#gateways.values()].findLast(
      (one) => one.networkId === networkId && one.node === node,
    );
    const cidr = gateway?.addresses.find((one) => one.includes(':') === isV6);
    return gateway && cidr ? { address: plainAddress(cidr), mac: gateway.mac } : undefined;
  }

  #describe({ id, subnets }: NetworkObject, routes: readonly RouteRow[]) {
    const { nodes } = this.#swarm.assignments;
    const self = this.#swarm.identity.nodeId;
    const isOfNode = (address: string) =>
      nodes.some((one) => [one.address, one.dataPathAddress].map(plainAddress).includes(address));
    const sources = routes.flatMap((one) => (isServedBy(one, self) && one.address) || []);
    const reach = this.#reachOn(id);
    return {
      subnets: subnets.map(({ subnet }) => subnet),
      isDrained: nodes.some((node) => node.id === self && node.availability === 'drain'),
      floating: sources.filter((address) => !isOfNode(address)),
      ...(reach && { reach }),
    };
  }

  #reachOn(networkId: string): GatewayRow['reach'] {
    const { services, cluster } = this.#swarm.assignments;
    const present = new Set<string | undefined>();
    for (const one of this.#endpoints.values())
      if (one.networkId === networkId) present.add(one.service?.name);
    const labelsByName = new Map(
      this.#removed
        .entries()
        .filter(([name]) => present.has(name))
        .toArray(),
    );
    for (const { name, labels, networks } of services)
      if (present.has(name) || networks.some(({ target }) => target === networkId))
        labelsByName.set(name, labels);
    const all = Array.from(labelsByName, ([service, labels]) => ({
      service,
      reach: readReach(labels, cluster.policyLabels ?? {}),
    })).sort((a, b) => compareText(a.service, b.service));
    const policies = all.flatMap(({ service, reach }) => (reach ? { service, ...reach } : []));
    const open = all.flatMap(({ service, reach }) => (reach ? [] : service));
    return policies.length === 0 ? undefined : { policies, open };
  }
}

function toClientRows(
  clients: readonly OwnEndpoint[],
  all: readonly OwnEndpoint[],
): Map<string, RouteClientRow> {
  const attached = groupBy(all, (one) => one.netnsId);
  const rows = new Map<string, RouteClientRow>();
  for (const [netnsId, group] of groupBy(clients, (one) => one.netnsId)) {
    const [{ netns, record }] = group;
    const links = group.map(({ record: { networkId, addresses } }) => ({
      networkId,
      address: plainAddress(addresses[0] ?? ''),
    }));
    const networkCount = attached.get(netnsId)?.length ?? 0;
    if (netns !== undefined) rows.set(netnsId, { netns, name: record.name, links, networkCount });
  }
  return rows;
}
