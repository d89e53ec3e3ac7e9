import type { Path } from './path.ts';
import { type DirectRoute, isPinned, type PathRoute, routeKey, VXLAN } from './route.ts';
import { classifyRoute, rankRoute } from './route-ranks.ts';
import { EAGER_SEARCHES } from './schedule.ts';
import type { UplinkPaths } from './uplink-paths.ts';

/** After the first few searches, only one in this many tries the standbys, which may cost money. */
const THOROUGH_SEARCH_PERIOD = 16;

export interface CandidateSources {
  readonly port: number;
  readonly uplinks: UplinkPaths | undefined;
  relays(includesRandom: boolean): readonly PathRoute[];
}

/** Lists the routes that one search may try: each address of the peer through each uplink, and the relays. */
export class RouteCandidates {
  readonly #path: Path;
  readonly #sources: CandidateSources;

  constructor(path: Path, sources: CandidateSources) {
    this.#path = path;
    this.#sources = sources;
  }

  rank(route: PathRoute): number {
    return rankRoute(route, this.#path);
  }

  /** Returns the routes to the peer's NAT mappings and advertised address, through the active uplink. */
  mappings(): DirectRoute[] {
    const { peer, source, remote } = this.#path;
    const advertised = { address: peer.address, port: this.#sources.port };
    return unique(
      [source, remote?.publicEndpoint, advertised].flatMap((endpoint): DirectRoute[] =>
        endpoint && !peer.otherAddresses?.includes(endpoint.address)
          ? [{ kind: 'udp', endpoint }]
          : [],
      ),
    );
  }

  direct(): PathRoute[] {
    const path = this.#path;
    const following = this.#following();
    const pinned = following.flatMap((route) => this.#sources.uplinks?.pins(path, route) ?? []);
    return [...following, ...pinned];
  }

  /** Returns the routes through the uplinks that `direct` omits. */
  lastResorts(): PathRoute[] {
    const { uplinks } = this.#sources;
    if (uplinks === undefined || !this.#isThorough) return [];
    return this.#following().flatMap((route) => uplinks.lastResorts(this.#path, route));
  }

  relays(includesRandom: boolean): readonly PathRoute[] {
    return this.#sources.relays(includesRandom);
  }

  /** Each probe for a better route than a pinned one crosses the backup, and for a peer in the site there is none. */
  get mayImprove(): boolean {
    const { route, fruitless, isDoubtful } = this.#path;
    if (!isPinned(route) || classifyRoute(route, this.#path) === 'last resort') return true;
    return fruitless < EAGER_SEARCHES || isDoubtful;
  }

  get #isThorough(): boolean {
    const { fruitless } = this.#path;
    return fruitless < EAGER_SEARCHES || fruitless % THOROUGH_SEARCH_PERIOD === 0;
  }

  #following(): DirectRoute[] {
    const { port } = this.#sources;
    const offered = (this.#path.peer.otherAddresses ?? []).map(
      (address): DirectRoute => ({ kind: 'udp', endpoint: { address, port } }),
    );
    return unique([VXLAN, ...this.mappings(), ...offered]);
  }
}

const unique = (routes: readonly DirectRoute[]): DirectRoute[] => [
  ...new Map(routes.map((route) => [routeKey(route), route])).values(),
];
