import { addHousekeeping } from '../../base/io/housekeeping.js';
import { type Assignments, blocksOfNode, subnetConflict } from '../../control/index.js';
import { EGRESS_BRIDGE } from '../../dataplane/host/index.js';
import type { DetectedProblem } from '../../model/problem-codes.js';
import { formatProblem } from '../../model/problem-texts.js';
import type { NetworkObject } from '../../model/swarm-model.js';
import { INGRESS_IFNAME } from '../host/interfaces.js';
import type { Log } from '../host/log.js';
import { hostRoutes } from '../host/routes.js';
import type { StateFile } from '../host/state-file.js';

const POLL_MS = 10_000;

/** Routes of this host, without those to its overlays. */
export function underlayRoutes({ attachments }: StateFile): string[] {
  const own = attachments.flatMap(({ target, ifname }) => (target.kind === 'host' ? ifname : []));
  return hostRoutes(new Set([INGRESS_IFNAME, EGRESS_BRIDGE, ...own]));
}

/** Added to the reason of a failed join: managers route answers to the default ingress subnet into the overlay. */
export function ingressHint(
  address: string,
  managers: readonly { readonly address: string }[],
): string {
  const isInside = (one: string) => one.startsWith('10.0.0.');
  if (!isInside(address) || managers.some((manager) => isInside(manager.address))) return '';
  return `; ${address} may also lie in the ingress network: on a manager, run 'shoal swarm update --label-add shoal.reserved-subnets=10.0.0.0/24', and 'shoal network move-ingress' if ports are published`;
}

interface LocalRoutesOptions {
  readonly hostname: string;
  readonly state: StateFile;
  readonly log: Log;
  assignments(): Assignments;
  onChange(): void;
}

/** Follows the routes of this host, and finds overlays that overlap them. */
export class LocalRoutes {
  readonly #options: LocalRoutesOptions;
  readonly #stopPolls: () => void;
  #routes: readonly string[];
  #checked: Assignments['networks'] | undefined;
  #conflicts: readonly DetectedProblem[] = [];

  constructor(options: LocalRoutesOptions) {
    this.#options = options;
    this.#routes = underlayRoutes(options.state);
    this.#stopPolls = addHousekeeping(() => this.refresh(), POLL_MS);
  }

  get routes(): readonly string[] {
    return this.#routes;
  }

  /** Returns a problem for each network that overlaps a route, and logs the new ones. */
  conflicts(): readonly DetectedProblem[] {
    const { hostname, log, assignments } = this.#options;
    const { networks } = assignments();
    if (networks === this.#checked) return this.#conflicts;
    const blocks = blocksOfNode({ hostname, address: '', routes: this.#routes });
    const conflicts = networks.flatMap((network) => subnetConflict(network, blocks) ?? []);
    const logged = this.#conflicts.map(formatProblem);
    for (const problem of conflicts.map(formatProblem))
      if (!logged.includes(problem)) log.warn({ problem }, 'subnet overlaps a route');
    this.#checked = networks;
    this.#conflicts = conflicts;
    return conflicts;
  }

  /** Returns false if an address of this network would cut the host off from its LAN or from a manager. */
  mayAttachHost(network: NetworkObject): boolean {
    if (network.subnets.some(({ subnet }) => this.#routes.includes(subnet))) return false;
    const own = this.#options.state.swarm?.advertise.address;
    const managers = this.#options
      .assignments()
      .cluster.managers.flatMap(({ address }) =>
        address === own ? [] : blocksOfNode({ hostname: '', address }),
      );
    return subnetConflict(network, managers) === undefined;
  }

  close(): void {
    this.#stopPolls();
  }

  refresh(): void {
    const routes = underlayRoutes(this.#options.state);
    if (routes.join() !== this.#routes.join()) {
      this.#routes = routes;
      this.#checked = undefined;
      this.#options.onChange();
    }
    this.conflicts();
  }
}
