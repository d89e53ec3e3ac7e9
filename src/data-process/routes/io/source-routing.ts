import type { BridgePort } from '../../../dataplane/host/core/reach-items.ts';
import type { HostState } from '../../../dataplane/host/index.ts';
import { matchRoute, type Netlink, withNetlink } from '../../../dataplane/io/index.ts';
import { isPrefixWithin } from '../../../model/network-route-syntax.ts';
import { sampleAddresses } from '../core/exits.ts';
import { isDefaultPrefix } from '../core/hidden-subnets.ts';
import { sourceOf } from '../core/host-rules.ts';
import { familyOf, prefixBits, type RouteRow } from '../core/rows.ts';
import { type SourceRoute, sourceRuleItems } from '../core/source-rules.ts';

export const SOURCE_RULES_OWNER = 'source addresses of routes';

interface Router {
  readonly port: BridgePort;
  readonly routes: readonly RouteRow[];
}

/** Keeps the rules of `sourceRuleItems` in step with the routes and with the host's own rules. */
export class SourceRouting {
  readonly #host: HostState;
  /** The declared routes, as JSON. */
  #declared: string | undefined;

  constructor(host: HostState) {
    this.#host = host;
  }

  /** A failure does not stop the routes. The host's state retries it, and reports it. */
  async set(routers: readonly Router[]): Promise<void> {
    const routes = routers.flatMap(listSourceRoutes);
    const json = JSON.stringify(routes);
    if (json === this.#declared) return;
    this.#declared = json;
    if (routes.length === 0) return void (await this.#host.want(SOURCE_RULES_OWNER, []));
    await this.#host.follow(SOURCE_RULES_OWNER, ['rules', 'links'], (kernel) =>
      withNetlink(undefined, async (netlink) => {
        const [rules, rules6] = [await kernel.foreignRules(false), await kernel.foreignRules(true)];
        return routes
          .filter((route) => !staysOnLan(netlink, route))
          .flatMap((route) => sourceRuleItems(route, route.prefix.includes(':') ? rules6 : rules));
      }),
    );
  }
}

function listSourceRoutes({ port, routes }: Router): SourceRoute[] {
  return routes.flatMap(({ prefix, address }) => {
    if (address === undefined) return [];
    const holes = routes.flatMap((one) =>
      one.address !== address && isPrefixWithin(one.prefix, prefix) ? one.prefix : [],
    );
    return { router: sourceOf(port, familyOf(prefix)), prefix, address, holes };
  });
}

/** A table for a source address often has only a default route. That must not divert a LAN on the same link to its router. */
function staysOnLan(netlink: Netlink, { prefix, address }: SourceRoute): boolean {
  if (isDefaultPrefix(prefix)) return false;
  return sampleAddresses(prefix).some((sample) => {
    const plain = matchRoute(netlink, sample);
    if (typeof plain !== 'object' || plain.hasGateway) return false;
    if (plain.prefixLength === 0 || plain.prefixLength > prefixBits(prefix)) return false;
    // The lookup fails on a standby, which does not hold the address.
    const sourced = matchRoute(netlink, sample, undefined, address);
    return typeof sourced !== 'object' || sourced.link === plain.link;
  });
}
