/** Says which networks the HTTP proxy joins. HTTPS attaches it, and network policy must know where it is. */
import { readLabel } from './labels.ts';
import { type NetworkTarget, PREDEFINED_NETWORKS, type ServiceEntry } from './service-model.ts';
import type { NetworkId } from './swarm-model.ts';

/** The proxy reaches a service on the first of its overlay networks. */
export function findRouteNetwork(networks: readonly NetworkTarget[]): NetworkId | undefined {
  return networks.find(({ target }) => !PREDEFINED_NETWORKS.has(target))?.target;
}

/** Gives each proxy also the networks that its tasks join for the routes, which its spec lacks. */
export function withRouteNetworks<Service extends Pick<ServiceEntry, 'labels' | 'networks'>>(
  services: readonly Service[],
): Service[] {
  const routed = services.flatMap(({ labels, networks }) =>
    labels['shoal.http.host'] === undefined ? [] : (findRouteNetwork(networks) ?? []),
  );
  return services.map((service) => {
    if (!readLabel('shoal.http.proxy', service.labels)) return service;
    const ids = new Set([...service.networks.map(({ target }) => target), ...routed]);
    return { ...service, networks: Array.from(ids, (target) => ({ target })) };
  });
}
