import { formatRoute, isPrefixWithin } from './network-route-syntax.ts';
import type { NetworkRoute } from './network-routes.ts';

export interface RoutedNetwork {
  readonly spec: { readonly name: string };
  readonly subnets: readonly { readonly subnet: string }[];
  readonly routes?: readonly NetworkRoute[];
}

/** Returns the subnet of a network that contains a whole prefix. */
export function findEnclosingSubnet(network: RoutedNetwork, prefix: string): string | undefined {
  return network.subnets.find(({ subnet }) => isPrefixWithin(prefix, subnet))?.subnet;
}

/**
 * Explains why one namespace cannot be on all these networks, if it cannot. Nested prefixes are valid, because the longest
 * match wins.
 */
export function findRouteConflict(networks: readonly RoutedNetwork[]): string | undefined {
  const seen = new Map<string, { readonly name: string; readonly text: string }>();
  for (const network of networks) {
    const { name } = network.spec;
    for (const route of network.routes ?? []) {
      const { prefix } = route;
      const text = formatRoute(route);
      const earlier = seen.get(prefix);
      if (earlier !== undefined && earlier.text !== text)
        return `network ${earlier.name} routes ${earlier.text}, but network ${name} routes ${text}`;
      seen.set(prefix, { name, text });
      for (const other of networks) {
        const subnet = findEnclosingSubnet(other, prefix);
        if (subnet !== undefined)
          return `network ${name} routes ${prefix}, which is inside the subnet ${subnet} of network ${other.spec.name}`;
      }
    }
  }
  return undefined;
}

export const describeServiceConflict = (service: string, conflict: string) =>
  `service ${service} would have conflicting routes: ${conflict}; use a separate service for each network, or change the route`;
