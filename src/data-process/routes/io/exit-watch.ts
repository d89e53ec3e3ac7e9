import { groupBy } from '../../../base/collections.ts';
import type { Logger } from '../../../base/logger.ts';
import type { BridgePort } from '../../../dataplane/host/core/reach-items.ts';
import { withNetlink } from '../../../dataplane/io/index.ts';
import { isPrefixWithin } from '../../../model/network-route-syntax.ts';
import { type ExitRating, rateExits } from '../core/exits.ts';
import { sourceOf } from '../core/host-rules.ts';
import { familyOf, type RoutedNetworkRow, type RouteRow } from '../core/rows.ts';
import { RoutingReader } from './host-reachability.ts';
import { PinFile } from './pin-file.ts';

/** Rates the exits of this node's routes, and remembers their pinned subnets. */
export class ExitWatch {
  readonly #reader = new RoutingReader();
  readonly #pins: PinFile;

  constructor(dataDir: string, log: Logger) {
    this.#pins = new PinFile(dataDir, log);
  }

  /** @returns The ratings by prefix. */
  async rate(
    networkId: string,
    network: RoutedNetworkRow,
    routes: readonly RouteRow[],
    port: BridgePort,
  ): Promise<Map<string, ExitRating>> {
    const ratings = new Map<string, ExitRating>();
    const pins = new Map(Object.entries(this.#pins.routes));
    const declared = network.routes.map(({ prefix }) => prefix);
    await withNetlink(undefined, async (netlink) => {
      for (const [ip, prefixes] of groupBy(
        routes.map(({ prefix }) => prefix),
        familyOf,
      )) {
        const host = await this.#reader.read(netlink, sourceOf(port, ip), prefixes);
        for (const prefix of prefixes) {
          const key = `${networkId} ${prefix}`;
          const holes = declared.filter((one) => one !== prefix && isPrefixWithin(one, prefix));
          const rating = rateExits(prefix, holes, host, pins.get(key) ?? {});
          ratings.set(prefix, rating);
          pins.set(key, rating.pins);
        }
      }
    });
    this.#pins.save(pins);
    return ratings;
  }

  /** Forgets the pins of all other routes. @param routes Each as `NETWORK PREFIX`. */
  keepOnly(routes: readonly string[]): void {
    this.#pins.save(Object.entries(this.#pins.routes).filter(([key]) => routes.includes(key)));
  }
}
