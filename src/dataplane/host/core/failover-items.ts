/**
 * Derives the items that send the internet traffic of chosen tasks through the node's active uplink (ADR 107).
 *
 * Each address of such a task gets two routing rules, directly before the rule that leads to the host's default route:
 *
 *   from TASK iif shoal-out lookup main suppress_prefixlength 1    the host's specific routes still apply
 *   from TASK iif shoal-out lookup 9476                            a copy of the active uplink's default route
 *
 * So these rules replace only that default route, and all earlier rules of the operator keep their effect. The reverse
 * path filter looks up replies with the same source and input link, so they pass it.
 */
import type { UplinkStatus } from '../../../model/uplinks.js';
import { EGRESS_BRIDGE, sampleRules } from './egress-items.js';
import type { HostItem } from './items.js';
import type { BridgePort } from './reach-items.js';

export const FAILOVER_TABLE = 'shoal_failover';
const ROUTING_TABLE = 9476;
/** VPNs override the default route with two /1 routes. */
export const DEFAULT_PREFIX_MAX = 1;

/** The default route of an uplink. */
export interface UplinkExit {
  readonly link: string;
  readonly localAddress: string;
  /** `undefined` on a point-to-point link. */
  readonly gateway: string | undefined;
  readonly mtuBytes: number | undefined;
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

export const addressesOf = (ports: readonly BridgePort[], isV6: boolean): string[] =>
  ports.flatMap((port) => (isV6 ? port.address6 : port.addresses));

export function steeringItems(
  { isV6, hostRule, exit }: FailoverFacts,
  steering: Steering,
  ports: readonly BridgePort[],
): HostItem[] {
  if (steering === 'host' || steering === 'same') return [];
  const rules = addressesOf(ports, isV6).flatMap((from): HostItem[] => {
    const rule = { kind: 'rule', isV6, from, inputLink: EGRESS_BRIDGE } as const;
    return [
      {
        ...rule,
        priority: Math.max(hostRule.priority - 2, 0),
        table: hostRule.table,
        suppressPrefixLength: DEFAULT_PREFIX_MAX,
      },
      {
        ...rule,
        priority: Math.max(hostRule.priority - 1, 0),
        ...(exit ? { table: ROUTING_TABLE } : { isUnreachable: true }),
      },
    ];
  });
  if (exit === undefined) return rules;
  const { link, gateway = 'direct', mtuBytes } = exit;
  const destination = isV6 ? '::/0' : '0.0.0.0/0';
  const route = { link, destination, table: ROUTING_TABLE, via: gateway, mtuBytes };
  return [{ kind: 'route', ...route, isOnHostLink: true }, ...rules];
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
