import { errorMessage } from '../../../base/error.ts';
import { canonicalAddress, isInSubnet } from '../../../base/ip-address.ts';
import type { Logger } from '../../../base/logger.ts';
import { type BridgePort, REACH_TABLE } from '../../../dataplane/host/core/reach-items.ts';
import {
  type EgressBridge,
  type HostState,
  hasNftSampling,
} from '../../../dataplane/host/index.ts';
import {
  findDefaultRoute,
  forgetTranslated,
  type Netlink,
  runNft,
  withNetlink,
} from '../../../dataplane/io/index.ts';
import { formatMac } from '../../../dataplane/wire/ethernet.ts';
import { isPrefixWithin } from '../../../model/network-route-syntax.ts';
import { parsePolicyIdentity } from '../../../model/policy/identity.ts';
import { setNamespaceSysctls } from '../../namespace-sysctls.ts';
import { currentIdentityOf } from '../../namespaces.ts';
import type { Rows } from '../../rows.ts';
import type { ExitRating } from '../core/exits.ts';
import {
  GATEWAY_TABLE,
  gatewayReachRules,
  gatewayRules,
  HELPER_TABLES,
  isEnforcing,
  sourceNatItems,
} from '../core/gateway-rules.ts';
import { findHiddenSubnets } from '../core/hidden-subnets.ts';
import { exitGuardItems, firewallWatchItems } from '../core/host-rules.ts';
import {
  type GatewayRow,
  isServedBy,
  type RoutedNetworkRow,
  type RouteRow,
  type ServedRoute,
} from '../core/rows.ts';
import type { GatewayReport } from '../wire/messages.ts';
import { ExitWatch } from './exit-watch.ts';
import { FirewallWatch } from './firewall-watch.ts';
import { holdsAddress } from './host-reachability.ts';
import { LanWatch } from './lan-watch.ts';
import { SourceRouting } from './source-routing.ts';

export const SOURCE_NAT_OWNER = 'network routes';
export const CHECKS_OWNER = 'route checks';
const RETRY_MS = 10_000;
const NO_BRIDGE = 'the router namespace is not on the egress bridge';
const NO_IPV6 = 'tasks on this node have no IPv6 egress';

function setForwarding(netns: string, isOn: boolean): void {
  const value = isOn ? '1' : '0';
  setNamespaceSysctls(netns, {
    'net.ipv4.ip_forward': value,
    'net.ipv6.conf.all.forwarding': value,
    // Otherwise a late retransmission counts as invalid, and is dropped.
    'net.netfilter.nf_conntrack_tcp_be_liberal': '1',
  });
}

export interface GatewaysOptions {
  readonly self: string;
  readonly dataDir: string;
  readonly log: Logger;
  readonly rows: Rows;
  readonly host: HostState;
  readonly egress: Pick<EgressBridge, 'findPorts' | 'subnet'>;
}

interface Gateway {
  readonly networkId: string;
  readonly row: GatewayRow;
  readonly network: RoutedNetworkRow;
  /** The routes that select this node. */
  readonly routes: readonly RouteRow[];
  readonly port: BridgePort | undefined;
  /** The key is the prefix. */
  readonly exits: ReadonlyMap<string, ExitRating> | undefined;
}

const guardsOf = ({ exits }: Gateway) =>
  [...(exits?.values() ?? [])].flatMap(({ guards }) => guards);

type Rating = Pick<ServedRoute, 'state' | 'error'>;

interface Outcome {
  readonly text: string;
  readonly error: string | undefined;
  readonly atMs: number;
}

const replaceTable = (name: string, body: string) =>
  `add table inet ${name}\ndelete table inet ${name}\ntable inet ${name} {${body}\n}\n`;

/** Configures this node's router namespaces, and rates their routes. A route is reported only after it is applied. */
export class Gateways {
  /** The key is the VNI. `undefined` until the first pass has ended. */
  reports: ReadonlyMap<number, GatewayReport> | undefined;
  served: readonly ServedRoute[] = [];
  /** The source addresses of the routes that this host cannot carry. */
  blockedSources: readonly string[] = [];
  readonly #options: GatewaysOptions;
  /** What was last applied, by network ID, and under the empty key on the host. */
  readonly #outcomes = new Map<string, Outcome>();
  readonly #ports = new WeakMap<GatewayRow, BridgePort | undefined>();
  readonly #exits: ExitWatch;
  readonly #sourceRouting: SourceRouting;
  readonly #firewall = new FirewallWatch();
  readonly #lans = new LanWatch();
  #gateways: readonly Gateway[] = [];
  /** The host's tables of `CHECKS_OWNER`, as JSON. */
  #checkItems: string | undefined;
  /** The source addresses in the host's table. */
  #sources: readonly string[] = [];

  constructor(options: GatewaysOptions) {
    this.#options = options;
    this.#exits = new ExitWatch(options.dataDir, options.log);
    this.#sourceRouting = new SourceRouting(options.host);
  }

