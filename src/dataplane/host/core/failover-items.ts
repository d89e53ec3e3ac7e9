/**
 * Derives the items that send the internet traffic of chosen tasks through the node's active uplink (ADR 107).
 *
 * Each address of such a task gets two routing rules, directly before the rule that leads to the host's default route:
 *
 *   from TASK iif shoal-out lookup main suppress_prefixlength 1    the host's specific routes still apply
 *   from TASK iif shoal-out lookup 9476                            a copy of the active uplink's default route
 *
 * That table throws the private ranges back to the host's default route, because they are the site's other VLANs. So these
 * rules replace only that route's public part, and all earlier rules of the operator keep their effect. The reverse path
 * filter looks up replies with the same source and input link, so they pass it.
 */
import { isInSubnet } from '../../../base/ip-address.ts';
import { isPrefixWithin } from '../../../model/network-route-syntax.ts';
import { NOT_INTERNET } from '../../../model/policy-rules.ts';
import type { UplinkStatus } from '../../../model/uplinks.ts';
import { EGRESS_BRIDGE, sampleRules } from './egress-items.ts';
import type { HostItem } from './items.ts';
import type { BridgePort } from './reach-items.ts';

export const FAILOVER_TABLE = 'shoal_failover';
export const FAILOVER_ROUTES = 9476;
/** VPNs override the default route with two /1 routes. */
export const DEFAULT_PREFIX_MAX = 1;

/** The IPv6 ranges are the unique local and the former site-local addresses. */
const PRIVATE_RANGES = [...NOT_INTERNET, 'fc00::/7', 'fec0::/10'];

export const isOffInternet = (address: string): boolean =>
  PRIVATE_RANGES.some((range) => isInSubnet(address, range));

/** The default route of an uplink. */
export interface UplinkExit {
  readonly link: string;
  readonly localAddress: string;
  /** `undefined` on a point-to-point link. */
  readonly gateway: string | undefined;
  readonly mtuBytes: number | undefined;
}

export interface BackupExit extends UplinkExit {
  /** The result of `movesPrivateRanges`. */
  readonly takesPrivateRanges?: boolean;
}

/** Describes the host's routing for one address family. */
export interface FailoverFacts {
  readonly isV6: boolean;
  /** The links of the host's default route; none if it has no such route. */
  readonly hostLinks: readonly string[];
  /** The table with that route, and the priority of the rule that selects it. */
  readonly hostRule: { readonly table: number; readonly priority: number };
  /** `undefined` if the active uplink has no default route in this family. */
  readonly exit: UplinkExit | undefined;
  /** The active uplink's specific routes, if it has a table of its own. */
  readonly exitRoutes: readonly {
    readonly destination: string;
    readonly gateway: string | undefined;
  }[];
}

/**
 * - `host`: the host's route stays in charge, although it avoids the active uplink.
 * - `same`: the host uses the active uplink anyway.
 * - `moved`: the tasks leave the host's route.
 * - `rejected`: only failed uplinks have this family. An error makes programs try the other one.
 */
export type Steering = 'host' | 'same' | 'moved' | 'rejected';

export function chooseSteering(
  { hostLinks, exit }: FailoverFacts,
  uplinks: readonly UplinkStatus[],
): Steering {
  const used = hostLinks.map((link) => uplinks.find(({ name }) => name === link));
  // A link that is not listed is usually a VPN, and the tasks' traffic must not leak out of it.
  if (used.includes(undefined)) return 'host';
  if (exit !== undefined)
    return hostLinks.length === 1 && hostLinks[0] === exit.link ? 'same' : 'moved';
  return used.length > 0 && used.every((one) => one?.state === 'failed') ? 'rejected' : 'host';
}

/**
 * The private ranges follow the active uplink only if the host's route is no way into the site: it has no carrier, or is
 * metered. A metered uplink never gets them, because a stream to a local device would use up its data plan.
 */
export function movesPrivateRanges(
  { hostLinks, exit }: FailoverFacts,
  uplinks: readonly UplinkStatus[],
  isMetered: (uplink: string) => boolean,
): boolean {
  const isDead = (link: string) =>
    uplinks.some(({ name, cause }) => name === link && cause === 'no_carrier');
  return (
    exit !== undefined &&
    !isMetered(exit.link) &&
    hostLinks.every((link) => isDead(link) || isMetered(link))
  );
}

export const addressesOf = (ports: readonly BridgePort[], isV6: boolean): string[] =>
  ports.flatMap((port) => (isV6 ? port.address6 : port.addresses));

export function steeringItems(
  facts: FailoverFacts,
  steering: Steering,
  ports: readonly BridgePort[],
  movesPrivate: boolean,
): HostItem[] {
  if (steering === 'host' || steering === 'same') return [];
  const { isV6, hostRule } = facts;
  const rules = addressesOf(ports, isV6).flatMap((from): HostItem[] => {
    const rule = { kind: 'rule', isV6, from, inputLink: EGRESS_BRIDGE } as const;
    return [
      {
        ...rule,
        priority: Math.max(hostRule.priority - 2, 0),
        table: hostRule.table,
        suppressPrefixLength: DEFAULT_PREFIX_MAX,
      },
      { ...rule, priority: Math.max(hostRule.priority - 1, 0), table: FAILOVER_ROUTES },
    ];
  });
  return [...routeItems(facts, movesPrivate), ...rules];
}

function routeItems({ isV6, exit, exitRoutes }: FailoverFacts, movesPrivate: boolean): HostItem[] {
  const route = { kind: 'route', table: FAILOVER_ROUTES } as const;
  const everything = isV6 ? '::/0' : '0.0.0.0/0';
  const kept = (movesPrivate ? [] : PRIVATE_RANGES)
    .filter((range) => range.includes(':') === isV6)
    .filter((range) => !exitRoutes.some(({ destination }) => isPrefixWithin(range, destination)))
    .map((destination) => ({ ...route, destination, link: 'lo', via: 'throw' }));
  if (exit === undefined)
    return [...kept, { ...route, destination: everything, link: 'lo', via: 'unreachable' }];
  const { link, mtuBytes } = exit;
  const copies = [...exitRoutes, { destination: everything, gateway: exit.gateway }].map(
    ({ destination, gateway = 'direct' }): HostItem => ({
      ...route,
      destination,
      link,
      via: gateway,
      mtuBytes,
      isOnHostLink: true,
    }),
  );
  return [...kept, ...copies];
}

/**
 * A connection cannot survive a switch, because its public address changes. Once its conntrack entry is gone, its next
 * segment counts as new, and is reset here: a carrier's NAT would drop it silently.
 *
 * @param isSampled Samples the attempts of the moved tasks and of the others separately, because one group's replies
 * would hide the other's failures.
 */
export function failoverTable(ports: readonly BridgePort[], isSampled: boolean): HostItem {
  const [tasks, tasks6] = [false, true].map((isV6) => `{ ${addressesOf(ports, isV6).join(', ')} }`);
  const reset = 'ct state new tcp flags & (syn | ack) != syn reject with tcp reset';
  const body = `
    ${isSampled ? sampleRules('_moved', tasks) : ''}
    ${isSampled ? sampleRules('_left', `!= ${tasks}`) : ''}
    chain forward {
      type filter hook forward priority -5
      iifname "${EGRESS_BRIDGE}" ip saddr ${tasks} ${reset}
      iifname "${EGRESS_BRIDGE}" ip6 saddr ${tasks6} ${reset}
    }`;
  return { kind: 'table', family: 'inet', name: FAILOVER_TABLE, body };
}
