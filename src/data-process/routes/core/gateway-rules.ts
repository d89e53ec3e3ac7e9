/**
 * Derives the nftables rules of a gateway (ADR 87).
 *
 *   overlay ── eth0 [ router namespace: filter, masquerade ] eth1 ── egress bridge [ host: source NAT ] ── LAN
 *
 * The filter checks every packet, in both directions, by the destination that its connection was opened to. So open
 * connections end with their route or permission.
 */
import { createHash } from 'node:crypto';
import type { HostItem } from '../../../dataplane/host/core/items.ts';
import { portRules } from '../../../dataplane/host/core/masquerade.ts';
import {
  type BridgePort,
  chainOf,
  REFUSE_CHAIN,
  serviceRules,
} from '../../../dataplane/host/core/reach-items.ts';
import { SUBNET6 } from '../../../model/egress-subnet.ts';
import { METADATA_PREFIXES } from '../../../model/network-route-lookup.ts';
import type { ExitGuard } from './exits.ts';
import { DNS_ROUTE, familyOf, type GatewayRow, longestFirst, type RouteRow } from './rows.ts';

export const OVERLAY_LINK = 'eth0';
export const GATEWAY_TABLE = 'shoal_gateway';

/**
 * The servers of TFTP and active FTP open a second flow towards the client, which only a conntrack helper can pass through
 * NAT. The host's own NAT needs the same helper, which is the operator's decision. Each table is optional, because the
 * kernel may lack its helper.
 */
export const HELPER_TABLES = [
  ['tftp', 'udp', 69],
  ['ftp', 'tcp', 21],
].map(([helper, protocol, port]) => ({
  name: `shoal_${helper}`,
  body: `
    ct helper control { type "${helper}" protocol ${protocol}; }
    chain prerouting {
      type filter hook prerouting priority 0
      ${protocol} dport ${port} iifname "${OVERLAY_LINK}" ct helper set "control"
    }`,
}));

/** These match the two directions of a flow that a server has opened, and that a helper has expected. */
const CALLBACKS = [
  `ct status expected ct direction original iifname != "${OVERLAY_LINK}"`,
  `ct status expected ct direction reply iifname "${OVERLAY_LINK}"`,
];

export interface GatewayFilter {
  readonly subnets: readonly string[];
  readonly bridgeSubnet: string;
  /** All routes of the network. Those of other gateways are holes in the wider ones. */
  readonly routes: readonly { readonly prefix: string; readonly isServed: boolean }[];
  readonly guards: readonly Pick<ExitGuard, 'prefix' | 'isLost'>[];
}

/**
 * Packets for a route that this gateway does not serve are dropped silently: their sender is about to switch gateways,
 * and will retransmit. A connection that began on another gateway is reset, so that its client reconnects immediately.
 * New flows to a lost subnet are rejected. Open ones are left to the host's guard, so that they survive a short outage.
 */
export function gatewayRules({ subnets, bridgeSubnet, routes, guards }: GatewayFilter): string {
  const refused = (prefix: string) => ({ prefix, verdict: 'goto refuse' });
  const declared = routes.map(({ prefix, isServed }) => ({
    prefix,
    verdict: isServed ? 'goto allow' : 'drop',
  }));
  const destinations = [
    ...[bridgeSubnet, SUBNET6].map(refused),
    ...[...declared, ...METADATA_PREFIXES.map(refused)].sort(longestFirst),
  ].map(({ prefix, verdict }) => `ct original ${familyOf(prefix)} daddr ${prefix} ${verdict}`);
  // Most packets end here. The refused prefixes need no check, because no connection to them gets established.
  const established = routes
    .toSorted(longestFirst)
    .map(
      ({ prefix, isServed }) =>
        `ct state established ct original ${familyOf(prefix)} daddr ${prefix} ${isServed ? 'accept' : 'drop'}`,
    );
  const callbacks = routes
    .toSorted(longestFirst)
    .map(
      ({ prefix, isServed }) =>
        `ct original ${familyOf(prefix)} saddr ${prefix} ${isServed ? 'accept' : 'drop'}`,
    );
  const exits = (guards.some(({ isLost }) => isLost) ? guards : [])
    .toSorted(longestFirst)
    .map(
      ({ prefix, isLost }) =>
        `${familyOf(prefix)} daddr ${prefix} ${isLost ? 'ct state new reject with icmpx type host-unreachable' : 'accept'}`,
    );
  const hasResolver = routes.some(({ prefix, isServed }) => isServed && prefix === DNS_ROUTE);
  const queries = (hasResolver ? subnets : []).map(
    (one) =>
      `iifname "${OVERLAY_LINK}" ${familyOf(one)} saddr ${one} meta l4proto { tcp, udp } th dport 53 accept`,
  );
  const outbound = `iifname "${OVERLAY_LINK}" oifname != "${OVERLAY_LINK}"`;
  return `${REFUSE_CHAIN}
    chain allow {
      ct state new tcp flags & (syn | ack) != syn reject with tcp reset
      ${exits.join('\n')}
      accept
    }
    chain callbacks {
      ${callbacks.join('\n')}
    }
    chain destinations {
      ${destinations.join('\n')}
    }
    chain forward {
      type filter hook forward priority 0; policy drop
      ${CALLBACKS.map((match) => `${match} goto callbacks`).join('\n')}
      ct direction reply iifname "${OVERLAY_LINK}" ct state established drop
      ${established.join('\n')}
      ${subnets.map((one) => `${outbound} ${familyOf(one)} saddr ${one} goto destinations`).join('\n')}
      iifname != "${OVERLAY_LINK}" ct direction reply goto destinations
    }
    chain input {
      type filter hook input priority 0; policy drop
      meta l4proto { icmp, ipv6-icmp } accept
      ct direction reply accept
      ${queries.join('\n')}
    }
    chain postrouting {
      type nat hook postrouting priority 100
      oifname != "${OVERLAY_LINK}" masquerade
    }`;
}

