/** The store and `shoal stack deploy` share these rules. */

import { readLabel } from '../labels.ts';
import { findRouteNetwork } from '../route-networks.ts';
import { listNetworks, type ServiceSpec } from '../service-model.ts';
import type { Site } from '../sites.ts';
import type { Labels } from '../swarm-model.ts';
import { isProxy, isWildcard, listClaimedHosts, mapRedirects, PROXY_PORTS } from './http-routes.ts';

/** Returns why the names of a service cannot be served, whatever other services there are. */
export function findSpecFault(spec: ServiceSpec): string | undefined {
  const hosts = readLabel('shoal.http.host', spec.labels);
  if (hosts === undefined) return undefined;
  const fault = findHostFault(spec, listClaimedHosts(spec.labels));
  if (fault !== undefined) return `label shoal.http.host ${fault}`;
  return findNameFault(spec.labels, hosts);
}

function findHostFault(spec: ServiceSpec, hosts: readonly string[]): string | undefined {
  if (isProxy(spec.labels)) return 'would route the proxy to itself: remove one of the two labels';
  if (spec.mode.kind.endsWith('-job'))
    return 'needs a service that keeps running, and this is a job';
  if (findRouteNetwork(listNetworks(spec)) === undefined)
    return "needs an overlay network: create one with 'shoal network create NAME', and give the service '--network NAME'";
  if (spec.endpoint?.mode === 'dnsrr') return 'needs a virtual IP: use the endpoint mode vip';
  const wildcard = hosts.find(isWildcard);
  if (wildcard !== undefined && readLabel('shoal.http.certificate', spec.labels) === 'auto')
    return `has the wildcard ${wildcard}, for which Shoal cannot order a certificate: set shoal.http.certificate to your own secrets, or to none`;
  return undefined;
}

function findNameFault(labels: Labels, hosts: readonly string[]): string | undefined {
  for (const [host, to] of mapRedirects(labels)) {
    if (hosts.includes(host))
      return `label shoal.http.redirect has ${host}, which the service also serves: remove it from shoal.http.host`;
    if (!hosts.includes(to) || isWildcard(to))
      return `label shoal.http.redirect has no target for ${host}: choose a name of shoal.http.host that is no wildcard`;
  }
  for (const host of readLabel('shoal.http.port-by-name', labels)?.keys() ?? [])
    if (!hosts.includes(host))
      return `label shoal.http.port-by-name has ${host}, which the service does not serve: add it to shoal.http.host`;
  return undefined;
}

/** Every proxy serves every name, so a name cannot lead to another service at each site. */
export const adviseOnTakenRoute = (site: Site | undefined) =>
  site
    ? 'host names are the same at all sites, so give each site its own, or publish a port'
    : 'choose another name, or another shoal.http.path';

type Port = { readonly protocol: string; readonly publishedPort?: number | undefined };

export interface PortUser extends Pick<ServiceSpec, 'name' | 'labels'> {
  readonly endpoint?: { readonly ports?: readonly Port[] };
}

const isNamed = (one?: PortUser) => one?.labels['shoal.http.host'] !== undefined;

export const findProxyPort = (one?: PortUser) =>
  one?.endpoint?.ports?.find(
    ({ protocol, publishedPort: port }) =>
      protocol === 'tcp' && (port === PROXY_PORTS.http || port === PROXY_PORTS.https),
  )?.publishedPort;

/**
 * Returns why a change would keep Shoal from creating its proxy. Once a proxy exists, it holds its ports like any service.
 *
 * @param all The services after the change, with `service`.
 */
export function findPortConflict(
  service: PortUser,
  before: PortUser | undefined,
  all: readonly PortUser[],
): string | undefined {
  const gains = (has: (one?: PortUser) => unknown) => has(service) && !has(before);
  if (!(gains(isNamed) || gains(findProxyPort)) || all.some(({ labels }) => isProxy(labels)))
    return undefined;
  const sorted = all.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const [named, holder] = [sorted.find(isNamed), sorted.find(findProxyPort)];
  if (named === undefined || holder === undefined) return undefined;
  return `service ${holder.name} publishes port ${findProxyPort(holder)}, which the HTTP proxy needs for the host name of service ${named.name}: remove that port, or first create a proxy on other ports with the label shoal.http.proxy=true`;
}