  /** Call it every few seconds. The next `reconcile` reports the result. */
  checkPaths(): void {
    this.#lans.check(
      this.#gateways.flatMap(guardsOf).flatMap((one) => (one.isOnLink ? one.prefix : [])),
    );
    this.#firewall.check(
      this.#gateways.flatMap(({ row: { netns, netnsId }, routes }) =>
        currentIdentityOf(netns) === netnsId ? routes.map(({ prefix }) => ({ prefix, netns })) : [],
      ),
    );
  }

  /** Calls must not overlap. */
  async reconcile(): Promise<void> {
    const gateways = await this.#list();
    await this.#applyChecks(gateways);
    const natError = await this.#applySourceNat(gateways);
    const reports = new Map<number, GatewayReport>();
    const served: ServedRoute[] = [];
    for (const gateway of gateways) {
      const { network, row, routes } = gateway;
      const rated = await withNetlink(undefined, (netlink) =>
        Promise.all(
          routes.map(async (one) => ({
            ...one,
            ...(await rate(netlink, row, one, this.#ratePath(gateway, one), natError)),
          })),
        ),
      );
      const usable = rated.filter(({ state }) => state !== 'no_address' && state !== 'not_set_up');
      const error = await this.#applyFilter(gateway, new Set(usable.map(({ id }) => id)));
      const results = rated.map((one) => (error ? { ...one, ...notSetUp(error) } : one));
      served.push(...results.map((one) => this.#describe(gateway, one)));
      const states = new Map(results.map(({ id, state }) => [id, state]));
      reports.set(network.vni, { isEnforcing: isEnforcing(row.reach), states });
    }
    for (const key of this.#outcomes.keys())
      if (key !== '' && !gateways.some((one) => one.networkId === key)) this.#outcomes.delete(key);
    this.reports = reports;
    this.served = served;
    this.#gateways = gateways;
    this.blockedSources = gateways.flatMap((gateway) =>
      gateway.routes.flatMap((route) =>
        route.address && this.#ratePath(gateway, route).state === 'no_route' ? route.address : [],
      ),
    );
  }

  /** Clients only need to know that the source address is elsewhere. The operator also learns that the standby is broken. */
  #describe(gateway: Gateway, route: RouteRow & Rating): ServedRoute {
    const { subnet } = this.#options.egress;
    const path = this.#ratePath(gateway, route);
    const { state, error } =
      route.state === 'no_address' && path.state === 'no_route' ? path : route;
    const hidden = subnet ? findHiddenSubnets(route.prefix, [subnet], subnet) : [];
    return { networkId: gateway.networkId, prefix: route.prefix, state, error, hidden };
  }

  /** Rates the way of a route's packets through the host. */
  #ratePath({ exits }: Gateway, { prefix }: RouteRow): Rating {
    const { subnet } = this.#options.egress;
    const exit = exits?.get(prefix);
    if (exit === undefined || subnet === undefined) return notSetUp(NO_BRIDGE);
    const silent = exit.guards.find((guard) => this.#lans.isSilent(guard.prefix));
    const lanError =
      silent &&
      `no known device on ${silent.prefix} replies any more; check the switch and the devices, and ping one from this host`;
    const error = isPrefixWithin(prefix, subnet)
      ? `its bridge shoal-out has the subnet ${subnet}, and moves at a reboot`
      : (exit.error ?? lanError ?? this.#firewall.errorOf(prefix));
    return error === undefined ? { state: exit.state } : { state: 'no_route', error };
  }

  /** A failure does not stop the routes. The host's state retries it, and reports it. */
  async #applyChecks(gateways: readonly Gateway[]): Promise<void> {
    const routers = gateways.flatMap((one) =>
      one.port ? { port: one.port, guards: guardsOf(one) } : [],
    );
    const canWatch = routers.length > 0 && (await hasNftSampling());
    const items = [
      ...exitGuardItems(routers),
      ...(canWatch ? firewallWatchItems(routers.map(({ port }) => port)) : []),
    ];
    const json = JSON.stringify(items);
    if (json !== this.#checkItems) await this.#options.host.want(CHECKS_OWNER, items);
    this.#checkItems = json;
  }

  async #list(): Promise<Gateway[]> {
    const { rows, self, egress } = this.#options;
    const found = [...rows.of('gateways')].flatMap(([networkId, row]) => {
      const network = rows.of('routedNetworks').get(networkId);
      if (network === undefined || currentIdentityOf(row.netns) !== row.netnsId) return [];
      const routes = network.routes.filter((route) => isServedBy(route, self));
      return { networkId, row, network, routes };
    });
    // A lookup waits for the tasks that are joining the bridge, so it is not repeated.
    const unknown = found.flatMap(({ row }) => (this.#ports.get(row) ? [] : row));
    const ports = unknown.length === 0 ? [] : await egress.findPorts(unknown);
    for (const [index, row] of unknown.entries()) this.#ports.set(row, ports[index]);
    const served = rows.one('servedRoutes');
    if (served !== undefined) this.#exits.keepOnly(served);
    // The exits are rated with these rules in place.
    await this.#sourceRouting.set(
      found.flatMap(({ row, routes }) => {
        const port = this.#ports.get(row);
        return port ? { port, routes } : [];
      }),
    );
    const gateways: Gateway[] = [];
    for (const one of found) {
      const port = this.#ports.get(one.row);
      const exits = port && (await this.#exits.rate(one.networkId, one.network, one.routes, port));
      gateways.push({ ...one, port, exits });
    }
    return gateways;
  }

  /** Runs `apply` if `text` has changed, or if it has failed a while ago. @returns The error. */
  async #applyOnce(key: string, text: string, apply: () => Promise<string | undefined>) {
    const before = this.#outcomes.get(key);
    const atMs = performance.now();
    if (before?.text === text && (!before.error || atMs - before.atMs < RETRY_MS))
      return before.error;
    const error = await apply();
    this.#outcomes.set(key, { text, error, atMs });
    return error;
  }

  #applySourceNat(gateways: readonly Gateway[]): Promise<string | undefined> {
    const { rows, host } = this.#options;
    const items = sourceNatItems(
      gateways.flatMap(({ port, routes }) => (port ? { port, routes } : [])),
      rows.one('reservedPorts') ?? {},
    );
    return this.#applyOnce('', JSON.stringify(items), async () => {
      const error = await host.want(SOURCE_NAT_OWNER, items);
      await this.#retranslate(gateways);
      return error;
    });
  }

  /** NAT is decided for a flow's first packet, so a busy UDP flow would keep a route's former address forever. */
  async #retranslate(gateways: readonly Gateway[]): Promise<void> {
    const former = this.#sources;
    this.#sources = gateways.flatMap(({ routes }) => routes.flatMap((one) => one.address ?? []));
    if (former.length + this.#sources.length === 0) return;
    // Best effort: the kernel may lack nf_conntrack_netlink.
    await forgetTranslated(({ source, destination, translated }) => {
      const route = gateways
        .find(({ port }) => port?.addresses[0] === source || port?.address6 === source)
        ?.routes.find(({ prefix }) => isInSubnet(destination, prefix));
      if (route === undefined) return false;
      const address = canonicalAddress(translated) ?? '';
      return route.address ? address !== route.address : former.includes(address);
    }).catch(() => {});
  }

  /** The namespace forwards only while its rules are current. */
  async #applyFilter(gateway: Gateway, servedIds: ReadonlySet<number>) {
    const { networkId, row, network, port } = gateway;
    const bridgeSubnet = this.#options.egress.subnet;
    if (port === undefined || bridgeSubnet === undefined) return NO_BRIDGE;
    const routes = network.routes.map(({ id, prefix }) => ({
      prefix,
      isServed: servedIds.has(id),
    }));
    const senders = row.reach ? this.#listSenders(network.vni) : [];
    const script =
      replaceTable(
        GATEWAY_TABLE,
        gatewayRules({ subnets: row.subnets, bridgeSubnet, routes, guards: guardsOf(gateway) }),
      ) + replaceTable(REACH_TABLE, gatewayReachRules(row.reach, senders));
    return this.#applyOnce(networkId, row.netns + script, async () => {
      if (!this.#outcomes.get(networkId)?.text.startsWith(row.netns)) await addHelpers(row.netns);
      const error = await runNft(script, row.netns).then(() => undefined, errorMessage);
      if (currentIdentityOf(row.netns) === row.netnsId) setForwarding(row.netns, !error);
      return error;
    });
  }

  #listSenders(vni: number) {
    return [...this.#options.rows.of('identities').values()].flatMap((row) => {
      if (row.vni !== vni) return [];
      const identity = parsePolicyIdentity(row.identity);
      const service = identity.kind === 'service' ? identity.name : undefined;
      return { mac: formatMac(row.mac), service };
    });
  }
}

/** Best effort: without a helper, only that protocol's second flow fails. */
async function addHelpers(netns: string): Promise<void> {
  await Promise.allSettled(
    HELPER_TABLES.map(({ name, body }) => runNft(replaceTable(name, body), netns)),
  );
}

const notSetUp = (error: string): Rating => ({ state: 'not_set_up', error });

async function rate(
  host: Netlink,
  { netns, isDrained }: GatewayRow,
  { prefix, address }: RouteRow,
  path: Rating,
  natError: string | undefined,
): Promise<Rating> {
  if (address !== undefined && natError !== undefined) return notSetUp(natError);
  if (address !== undefined && !holdsAddress(host, address)) return { state: 'no_address' };
  if (prefix.includes(':')) {
    const lookup = withNetlink(netns, async (netlink) => findDefaultRoute(netlink, true));
    if ((await lookup.catch(() => undefined)) === undefined) return notSetUp(NO_IPV6);
  }
  return isDrained && path.state !== 'no_route' ? { state: 'drained' } : path;
}
