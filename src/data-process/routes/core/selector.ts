import type { Core } from '../../../base/core.ts';
import type { GatewayReport } from '../wire/messages.ts';
import { GatewayCheck, RETRY_MS } from './gateway-check.ts';
import type { ObservedState, RoutedNetworkRow, RouteGateway, RouteRow, RouteUse } from './rows.ts';

/** The check interval where a result can change the choice soon. With the retries, failover takes at most 2.25 s. */
const FAST_INTERVAL_MS = 1000;
const SLOW_INTERVAL_MS = 5000;
/** The check interval of an idle route on a metered link. It only renews the subscription to the gateway's changes. */
export const REST_INTERVAL_MS = 24 * 3_600_000;
/** A route is idle this long after its last `traffic` input. */
const IDLE_MS = 6000;
/** After an outage that has hit both, the former gateway may return this much later than a standby and keep the route. */
const RECOVERY_GRACE_MS = 3000;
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
  /** A local endpoint is using the network's routes. Only metered gateways depend on this input. */
  | { readonly kind: 'traffic'; readonly networkId: string }
  | { readonly kind: 'networks'; readonly networks: ReadonlyMap<string, RoutedNetworkRow> }
  | {
      readonly kind: 'report';
      readonly node: string;
      readonly vni: number;
      readonly report: GatewayReport;
    };

export interface SelectorReady {
  readonly queries: { readonly node: string; readonly vni: number; readonly mayRest: boolean }[];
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
  /** The gateway that has the NAT state of open connections: `node`, or its last value while there is none. */
  incumbent: string | undefined;
  /** Since when the incumbent is late, or another gateway looks better. */
  doubtedMs: number | undefined;
  usedMs: number;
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
 * A switch needs a reply that the new gateway has sent after the doubt about the old one arose. Gateways often share an
 * uplink, so an older report says nothing about a stall.
 *
 * A gateway is used before its first reply, so that a task's first connection is not rejected. A suspect one stays in
 * use if there is no other, because its kernel keeps forwarding while its data process restarts.
 */
export class GatewaySelector implements Core<SelectorInput, SelectorReady> {
  readonly #self: string;
  #saved: SavedChoices;
  #choices = new Map<string, Choice>();
  #checks = new Map<string, { node: string; vni: number; mayRest: boolean; check: GatewayCheck }>();
  #ready: SelectorReady = { queries: [], hasChanged: false };

  constructor(self: string, saved: SavedChoices = {}) {
    this.#self = self;
    this.#saved = saved;
  }

