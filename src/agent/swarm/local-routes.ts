import { isDeepStrictEqual } from 'node:util';
import { addHousekeeping } from '../../base/io/housekeeping.ts';
import {
  type Assignments,
  blocksOfNode,
  serverBlocks,
  subnetConflict,
} from '../../control/index.ts';
import { EGRESS_BRIDGE, INGRESS_IFNAME } from '../../dataplane/host/index.ts';
import { findOverlap } from '../../model/egress-subnet.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem, formatProblem } from '../../model/problem-texts.ts';
import {
  deriveSurroundings,
  isPrivate,
  type Surroundings,
  sitesOf,
} from '../../model/surroundings.ts';
import type { NetworkObject } from '../../model/swarm-model.ts';
import { hostAddresses } from '../host/interfaces.ts';
import type { Log } from '../host/log.ts';
import { readDnsServers, readPeers, readPolicyRoutes } from '../host/neighbors.ts';
import { parseGateways, parseRoutes, readRouteTable } from '../host/routes.ts';
import type { StateFile } from '../host/state-file.ts';

const POLL_MS = 10_000;
const REMOTE_POLL_MS = 3_600_000;
const PEERS_MAX = 256;

/** Host attachments lead to overlays. */
export function overlayLinks({ attachments }: StateFile): Set<string> {
  const own = attachments.flatMap(({ target, ifname }) => (target.kind === 'host' ? ifname : []));
  return new Set([INGRESS_IFNAME, EGRESS_BRIDGE, ...own]);
}

/**
 * Returns the fields of the node's description that new subnets avoid.
 *
 * @param remote `LocalRoutes.remoteSites`. Outside a swarm no peer is on an overlay, so all of them count.
 */
export function describeUnderlay(
  state: StateFile,
  remote: readonly string[] = state.swarm ? [] : readPeers(),
): { routes: string[]; surroundings: Surroundings } {
  const [table, ignored] = [readRouteTable(), overlayLinks(state)];
  const attached = state.attachments.flatMap(({ target, addresses }) =>
    target.kind === 'host' ? addresses : [],
  );
  const surroundings = deriveSurroundings({
    addresses: hostAddresses().flatMap(({ interfaceName, address }) =>
      ignored.has(interfaceName) ? [] : address,
    ),
    gateways: parseGateways(table, ignored),
    // A host that is attached to an overlay may use a DNS server there.
    dnsServers: readDnsServers().filter((one) => findOverlap(one, attached) === undefined),
    remote,
  });
  return { routes: parseRoutes(table, ignored), surroundings };
}

interface LocalRoutesOptions {
  readonly hostname: string;
  readonly state: StateFile;
  readonly log: Log;
  assignments(): Assignments;
  onChange(): void;
}

/** Follows the routes and surroundings of this host, and finds overlays that overlap them. */
export class LocalRoutes {
  readonly #options: LocalRoutesOptions;
  readonly #stopPolls: readonly (() => void)[];
  #underlay: ReturnType<typeof describeUnderlay>;
  #remoteSites: readonly string[] = [];
  #fingerprint = '';
  #isClosed = false;
  #checked: Assignments['networks'] | undefined;
  #conflicts: readonly DetectedProblem[] = [];

  constructor(options: LocalRoutesOptions) {
    this.#options = options;
    this.#underlay = describeUnderlay(options.state, []);
    this.#stopPolls = [
      addHousekeeping(() => this.refresh(), POLL_MS),
      addHousekeeping(() => void this.#findRemoteSites(), REMOTE_POLL_MS),
    ];
    void this.#findRemoteSites();
  }

  get routes(): readonly string[] {
    return this.#underlay.routes;
  }

  /** The sites of the host's peers and of its policy routing. */
  get remoteSites(): readonly string[] {
    return this.#remoteSites;
  }

  /** Returns a problem for each network that overlaps a route, and logs the new ones. */
  conflicts(): readonly DetectedProblem[] {
    const { hostname, log, assignments } = this.#options;
    const { networks } = assignments();
    if (networks === this.#checked) return this.#conflicts;
    const blocks = [
      ...blocksOfNode({ hostname, address: '', routes: this.routes }),
      ...serverBlocks(hostname, this.#underlay.surroundings),
    ];
    const conflicts = networks.flatMap((network) => subnetConflict(network, blocks) ?? []);
    const logged = this.#conflicts.map(formatProblem);
    for (const problem of conflicts.map(formatProblem))
      if (!logged.includes(problem)) log.warn({ problem }, 'subnet overlaps a route');
    this.#checked = networks;
    const others = networks.filter((network) => subnetConflict(network, blocks) === undefined);
    this.#conflicts = [...conflicts, ...this.#findNearby(others)];
    return this.#conflicts;
  }

  /** Returns false if an address of this network would cut the host off from its LAN or from a manager. */
  mayAttachHost(network: NetworkObject): boolean {
    if (network.subnets.some(({ subnet }) => this.routes.includes(subnet))) return false;
    const own = this.#options.state.swarm?.advertise.address;
    const managers = this.#options
      .assignments()
      .cluster.managers.flatMap(({ address }) =>
        address === own ? [] : blocksOfNode({ hostname: '', address }),
      );
    return subnetConflict(network, managers) === undefined;
  }

  close(): void {
    this.#isClosed = true;
    for (const stop of this.#stopPolls) stop();
  }

  refresh(): void {
    // Listing the addresses costs more than an idle node should spend. They rarely change without a route.
    const fingerprint = [
      readRouteTable(),
      readDnsServers(),
      this.#remoteSites,
      ...overlayLinks(this.#options.state),
    ].join();
    if (fingerprint !== this.#fingerprint) {
      this.#fingerprint = fingerprint;
      const underlay = describeUnderlay(this.#options.state, this.#remoteSites);
      if (!isDeepStrictEqual(underlay, this.#underlay)) {
        this.#underlay = underlay;
        this.#checked = undefined;
        this.#options.onChange();
      }
    }
    this.conflicts();
  }

  /** Sites are only added, so that connections which come and go cause no writes to the store. */
  async #findRemoteSites(): Promise<void> {
    const routes = await readPolicyRoutes();
    if (this.#isClosed) return;
    const overlays = this.#options
      .assignments()
      .networks.flatMap(({ subnets }) => subnets.map(({ subnet }) => subnet));
    const peers = readPeers()
      .filter(isPrivate)
      .slice(0, PEERS_MAX)
      .filter((peer) => findOverlap(peer, overlays) === undefined);
    this.#remoteSites = sitesOf([...this.#remoteSites, ...routes, ...peers]);
    this.refresh();
  }

  /** Notes the networks that Shoal has placed in this host's surroundings. A subnet or pool that a user chose is trusted. */
  #findNearby(networks: readonly NetworkObject[]): DetectedProblem[] {
    if (this.#options.assignments().cluster.hasCustomPool) return [];
    const automatic = networks.filter(({ spec }) => spec.ipam.every(({ subnet }) => subnet === ''));
    return this.#underlay.surroundings.subnets.flatMap((site) => {
      const inside = automatic.filter(({ subnets }) =>
        findOverlap(
          site,
          subnets.map(({ subnet }) => subnet),
        ),
      );
      if (inside.length === 0) return [];
      const names = inside.map(({ spec, subnets }) => `${spec.name} (${subnets[0]?.subnet})`);
      return createProblem('subnet_overlap/nearby', { names, site });
    });
  }
}
