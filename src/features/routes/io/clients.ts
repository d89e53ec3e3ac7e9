import { errorMessage } from '../../../base/error.js';
import { currentIdentityOf } from '../../../data-process/namespaces.js';
import type { Rows } from '../../../data-process/rows.js';
import { planClientRoutes } from '../core/client-plan.js';
import type { ClientFailure } from '../core/rows.js';
import type { GatewaySelector } from '../core/selector.js';
import { setClientRoutes } from './client-namespace.js';

interface Applied extends ClientFailure {
  readonly netns: string;
  /** The routes as JSON; `undefined` if they must be compared with the kernel. */
  json: string | undefined;
}

/** Keeps the routes in this node's client namespaces pointed at the selected gateways. */
export class RouteClients {
  readonly #rows: Rows;
  readonly #selector: GatewaySelector;
  /** The key is the namespace's identity. */
  readonly #applied = new Map<string, Applied>();

  constructor(rows: Rows, selector: GatewaySelector) {
    this.#rows = rows;
    this.#selector = selector;
  }

  failures(): ClientFailure[] {
    return [...this.#applied.values()].flatMap(({ name, conflicts, error }) =>
      conflicts.length > 0 || error !== undefined ? { name, conflicts, error } : [],
    );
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
    const updates = Array.from(clients, async ([id, { netns, name, links }]) => {
      const { routes, conflicts } = planClientRoutes(
        links,
        this.#rows.of('routedNetworks'),
        (...route) => this.#selector.selected(...route, restricted.has(id))?.endpoint?.address,
      );
      // The kernel reuses identities, so a new task can have the same one as a task that has just ended.
      const json = JSON.stringify([netns, name, routes, conflicts]);
      if (this.#applied.get(id)?.json === json) return;
      const exists = () => currentIdentityOf(netns) === id;
      const error = exists() && (await setClientRoutes(netns, routes).catch(errorMessage));
      if (links.length === 0 || !exists()) this.#applied.delete(id);
      else this.#applied.set(id, { netns, name, conflicts, json, error: error || undefined });
    });
    await Promise.all(updates);
  }
}