export const isEnforcing = (reach: GatewayRow['reach']): boolean =>
  reach?.policies.some(({ mode }) => mode === 'enforce') === true;

/** The mark depends only on the name, so connections keep their meaning when the table is replaced. */
const markOf = (service: string) => createHash('sha256').update(service).digest().readUInt32BE();

/**
 * Applies `shoal.reach` by source MAC, which an endpoint cannot forge. Replies have no such MAC, so the connection's
 * mark remembers the service.
 *
 * @param senders The endpoints of the network. Attachments have no service, and are not restricted.
 */
export function gatewayReachRules(
  reach: GatewayRow['reach'],
  senders: readonly { readonly mac: string; readonly service: string | undefined }[],
): string {
  if (reach === undefined) return '';
  const verdicts = new Map<string | undefined, string>([[undefined, 'accept']]);
  for (const service of reach.open) verdicts.set(service, 'accept');
  for (const { service } of reach.policies)
    verdicts.set(service, `goto ${chainOf(service, 'sent')}`);
  const byMac = senders.flatMap(({ mac, service }) =>
    verdicts.has(service) ? `${mac} : ${verdicts.get(service)}` : [],
  );
  const byMark = new Map(reach.policies.map(({ service }) => [markOf(service), service]));
  const chains = reach.policies.map(
    (policy) => `${serviceRules(policy)}
    chain ${chainOf(policy.service, 'sent')} {
      ct mark set ${markOf(policy.service)} goto ${chainOf(policy.service, 'routed')}
    }`,
  );
  return `${chains.join('')}${REFUSE_CHAIN}
    chain senders {
      ${byMac.length === 0 ? '' : `ether saddr vmap { ${byMac.sort().join(', ')} }`}
      ${isEnforcing(reach) ? 'drop' : ''}
    }
    chain forward {
      type filter hook forward priority -10
      ct state related meta l4proto { icmp, ipv6-icmp } accept
      ${CALLBACKS.map((match) => `${match} accept`).join('\n')}
      iifname "${OVERLAY_LINK}" goto senders
      ct mark vmap { ${Array.from(byMark, ([mark, service]) => `${mark} : goto ${chainOf(service, 'routed')}`).join(', ')} }
    }`;
}

/**
 * Returns the host's table for routes with a source address. It runs just before the masquerading of the egress bridge,
 * which handles all other routes, and avoids the same ports.
 */
export function sourceNatItems(
  gateways: readonly { readonly port: BridgePort; readonly routes: readonly RouteRow[] }[],
  reservedPorts: Readonly<Record<string, readonly number[]>>,
): HostItem[] {
  const all = gateways.flatMap(({ routes }) => routes.flatMap(({ address }) => address ?? []));
  const addresses = [...new Set(all)];
  if (addresses.length === 0) return [];
  const chains = addresses.map((address, index) => {
    const snat = `snat ${familyOf(address)} to`;
    const host = address.includes(':') ? `[${address}]` : address;
    const ranges = Object.entries(reservedPorts).flatMap(([protocol, ports]) =>
      portRules(ports).map(
        ({ from, to }) => `${protocol} sport ${from.join('-')} ${snat} ${host}:${to.join('-')}`,
      ),
    );
    return `chain source${index} {\n${[...ranges, `${snat} ${address}`].join('\n')}\n}`;
  });
  const rules = gateways.flatMap(({ port, routes }) =>
    routes.map(({ prefix, address }) => {
      const ip = familyOf(prefix);
      const verdict = address ? `goto source${addresses.indexOf(address)}` : 'accept';
      return `${ip} saddr ${ip === 'ip' ? port.addresses[0] : port.address6} ${ip} daddr ${prefix} ${verdict}`;
    }),
  );
  const body = `${chains.join('\n')}
    chain postrouting {
      type nat hook postrouting priority 97
      ${rules.join('\n')}
    }`;
  return [{ kind: 'table', family: 'inet', name: 'shoal_routes', body }];
}
