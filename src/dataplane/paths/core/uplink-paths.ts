import type { Prng } from '../../../base/prng.js';
import type { UplinkObstacle } from '../../../model/uplinks.js';
import type { PathProbe, UdpEndpoint } from '../wire/messages.js';
import { NAT_MEMORY_MS, type Path } from './path.js';
import type { PathRoute } from './route.js';
import { UplinkChoice } from './uplink-choice.js';

/** Continuous traffic is reported at least this often: by the carrier, and for VXLAN by the kernel's counters. */
const TRAFFIC_PERIOD_MS = { envelopes: 2100, vxlan: 6000 };

/** Answers questions about the host's routing. `UplinkRouting` describes them. */
export interface UplinkHost {
  isRemote(address: string): boolean;
  obstacleOf(uplink: string, address: string | undefined): UplinkObstacle | undefined;
  carriesVxlan(uplink: string, address: string): boolean;
}

interface Finder {
  readonly local: { readonly port: number; readonly isMetered: boolean };
  readonly paths: Iterable<Path>;
  pathTo(peer: string): Path | undefined;
}

type SendCheck = (path: Path, route: PathRoute, uplink: string, id: number) => void;

/** Relates a node's paths to its uplinks: which peers can be witnesses, and which paths move with the uplink. */
export class UplinkPaths {
  readonly choice: UplinkChoice;
  readonly #finder: Finder;
  readonly #host: UplinkHost;
  readonly #prng: Prng;
  /** Orders equal witnesses at random, so that many sites do not all check the same peer. */
  readonly #tieBreaks = new WeakMap<Path, number>();

  constructor(
    names: readonly string[],
    finder: Finder,
    host: UplinkHost,
    prng: Prng,
    send: SendCheck,
  ) {
    this.#finder = finder;
    this.#host = host;
    this.#prng = prng;
    this.choice = new UplinkChoice(
      names,
      {
        isMetered: () => finder.local.isMetered,
        witnesses: () => this.#rankWitnesses(),
        isWitness: (peer) => this.#witnessEndpoint(finder.pathTo(peer)) !== undefined,
        obstacleOf: (uplink, witness) => {
          const path = finder.pathTo(witness ?? this.#rankWitnesses()[0] ?? '');
          return host.obstacleOf(uplink, path && this.#endpointOf(path).address);
        },
        sendCheck: (uplink, peer, id) => {
          const path = finder.pathTo(peer);
          const endpoint = path && this.#endpointOf(path);
          // Without a route through this uplink, the check would take the host's route, and prove the wrong link.
          if (endpoint && host.obstacleOf(uplink, endpoint.address) === undefined)
            send(path, { kind: 'udp', endpoint }, uplink, id);
        },
      },
      prng,
    );
  }

  /** Returns whether a route leaves the site, and so depends on the uplink. */
  isRemote({ peer }: Path, route: PathRoute): boolean {
    if (route.kind === 'relay' || route.kind === 'tcp') return true;
    return this.#host.isRemote(route.kind === 'udp' ? route.endpoint.address : peer.address);
  }

  /** Returns the field that tells a remote peer which uplink this node uses. @param route That of the message. */
  announce(path: Path, route: PathRoute): Pick<PathProbe, 'uplink'> {
    const { active, epoch } = this.choice;
    const isRemote =
      this.isRemote(path, path.route) || (route.kind === 'udp' && this.isRemote(path, route));
    return isRemote ? { uplink: { name: active.name, epoch } } : {};
  }

  /** VXLAN follows the host's routing, so it is unusable while that leads through another uplink. */
  allows(path: Path, route: PathRoute): boolean {
    if (route.kind !== 'vxlan' || !this.isRemote(path, route)) return true;
    return this.#host.carriesVxlan(this.choice.active.name, path.peer.address);
  }

  /** @param isVxlan The frames went to an unknown peer, and `path` is only a sample. */
  onTraffic(path: Path, isVxlan: boolean, nowMs: number): void {
    if (this.isRemote(path, path.route))
      this.choice.onTraffic(TRAFFIC_PERIOD_MS[isVxlan ? 'vxlan' : 'envelopes'], nowMs);
  }

  /**
   * Marks the remote paths as moved.
   *
   * @returns Those that need a search now, the most recently used first. Sleeping ones move when they are woken.
   */
  movePaths(nowMs: number): Path[] {
    const remote = [...this.#finder.paths].filter(
      (path) => path.state !== 'older' && this.isRemote(path, path.route),
    );
    for (const path of remote) path.isMoved = true;
    return remote
      .filter((path) => !path.isAsleep(nowMs) || nowMs - path.heardMs < NAT_MEMORY_MS)
      .sort((a, b) => b.heardMs - a.heardMs || 0);
  }

  /** Marks the VXLAN paths that the host's routing has taken off the active uplink as moved, and returns them. */
  moveStrayPaths(): Path[] {
    const stray = [...this.#finder.paths].filter(
      (path) => path.state === 'working' && !path.isMoved && !this.allows(path, path.route),
    );
    for (const path of stray) path.isMoved = true;
    return stray;
  }

  #endpointOf({ route, remote, peer }: Path): UdpEndpoint {
    if (route.kind === 'udp') return route.endpoint;
    const advertised = { address: peer.address, port: this.#finder.local.port };
    return route.kind === 'vxlan' ? advertised : (remote?.publicEndpoint ?? advertised);
  }

  /** A peer on a metered link must not pay for this node's checks. */
  #witnessEndpoint(path: Path | undefined): UdpEndpoint | undefined {
    if (path === undefined || path.state === 'older' || path.remote?.isMetered) return undefined;
    const endpoint = this.#endpointOf(path);
    return this.#host.isRemote(endpoint.address) ? endpoint : undefined;
  }

  /** Peers that gossip considers dead are included, because a dead uplink makes all of them look so. */
  #rankWitnesses(): string[] {
    const rank = (path: Path) => {
      const tieBreak = this.#tieBreaks.get(path) ?? this.#prng.nextFloat();
      this.#tieBreaks.set(path, tieBreak);
      const { isBehindNat, remote, peer, peerUplink } = path;
      const flaws = [isBehindNat, remote === undefined, !peer.isLive, peerUplink !== undefined];
      return flaws.reduce((sum, flaw) => 2 * sum + Number(flaw), 0) + tieBreak;
    };
    return [...this.#finder.paths]
      .filter((path) => this.#witnessEndpoint(path) !== undefined)
      .map((path) => ({ id: path.peer.id, rank: rank(path) }))
      .sort((a, b) => a.rank - b.rank)
      .map(({ id }) => id);
  }
}
