/** This file defines what the labels `shoal.http.*` mean. Managers and nodes derive the same routes from it. */
import type { AddressRange } from '../../base/address-ranges.ts';
import { compareText } from '../../base/collections.ts';
import { readLabel } from '../labels.ts';
import { readHttpPorts, withTaskPorts } from '../readiness.ts';
import { findRouteNetwork } from '../route-networks.ts';
import {
  listNetworks,
  NAMESPACE_LABEL,
  type ServiceEntry,
  type ServiceObject,
  type TaskObject,
} from '../service-model.ts';
import type { Labels, NetworkId, ServiceId } from '../swarm-model.ts';
import type { CertificateSource, TaskProtocol } from './http-values.ts';

/** Caddy listens at these ports inside its task. */
export const PROXY_PORTS = { http: 80, https: 443 } as const;

const PROBED_HOSTS_MAX = 4;

export type RoutedService = Pick<
  ServiceEntry,
  'id' | 'name' | 'labels' | 'virtualIps' | 'networks'
>;

/** The requests for a host name and a path prefix go to a service's VIP. */
export interface HttpRoute {
  /** The name is canonical, and may begin with `*.`. */
  readonly host: string;
  readonly path: string;
  readonly serviceId: ServiceId;
  readonly serviceName: string;
  /** Names of secrets are looked up in this stack first. */
  readonly stack: string | undefined;
  readonly networkId: NetworkId;
  readonly address: string;
  readonly port: number;
  /** While an update moves the port, each task listens either on `port` or on one of these. */
  readonly otherPorts?: readonly number[];
  /** What the service asks for. `Site.owner` decides. */
  readonly certificate: CertificateSource;
  /** The following fields are `undefined` unless their labels are set, as `digestSites` requires. */
  readonly protocol?: 'h2c' | undefined;
  /** The proxy redirects to this name, and the service gets no request. */
  readonly redirectTo?: string | undefined;
  readonly trustedProxies?: readonly AddressRange[] | undefined;
  /** `allowFrom` and `auth`, a secret's name, also protect the routes of other services below `path`. */
  readonly allowFrom?: readonly AddressRange[] | undefined;
  readonly auth?: string | undefined;
}

export interface HttpSite {
  readonly host: string;
  /** The longest path comes first. */
  readonly routes: readonly HttpRoute[];
  /** This route's label decides about the name's certificate. */
  readonly owner: HttpRoute;
}

/** Returns whether these are the labels of a service whose tasks are Caddy, and get routes and private keys. */
export function isProxy(labels: Labels): boolean {
  return labels['shoal.http.proxy'] !== undefined && readLabel('shoal.http.proxy', labels);
}

export function isProxyTask({ serviceLabels }: Pick<TaskObject, 'serviceLabels'>): boolean {
  return isProxy(serviceLabels);
}

export interface RoutedPort extends Pick<HttpRoute, 'port' | 'otherPorts'> {
  readonly protocol: TaskProtocol;
}

/** Returns the port of a service's tasks for each of its host names. */
function mapRoutedPorts(labels: Labels): ReadonlyMap<string, RoutedPort> {
  const [port = 0, ...otherPorts] = readHttpPorts(labels);
  const shared = { port, ...(otherPorts.length > 0 && { otherPorts }) };
  const protocol = readLabel('shoal.http.protocol', labels);
  const byName = readLabel('shoal.http.port-by-name', labels);
  return new Map(
    readLabel('shoal.http.host', labels)?.map((host) => {
      const own = byName?.get(host);
      return [
        host,
        { ...(own ? { port: own.port } : shared), protocol: own?.protocol ?? protocol },
      ];
    }),
  );
}

/** Returns the distinct ports of its tasks to which a service's names are routed, in the order of the names. */
export function listRoutedPorts(labels: Labels): RoutedPort[] {
  const all = [...mapRoutedPorts(labels).values()];
  return [...new Map(all.map((one) => [`${one.port}/${one.protocol}`, one])).values()];
}

/** Returns the routes at which a task is probed: those of the first host names, and one for each further port. */
export function listProbedRoutes(labels: Labels) {
  const isPlain = readLabel('shoal.http.certificate', labels) === 'none';
  const seen = new Set<string>();
  return [...mapRoutedPorts(labels)].flatMap(([name, { port, protocol }], index) => {
    if (index >= PROBED_HOSTS_MAX && seen.has(`${port}/${protocol}`)) return [];
    seen.add(`${port}/${protocol}`);
    const host = name.replace('*', 'shoal-check');
    return { port, protocol, visitor: { host, scheme: isPlain ? 'http' : 'https' } } as const;
  });
}

export function mapRedirects(labels: Labels): ReadonlyMap<string, string> {
  const first = readLabel('shoal.http.host', labels)?.find((host) => !isWildcard(host)) ?? '';
  const written = readLabel('shoal.http.redirect', labels) ?? [];
  return new Map([...written].map(([host, to]) => [host, to || first]));
}

/** Returns the names that a service claims: those that it serves, and those that redirect to them. */
export function listClaimedHosts(labels: Labels): string[] {
  const hosts = readLabel('shoal.http.host', labels);
  return hosts === undefined ? [] : [...hosts, ...mapRedirects(labels).keys()];
}

