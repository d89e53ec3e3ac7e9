import type { Core } from '../../../base/core.js';
import type { GatewayReport } from '../wire/messages.js';
import { GatewayCheck } from './gateway-check.js';
import type { ObservedState, RoutedNetworkRow, RouteGateway, RouteRow, RouteUse } from './rows.js';

/** The check interval where a result can change the choice soon. With the retries, failover takes at most 2.25 s. */
const FAST_INTERVAL_MS = 1000;
const SLOW_INTERVAL_MS = 5000;
/** A preferred gateway takes over again after it has been fit for this long. */
export const FAILBACK_MS = 60_000;
/** The gateways of a new route come up in any order, so for this long a preferred one takes over immediately. */
const STARTUP_MS = 5000;

/** Lower is better. A gateway in any other state is not used. */
const RANKS: Partial<Record<ObservedState, number>> = {
  ready: 0,
  indirect: 1,
  unknown: 2,
  drained: 3,
  no_route: 4,
  suspect: 5,
};

export type SelectorInput =
  | { readonly kind: 'timeout' }
  | { readonly kind: 'networks'; readonly networks: ReadonlyMap<string, RoutedNetworkRow> }
  | {
      readonly kind: 'report';
      readonly node: string;
      readonly vni: number;
      readonly report: GatewayReport;
    };

export interface SelectorReady {
  readonly queries: { readonly node: string; readonly vni: number }[];
  /** A result of `selected` has changed. */
  hasChanged: boolean;
}

/** The selected node of each route, by `NETWORK PREFIX`. The next data process starts from it. */
export type SavedChoices = Readonly<Record<string, string>>;

interface Choice {
  readonly networkId: string;
  readonly vni: number;
  readonly route: RouteRow;
  readonly startupEndMs: number;
  node: string | undefined;
  /** The gateway that is waiting to take over. */
  failback: { readonly node: string; readonly atMs: number } | undefined;
}

const choiceKey = (networkId: string, prefix: string) => `${networkId} ${prefix}`;
const checkKey = (vni: number, node: string) => `${vni} ${node}`;

/**
 * Chooses the gateway of each route for this node's endpoints.
 *
 * Gateways translate addresses, so replies return through the gateway that a client has chosen. Nodes therefore need no
 * agreement, and each decides from its own health checks. For the same reason a switch ends all open connections, so
 * the choice is sticky: it changes only for a fitter gateway, or after `FAILBACK_MS` for one that the user prefers.
 *
 * A gateway is used before its first reply, so that a task's first connection is not rejected. A suspect one stays in
 * use if there is no other, because its kernel keeps forwarding while its data process restarts.
 */
export class GatewaySelector implements Core<SelectorInput, SelectorReady> {
  readonly #self: string;
  #saved: SavedChoices;
  #choices = new Map<string, Choice>();
  #checks = new Map<string, { node: string; vni: number; check: GatewayCheck }>();
  #ready: SelectorReady = { queries: [], hasChanged: false };

  constructor(self: string, saved: SavedChoices = {}) {
    this.#self = self;
    this.#saved = saved;
  }

  step(input: SelectorInput, nowMs: number): void {
    if (input.kind === 'networks') this.#setNetworks(input.networks, nowMs);
    else if (input.kind === 'report') this.#onReport(input.vni, input.node, input.report);
    for (const { node, vni, check } of this.#checks.values()) {
      if (check.dueMs <= nowMs) {
        check.onSent(nowMs);
        this.#ready.queries.push({ node, vni });
      }
      check.intervalMs = SLOW_INTERVAL_MS;
    }
    for (const choice of this.#choices.values()) {
      const node = this.#choose(choice, nowMs);
      this.#ready.hasChanged ||= node !== choice.node;
      choice.node = node;
      this.#speedUpChecks(choice);
    }
  }

  takeReady(): SelectorReady {
    const ready = this.#ready;
    this.#ready = { queries: [], hasChanged: false };
    return ready;
  }