  step(input: SelectorInput, nowMs: number): void {
    if (input.kind === 'networks') this.#setNetworks(input.networks, nowMs);
    else if (input.kind === 'report') this.#onReport(input.vni, input.node, input.report, nowMs);
    for (const { node, vni, mayRest, check } of this.#checks.values()) {
      if (check.dueMs <= nowMs) {
        check.onSent(nowMs);
        this.#ready.queries.push({ node, vni, mayRest });
      }
      check.intervalMs = REST_INTERVAL_MS;
    }
    for (const choice of this.#choices.values()) {
      if (input.kind === 'traffic' && input.networkId === choice.networkId) choice.usedMs = nowMs;
      const node = this.#confirm(choice, this.#choose(choice, nowMs), nowMs);
      this.#ready.hasChanged ||= node !== choice.node;
      choice.node = node;
      if (node !== undefined && node !== choice.incumbent) {
        choice.incumbent = node;
        choice.doubtedMs = undefined;
      }
      this.#paceChecks(choice, nowMs);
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

  #onReport(vni: number, node: string, report: GatewayReport, nowMs: number): void {
    const check = this.#checkOf(vni, node);
    if (check === undefined) return;
    this.#ready.hasChanged ||= report.isEnforcing !== (check.report?.isEnforcing ?? false);
    check.onReport(report, nowMs);
  }

  #setNetworks(networks: ReadonlyMap<string, RoutedNetworkRow>, nowMs: number): void {
    const [choices, checks] = [this.#choices, this.#checks];
    this.#choices = new Map();
    this.#checks = new Map();
    for (const [networkId, { vni, routes, hasClients }] of networks)
      for (const route of hasClients ? routes : []) {
        const key = choiceKey(networkId, route.prefix);
        const before = choices.get(key) ?? this.#start(key, nowMs);
        this.#choices.set(key, { ...before, networkId, vni, route, usedMs: nowMs });
        for (const { node, isMetered = false } of route.gateways.filter(
          ({ endpoint }) => endpoint,
        )) {
          const check = checks.get(checkKey(vni, node))?.check ?? new GatewayCheck();
          this.#checks.set(checkKey(vni, node), { node, vni, mayRest: isMetered, check });
        }
      }
    this.#saved = {};
    this.#ready.hasChanged = true;
  }

  #start(key: string, nowMs: number) {
    const node = this.#saved[key];
    const startupEndMs = node ? nowMs : nowMs + STARTUP_MS;
    return { node, incumbent: node, doubtedMs: undefined, startupEndMs, failback: undefined };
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
    const current = usable.find(({ node }) => node === choice.incumbent);
    const { failback } = choice;
    choice.failback = undefined;
    if (best === undefined || current === undefined) return best?.node;
    // Which gateway happens to reply first must not decide.
    if (current.rank === RANKS.unknown) return current.node;
    const isPromising = best.rank !== RANKS.unknown && best.rank !== RANKS.no_route;
    if (best.rank < current.rank) return isPromising ? best.node : current.node;
    if (best.preference >= current.preference) return current.node;
    choice.failback =
      failback?.node === best.node ? failback : { node: best.node, atMs: nowMs + FAILBACK_MS };
    return nowMs < choice.startupEndMs || nowMs >= choice.failback.atMs ? best.node : current.node;
  }

  /** Returns `wanted` if there is fresh evidence for it. Until then the incumbent stays, as long as it is usable. */
  #confirm(choice: Choice, wanted: string | undefined, nowMs: number): string | undefined {
    const incumbent = choice.route.gateways.find(({ node }) => node === choice.incumbent);
    if (incumbent === undefined) return wanted;
    const isSilent = this.#checkOf(choice.vni, incumbent.node)?.isLate ?? true;
    const doubtedMs = choice.doubtedMs ?? nowMs;
    choice.doubtedMs = isSilent || wanted !== incumbent.node ? doubtedMs : undefined;
    if (wanted === undefined || wanted === incumbent.node) return wanted;
    const check = this.#checkOf(choice.vni, wanted);
    if (check !== undefined && !check.isLate && check.heardMs >= doubtedMs) {
      const hasSharedOutage = isSilent && check.recoveredMs > doubtedMs;
      if (!hasSharedOutage || check.heardMs - check.recoveredMs >= RECOVERY_GRACE_MS) return wanted;
    }
    return this.#observe(choice, incumbent) in RANKS ? incumbent.node : undefined;
  }

  /** The routes of a network share a gateway's check, so the shortest interval wins. */
  #paceChecks(choice: Choice, nowMs: number): void {
    for (const gateway of choice.route.gateways) {
      const check = this.#checkOf(choice.vni, gateway.node);
      if (check === undefined) continue;
      check.intervalMs = Math.min(check.intervalMs, intervalOf(choice, gateway, check, nowMs));
    }
  }
}

function intervalOf(
  { route, node: selected, doubtedMs, usedMs, failback }: Choice,
  { node, isMetered }: RouteGateway,
  check: GatewayCheck,
  nowMs: number,
): number {
  const isIdle = isMetered && nowMs - usedMs >= IDLE_MS;
  if (doubtedMs !== undefined && nowMs - doubtedMs < RECOVERY_GRACE_MS) return RETRY_MS;
  // A route without a gateway never rests, because its clients send no packet that could wake it.
  if (doubtedMs !== undefined || selected === undefined)
    return isIdle ? SLOW_INTERVAL_MS : FAST_INTERVAL_MS;
  if (isIdle) return check.isLate || failback ? SLOW_INTERVAL_MS : REST_INTERVAL_MS;
  return node === selected && route.gateways.length > 1 ? FAST_INTERVAL_MS : SLOW_INTERVAL_MS;
}
