import type { AppliedChange, RowTable } from '../../rows.ts';
import { DNS_ROUTE, type RouteFacts, type RouteGateway } from '../core/rows.ts';
import { CHECKS_OWNER, SOURCE_NAT_OWNER } from './gateways.ts';
import { type RoutesOptions, RunningRoutes } from './running-routes.ts';
import { SOURCE_RULES_OWNER } from './source-routing.ts';
import type { WatchedClient } from './traffic-watch.ts';

const OWNERS = [SOURCE_NAT_OWNER, SOURCE_RULES_OWNER, CHECKS_OWNER];

export interface RouteNextHop {
  readonly prefix: string;
  readonly gateway: RouteGateway['endpoint'];
}

/** The routes of the data process. While the rows have none, it has no timer and does no work. */
export class NetworkRoutes {
  /** These listeners are called when a result of `nextHops` may have changed. */
  readonly onChange = new Set<() => void>();
  /** The namespaces that forward for guests, by identity. Their owner installs their routes. */
  readonly guests = new Map<string, WatchedClient>();
  readonly #options: RoutesOptions;
  #running: RunningRoutes | undefined;
  #isClosed = false;

  constructor(options: RoutesOptions) {
    this.#options = options;
  }

  /** Resolves when the changes are in effect, so that a new task has its routes before it starts. */
  async apply(changes: readonly AppliedChange[]): Promise<void> {
    const { rows, host } = this.#options;
    const has = (...tables: RowTable[]) => changes.some(({ table }) => tables.includes(table));
    const isUsed = () => rows.of('routedNetworks').size > 0;
    // The routes may have been removed while the host was down.
    const isLeftOver =
      has('servedRoutes') ||
      (has('isComplete') && OWNERS.some((owner) => host.recorded(owner).length > 0));
    if (this.#isClosed || !(this.#running || isUsed() || isLeftOver)) return;
    this.#running ??= new RunningRoutes(this.#options, this.guests, () => {
      for (const listener of this.onChange) listener();
    });
    const running = this.#running;
    if (has('routedNetworks')) running.readNetworks();
    const isFiltering = rows
      .of('gateways')
      .values()
      .some(({ reach }) => reach);
    const hasNewSenders = isFiltering && has('identities');
    if (
      hasNewSenders ||
      has('routedNetworks', 'gateways', 'servedRoutes', 'reservedPorts', 'isComplete')
    )
      await running.updateGateways();
    if (has('routedNetworks', 'routeClients', 'reach')) await running.updateClients();
    if (isUsed()) return;
    this.#running = undefined;
    await running.close();
  }

  /** Returns a network's routes with their selected gateways, longest prefix first. */
  nextHops(networkId: string): RouteNextHop[] {
    const { routes = [] } = this.#options.rows.of('routedNetworks').get(networkId) ?? {};
    return routes.map(({ prefix }) => ({
      prefix,
      gateway: this.#running?.selector.selected(networkId, prefix)?.endpoint,
    }));
  }

  /** Returns the overlay address of the gateway of a namespace's IPv4 default route, unless that is this node. */
  defaultGatewayOf(netnsId: string): string | undefined {
    const { rows, self } = this.#options;
    for (const { networkId } of rows.of('routeClients').get(netnsId)?.links ?? []) {
      const gateway = this.#running?.selector.selected(networkId, DNS_ROUTE);
      if (gateway !== undefined)
        return gateway.node === self ? undefined : gateway.endpoint?.address;
    }
    return undefined;
  }

  receive(node: string, bytes: Uint8Array): void {
    this.#running?.receive(node, bytes);
  }

  /** Returns whether this gateway cannot carry a route with this source address, so that another should hold it. */
  isBlocked(address: string): boolean {
    return this.#running?.blockedSources.includes(address) === true;
  }

  onAddressesChanged(): void {
    void this.#running?.updateGateways();
  }

  onLinkRecreated(): void {
    this.#running?.repairClients();
  }

  facts(): RouteFacts | undefined {
    return this.#running?.facts();
  }

  /** Queries are still answered afterwards, because the successor takes a while to start. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running?.close();
  }
}
