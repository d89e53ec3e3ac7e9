import { canonicalAddress } from '../../../base/ip-address.ts';
import { decodeAddress, queryNftSet, replaceNftTable } from '../../../dataplane/io/index.ts';
import { currentIdentityOf } from '../../namespaces.ts';
import { familyOf, type RouteClientRow, type RoutedNetworkRow } from '../core/rows.ts';

const TABLE = ['inet', 'shoal_route_use'] as const;
/** Elements outlast the two seconds between polls. */
const SET = 'size 1024; flags dynamic,timeout; timeout 3s;';

export interface WatchedClient {
  readonly netns: string;
  readonly links: readonly Pick<RouteClientRow['links'][number], 'networkId'>[];
}

/** Neighbour discovery is not traffic, so packets for the gateway itself do not count. */
function rulesOf(hops: readonly string[]): string {
  if (hops.length === 0) return '';
  const rules = hops.map((hop) => {
    const ip = familyOf(hop);
    return `${ip} daddr != ${hop} rt ${ip} nexthop ${hop} update @used_${ip} { rt ${ip} nexthop }`;
  });
  return `
    set used_ip { type ipv4_addr; ${SET} }
    set used_ip6 { type ipv6_addr; ${SET} }
    chain postrouting {
      type filter hook postrouting priority 0
      ${rules.join('\n')}
    }`;
}

/** Returns the addresses of all gateways of a network, if one of them is metered. */
function listHops(network: RoutedNetworkRow | undefined): string[] {
  const gateways = network?.routes.flatMap((route) => route.gateways) ?? [];
  if (!gateways.some(({ isMetered }) => isMetered)) return [];
  return [...new Set(gateways.flatMap(({ endpoint }) => endpoint?.address ?? []))];
}

/**
 * Tells which networks with metered gateways carry routed traffic, so that the checks of the others can rest. Only the
 * client can know this, because a dead gateway sees nothing. So a table in each client namespace records the next hops.
 */
export class TrafficWatch {
  /** The rules in each namespace, by its identity and path. */
  #loaded = new Map<string, { readonly body: string; readonly hasFailed: boolean }>();

  /**
   * Calls must not overlap.
   *
   * @param clients The key is the namespace's identity.
   * @returns The IDs of the networks in use. A namespace that cannot be watched counts as using its networks.
   */
  async poll(
    clients: ReadonlyMap<string, WatchedClient>,
    networks: ReadonlyMap<string, RoutedNetworkRow>,
  ): Promise<Set<string>> {
    const [before, used] = [this.#loaded, new Set<string>()];
    this.#loaded = new Map();
    for (const [id, { netns, links }] of clients) {
      const key = `${id} ${netns}`;
      const hops = links.flatMap(({ networkId }) =>
        listHops(networks.get(networkId)).map((address) => ({ networkId, address })),
      );
      if ((hops.length === 0 && !before.has(key)) || currentIdentityOf(netns) !== id) continue;
      const addresses = hops.map(({ address }) => address);
      const body = rulesOf(addresses);
      const isCurrent = before.get(key)?.body === body;
      let hasFailed = isCurrent && before.get(key)?.hasFailed === true;
      const seen = isCurrent && !hasFailed ? readUsed(netns, addresses) : undefined;
      if (seen === undefined && !hasFailed)
        hasFailed = await replaceNftTable(netns, { table: TABLE, body, variables: {} }).then(
          () => false,
          () => true,
        );
      if (hops.length > 0) this.#loaded.set(key, { body, hasFailed });
      for (const { networkId, address } of hops)
        if (seen?.has(address) ?? true) used.add(networkId);
    }
    return used;
  }
}

/** Returns `undefined` if the task has deleted the table. */
function readUsed(netns: string, hops: readonly string[]) {
  const used = new Set<string | undefined>();
  for (const ip of new Set(hops.map(familyOf))) {
    const elements = queryNftSet(...TABLE, `used_${ip}`, netns);
    if (elements === undefined) return undefined;
    for (const { key } of elements)
      if (key.length === 4 || key.length === 16) used.add(canonicalAddress(decodeAddress(key)));
  }
  return used;
}
