import { errorMessage } from '../../../base/error.ts';
import type { EgressBridge } from '../../../dataplane/host/index.ts';
import { currentIdentityOf } from '../../namespaces.ts';
import type { Rows } from '../../rows.ts';
import { planClientRoutes } from '../core/client-plan.ts';
import { findHiddenSubnets } from '../core/hidden-subnets.ts';
import type { ClientFailure, RouteClientRow } from '../core/rows.ts';
import type { GatewaySelector } from '../core/selector.ts';
import { setClientRoutes } from './client-namespace.ts';

/** A task can have any number of routes of its own. */
const OTHER_ROUTES_MAX = 128;

interface Applied extends ClientFailure, RouteClientRow {
  /** The destinations of the namespace's other routes. */
  readonly others: readonly string[];
  /** The routes as JSON; `undefined` if they must be compared with the kernel. */
  json: string | undefined;
}

/** Keeps the routes in this node's client namespaces pointed at the selected gateways. */
export class RouteClients {
  /** The networks on which a client waits for its gateway to enforce `shoal.reach`, and so cannot send yet. */
  readonly waiting = new Set<string>();
  readonly #egress: Pick<EgressBridge, 'subnet'>;
  readonly #rows: Rows;
  readonly #selector: GatewaySelector;
  /** The key is the namespace's identity. */
  readonly #applied = new Map<string, Applied>();

  constructor(rows: Rows, selector: GatewaySelector, egress: Pick<EgressBridge, 'subnet'>) {
    this.#egress = egress;
    this.#rows = rows;
    this.#selector = selector;
  }

  failures(): ClientFailure[] {
    return [...this.#applied.values()].flatMap(({ name, conflicts, error }) =>
      conflicts.length > 0 || error !== undefined ? { name, conflicts, error } : [],
    );
  }

  listHidden(networkId: string, prefix: string): string[] {
    const others = this.#applied
      .values()
      .filter(({ links }) => links.some((link) => link.networkId === networkId))
      .toArray()
      .flatMap((one) => one.others);
    return findHiddenSubnets(prefix, [...new Set(others)], this.#egress.subnet);
  }

  /** Makes the next `reconcile` compare all namespaces with the kernel. */
  invalidate(): void {
    for (const applied of this.#applied.values()) applied.json = undefined;
  }

  /** Calls must not overlap. Never rejects. */
  async reconcile(): Promise<void> {
    const clients = new Map(this.#rows.of('routeClients'));
    for (const [id, { netns, name }] of this.#applied)
      if (!clients.has(id)) clients.set(id, { netns, name, links: [] });
    const restricted = new Set<string>();
    for (const { mode, netnsId } of this.#rows.of('reach').values())
      if (mode === 'enforce') restricted.add(netnsId);
    this.waiting.clear();
    const updates = Array.from(clients, async ([id, row]) => {
      const { netns, links } = row;
      const { routes, conflicts } = planClientRoutes(
        links,
        this.#rows.of('routedNetworks'),
        (...route) => this.#findNextHop(...route, restricted.has(id)),
      );
      // The kernel reuses identities, so a new task can have the same one as a task that has just ended.
      const json = JSON.stringify([row, routes, conflicts]);
      if (this.#applied.get(id)?.json === json) return;
      const exists = () => currentIdentityOf(netns) === id;
      const result = exists() ? await setClientRoutes(netns, routes).catch(errorMessage) : [];
      const outcome =
        typeof result === 'string'
          ? { error: result, others: [] }
          : { others: result.slice(0, OTHER_ROUTES_MAX) };
      if (links.length === 0 || !exists()) this.#applied.delete(id);
      else this.#applied.set(id, { ...row, conflicts, json, ...outcome });
    });
    await Promise.all(updates);
  }

  #findNextHop(networkId: string, prefix: string, needsReach: boolean): string | undefined {
    const gateway = this.#selector.selected(networkId, prefix, needsReach);
    if (!gateway && this.#selector.selected(networkId, prefix)) this.waiting.add(networkId);
    return gateway?.endpoint?.address;
  }
}