  nextDeadlineMs(): number | undefined {
    const deadlines = Array.from(this.#checks.values(), ({ check }) => check.dueMs);
    return deadlines.length === 0 ? undefined : Math.min(...deadlines);
  }

  /** @param needsReach The client is subject to `shoal.reach`, and must not use a gateway that is unaware of that. */
  selected(networkId: string, prefix: string, needsReach = false): RouteGateway | undefined {
    const choice = this.#choices.get(choiceKey(networkId, prefix));
    if (choice?.node === undefined) return undefined;
    if (needsReach && !this.#checkOf(choice.vni, choice.node)?.report?.isEnforcing)
      return undefined;
    return choice.route.gateways.find(({ node }) => node === choice.node);
  }

  save(): SavedChoices {
    return Object.fromEntries(
      [...this.#choices].flatMap(([key, { node }]) => (node === undefined ? [] : [[key, node]])),
    );
  }

  status(): RouteUse[] {
    return Array.from(this.#choices.values(), (choice) => ({
      networkId: choice.networkId,
      prefix: choice.route.prefix,
      selected: choice.node,
      gateways: choice.route.gateways.map((one) => ({
        node: one.node,
        state: this.#observe(choice, one),
      })),
    }));
  }

  #checkOf(vni: number, node: string): GatewayCheck | undefined {
    return this.#checks.get(checkKey(vni, node))?.check;
  }

  #onReport(vni: number, node: string, report: GatewayReport): void {
    const check = this.#checkOf(vni, node);
    if (check === undefined) return;
    this.#ready.hasChanged ||= report.isEnforcing !== (check.report?.isEnforcing ?? false);
    check.onReport(report);
  }

  #setNetworks(networks: ReadonlyMap<string, RoutedNetworkRow>, nowMs: number): void {
    const [choices, checks] = [this.#choices, this.#checks];
    this.#choices = new Map();
    this.#checks = new Map();
    for (const [networkId, { vni, routes, hasClients }] of networks)
      for (const route of hasClients ? routes : []) {
        const key = choiceKey(networkId, route.prefix);
        const before = choices.get(key) ?? this.#start(key, nowMs);
        this.#choices.set(key, { ...before, networkId, vni, route });
        for (const { node } of route.gateways.filter(({ endpoint }) => endpoint)) {
          const check = checks.get(checkKey(vni, node))?.check ?? new GatewayCheck();
          this.#checks.set(checkKey(vni, node), { node, vni, check });
        }
      }
    this.#saved = {};
    this.#ready.hasChanged = true;
  }

  #start(key: string, nowMs: number): Pick<Choice, 'node' | 'startupEndMs' | 'failback'> {
    const node = this.#saved[key];
    return { node, startupEndMs: node ? nowMs : nowMs + STARTUP_MS, failback: undefined };
  }

  #observe({ vni, route }: Choice, { node, endpoint }: RouteGateway): ObservedState {
    const check = endpoint && this.#checkOf(vni, node);
    if (check === undefined) return 'absent';
    if (check.liveness === 'down') return 'down';
    const state = check.report ? (check.report.states.get(route.id) ?? 'not_set_up') : 'unknown';
    return check.liveness === 'suspect' && state in RANKS ? 'suspect' : state;
  }

  #choose(choice: Choice, nowMs: number): string | undefined {
    const isRemote = ({ node }: RouteGateway) => Number(node !== this.#self);
    const usable = choice.route.gateways
      .flatMap((gateway) => {
        const rank = RANKS[this.#observe(choice, gateway)];
        return rank === undefined ? [] : { ...gateway, rank };
      })
      .sort((a, b) => a.rank - b.rank || a.preference - b.preference || isRemote(a) - isRemote(b));
    const [best] = usable;
    const current = usable.find(({ node }) => node === choice.node);
    const { failback } = choice;
    choice.failback = undefined;
    if (best === undefined || current === undefined) return best?.node;
    // Which gateway happens to reply first must not decide.
    if (current.rank === RANKS.unknown) return current.node;
    if (best.rank < current.rank) return best.rank === RANKS.unknown ? current.node : best.node;
    if (best.preference >= current.preference) return current.node;
    choice.failback =
      failback?.node === best.node ? failback : { node: best.node, atMs: nowMs + FAILBACK_MS };
    return nowMs < choice.startupEndMs || nowMs >= choice.failback.atMs ? best.node : current.node;
  }

  /** Checks the selected gateway often if it has a standby, and all gateways while the route is not served. */
  #speedUpChecks({ vni, route, node: selected }: Choice): void {
    const isServed = selected !== undefined && this.#checkOf(vni, selected)?.liveness === 'alive';
    for (const { node } of route.gateways) {
      const check = this.#checkOf(vni, node);
      const isUrgent = !isServed || (node === selected && route.gateways.length > 1);
      if (check !== undefined && isUrgent) check.intervalMs = FAST_INTERVAL_MS;
    }
  }
}
