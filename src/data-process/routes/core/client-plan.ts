/** Derives the kernel routes of one client namespace from its networks' routes and the selected gateways. */
import { groupBy } from '../../../base/collections.ts';
import { longestFirst, type RouteClientRow, type RoutedNetworkRow, type RouteRow } from './rows.ts';

/** A default route is split in two, so that it wins over the namespace's own default route, whatever its metric. */
const HALVES: Readonly<Record<string, readonly string[]>> = {
  '0.0.0.0/0': ['0.0.0.0/1', '128.0.0.0/1'],
  '::/0': ['::/1', '8000::/1'],
};

export interface ClientRoute {
  readonly destination: string;
  /** `linkAddress` identifies the client's interface. Without a next hop the destination is unreachable. */
  readonly nextHop: { readonly gateway: string; readonly linkAddress: string } | undefined;
}

export interface ClientPlan {
  readonly routes: readonly ClientRoute[];
  readonly conflicts: readonly string[];
}

const describeExit = ({ address, gateways }: RouteRow) =>
  `${address} ${gateways.map(({ node }) => node).sort()}`;

/**
 * If two networks route one prefix differently, the prefix is unreachable: a guess could send a command to the device
 * with the same address at another site.
 */
export function planClientRoutes(
  links: RouteClientRow['links'],
  networks: ReadonlyMap<string, RoutedNetworkRow>,
  gatewayOf: (networkId: string, prefix: string) => string | undefined,
): ClientPlan {
  const offers = links
    .flatMap((link) =>
      (networks.get(link.networkId)?.routes ?? []).map((one) => ({ ...one, link })),
    )
    .sort(longestFirst);
  const routes = new Map<string, ClientRoute>();
  const conflicts: string[] = [];
  for (const [prefix, group] of groupBy(offers, (offer) => offer.prefix)) {
    const isConflict = new Set(group.map(describeExit)).size > 1;
    if (isConflict) conflicts.push(prefix);
    const [nextHop] = (isConflict ? [] : group).flatMap(({ link }) => {
      const gateway = gatewayOf(link.networkId, prefix);
      return gateway === undefined ? [] : { gateway, linkAddress: link.address };
    });
    for (const destination of HALVES[prefix] ?? [prefix])
      if (!routes.has(destination)) routes.set(destination, { destination, nextHop });
  }
  return { routes: [...routes.values()], conflicts };
}