/** Returns the stored services that have host names. */
export function toRoutedServices(rows: Iterable<ServiceObject>): RoutedService[] {
  const services: RoutedService[] = [];
  for (const row of rows)
    if (row.pendingDelete !== true && row.spec.labels['shoal.http.host'] !== undefined) {
      const { id, spec, endpoint } = row;
      const { virtualIps } = endpoint;
      const labels = withTaskPorts(row);
      services.push({ id, name: spec.name, labels, virtualIps, networks: listNetworks(spec) });
    }
  return services;
}

/** Returns no routes for a stored service without a VIP, although a new one is refused. */
export function readRoutes({ id, name, labels, virtualIps, networks }: RoutedService): HttpRoute[] {
  if (labels['shoal.http.host'] === undefined) return [];
  const networkId = findRouteNetwork(networks);
  // IPv4 comes first, and every program listens there.
  const cidr = virtualIps.find((vip) => vip.networkId === networkId)?.address;
  if (networkId === undefined || cidr === undefined) return [];
  const common = {
    path: readLabel('shoal.http.path', labels),
    serviceId: id,
    serviceName: name,
    stack: labels[NAMESPACE_LABEL],
    networkId,
    address: cidr.slice(0, cidr.indexOf('/')),
  };
  const auth = readLabel('shoal.http.auth', labels);
  const settings = {
    certificate: readLabel('shoal.http.certificate', labels),
    trustedProxies: readLabel('shoal.http.trusted-proxies', labels),
    allowFrom: readLabel('shoal.allow-from', labels),
  };
  // The order of the fields is part of the digest that managers and proxies compare.
  const served = Array.from(mapRoutedPorts(labels), ([host, { protocol, ...ports }]): HttpRoute => {
    return {
      host,
      ...common,
      ...ports,
      ...settings,
      auth,
      ...(protocol === 'h2c' && { protocol }),
    };
  });
  // The target is served at the same path, so only a longer path can redirect again, and there is no loop.
  const redirects = [...mapRedirects(labels)].flatMap(([host, redirectTo]) => {
    const target = served.find((one) => one.host === redirectTo && !isWildcard(one.host));
    const isServed = served.some((one) => one.host === host);
    return target && !isServed ? { ...target, host, redirectTo, auth: undefined } : [];
  });
  return [...served, ...redirects];
}

export const isWildcard = (host: string) => host.startsWith('*.');
/** One service without a certificate must not take that of the others away. */
const rank = ({ certificate }: HttpRoute) =>
  certificate === 'none' ? 0 : certificate === 'auto' ? 1 : 2;

/** Returns the sites in the order in which requests are matched: by name, with wildcards last. */
export function deriveSites(services: Iterable<RoutedService>): HttpSite[] {
  const routes = [...services]
    .flatMap(readRoutes)
    .sort(
      (a, b) =>
        Number(isWildcard(a.host)) - Number(isWildcard(b.host)) ||
        compareText(a.host, b.host) ||
        b.path.length - a.path.length ||
        compareText(a.path, b.path) ||
        compareText(a.serviceName, b.serviceName),
    );
  const sites: { host: string; routes: HttpRoute[]; owner: HttpRoute }[] = [];
  for (const route of routes) {
    const site = sites.at(-1);
    if (site?.host !== route.host) sites.push({ host: route.host, routes: [route], owner: route });
    // New duplicates are refused, but the store may have some.
    else if (site.routes.at(-1)?.path !== route.path) {
      site.routes.push(route);
      if (rank(route) >= rank(site.owner)) site.owner = route;
    }
  }
  return sites;
}

/** Returns the names for which the leader orders certificates. HTTP-01 cannot prove a wildcard. */
export function listNamesToCertify(sites: readonly HttpSite[]): string[] {
  return sites.flatMap(({ host, owner }) =>
    owner.certificate === 'auto' && !isWildcard(host) ? host : [],
  );
}

/** Shoal creates a proxy of this name if the swarm has routes and no proxy. */
export const MANAGED_PROXY_NAME = 'shoal-http';

/** Returns whether Shoal has created the service as the swarm's proxy. */
export function isManagedProxy(labels: Labels): boolean {
  return isProxy(labels) && labels['shoal.http.made-with'] !== undefined;
}

/** A proxy's task joins the network of each route through an attachment with this key. The task need not restart for it. */
export const routeKeyOf = (taskId: string, networkId: string) =>
  `task:${taskId}:${networkId}:route`;

/** Returns the proxy's task if `key` is that of an attachment for routes. */
export function taskIdOfRouteKey(key: string): string | undefined {
  return key.startsWith('task:') && key.endsWith(':route') ? key.split(':')[1] : undefined;
}

export function listCertificateSecrets(labels: Labels): readonly string[] {
  const source = readLabel('shoal.http.certificate', labels);
  return typeof source === 'string' ? [] : source;
}

export function listLabelSecrets(labels: Labels) {
  const auth = readLabel('shoal.http.auth', labels);
  return [
    ['shoal.http.certificate', listCertificateSecrets(labels)],
    ['shoal.http.auth', auth === undefined ? [] : [auth]],
  ] as const;
}

/** The accounts of a route reach the proxy among the certificates, under this id, which is no host name. */
export const accountsIdOf = ({ stack = '', auth }: HttpRoute) => `accounts:${stack}/${auth}`;

/** A name means the secret of the service's stack if there is one, as in a compose file. */
export function findInStack<Found>(
  name: string,
  stack: string | undefined,
  find: (name: string) => Found | undefined,
): Found | undefined {
  return (stack === undefined ? undefined : find(`${stack}_${name}`)) ?? find(name);
}
