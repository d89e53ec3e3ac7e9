/**
 * Derives the firewall of the label `shoal.reach`. One table ties each restricted port of the egress bridge to its
 * addresses, and the other evaluates connections by these addresses, because the IP hooks do not see the port.
 *
 * Every packet is evaluated, in both directions, by the connection as the task has opened it. So a connection ends with its
 * permission, and connections that the host opens towards a task are not affected.
 */
import { groupBy } from '../../../base/collections.ts';
import { INTERNET6, NOT_INTERNET, type ReachRule } from '../../../model/policy-rules.ts';
import { EGRESS_BRIDGE } from './egress-items.ts';
import type { TableItem } from './items.ts';

export const REACH_TABLE = 'shoal_reach';

export interface ReachPolicy {
  /** All ports of a service have the same mode and rules. */
  readonly service: string;
  readonly mode: 'audit' | 'enforce';
  readonly rules: readonly ReachRule[];
}

/** A port of the egress bridge, and the addresses of the namespace behind it. */
export interface BridgePort {
  readonly name: string;
  readonly addresses: readonly string[];
  readonly address6: string;
}

type RestrictedPort = BridgePort & ReachPolicy;

/** A service's set of flows without a rule holds this many for each family. */
const UNLISTED_MAX = 1024;
export const UNLISTED_MS = 3_600_000;
const ICMP = '{ icmp, ipv6-icmp }';
const NEIGHBOR_DISCOVERY = 'icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert }';

export const REFUSE_CHAIN = `
    chain refuse {
      ct direction reply drop
      meta l4proto tcp reject with tcp reset
      reject with icmpx type admin-prohibited
    }`;

export function reachItems(ports: readonly RestrictedPort[]): TableItem[] {
  if (ports.length === 0) return [];
  const table = { kind: 'table', name: REACH_TABLE } as const;
  return [
    { ...table, family: 'inet', body: connectionRules(ports) },
    { ...table, family: 'bridge', body: sourceRules(ports) },
  ];
}

/** Only the listed frames pass, so a VLAN tag hides no forged address. */
function sourceRules(ports: readonly RestrictedPort[]): string {
  const chains = ports.map(
    ({ name, addresses, address6 }) => `
    chain ${name} {
      ether type ip ip saddr { ${addresses.join(', ')} } accept
      ether type ip6 ip6 saddr ${address6} accept
      ether type ip6 ${NEIGHBOR_DISCOVERY} ip6 hoplimit 255 accept
      ether type arp arp saddr ip { ${addresses.join(', ')} } accept
      drop
    }`,
  );
  return `${chains.join('')}
    chain prerouting {
      type filter hook prerouting priority -200
      iifname vmap { ${ports.map(({ name }) => `"${name}" : goto ${name}`).join(', ')} }
    }`;
}

/** The prefix lets a name begin with a digit, or be a keyword of nft. */
export const chainOf = (service: string, part: string) =>
  `s_${service.replace(/[^\w-]/g, '_')}.${part}`;

export const unlistedSetOf = (service: string, family: string) =>
  chainOf(service, `unlisted-${family}`);

function connectionRules(ports: readonly RestrictedPort[]): string {
  const services = [...groupBy(ports, ({ service }) => service).values()];
  const dispatch = (part: string) => {
    const targetOf = (address: string, { service }: RestrictedPort) =>
      `${address} : goto ${chainOf(service, part)}`;
    const v4 = ports.flatMap((port) => port.addresses.map((one) => targetOf(one, port)));
    return `
    chain ${part} {
      ct state related meta l4proto ${ICMP} accept
      ct original ip saddr vmap { ${v4.join(', ')} }
      ct original ip6 saddr vmap { ${ports.map((port) => targetOf(port.address6, port)).join(', ')} }
      goto untracked
    }`;
  };
  const enforced = ports.filter(({ mode }) => mode === 'enforce');
  const dropIf = (
    match: string,
    valuesOf: (port: RestrictedPort) => string | readonly string[],
  ) => {
    const values = enforced.flatMap(valuesOf);
    return values.length === 0 ? '' : `${match} { ${values.join(', ')} } drop`;
  };
  const isUntracked = 'ct state invalid,untracked';
  // The host receives frames to link-local MACs on the port itself, past the other table.
  const fromPorts = dropIf('iifname', ({ name }) => `"${name}"`);
  // A port that an engine publishes on the host is translated, and still counts as the host's.
  return `${services.map(([first]) => serviceRules(first)).join('')}${REFUSE_CHAIN}
    chain untracked {
      ${dropIf(`${isUntracked} ip saddr`, ({ addresses }) => addresses)}
      ${dropIf(`${isUntracked} ip6 saddr`, ({ address6 }) => address6)}
    }${dispatch('host')}${dispatch('routed')}
    chain forwarded {
      ct status dnat goto host
      goto routed
    }
    chain input {
      type filter hook input priority -150
      ${fromPorts}
      iifname "${EGRESS_BRIDGE}" ${NEIGHBOR_DISCOVERY} accept
      iifname "${EGRESS_BRIDGE}" goto host
    }
    chain forward {
      type filter hook forward priority -150
      ${fromPorts}
      iifname "${EGRESS_BRIDGE}" goto forwarded
      oifname "${EGRESS_BRIDGE}" goto forwarded
    }
    chain output {
      type filter hook output priority -150
      oifname != "${EGRESS_BRIDGE}" accept
      tcp flags & rst == rst accept
      goto host
    }`;
}

/** Returns a service's chains `host` and `routed`, which accept or go to `REFUSE_CHAIN`. */
export function serviceRules({ service, mode, rules }: ReachPolicy): string {
  const named = (part: string) => chainOf(service, part);
  const accept = (isWanted: (target: string) => boolean) =>
    rules
      .filter(({ target }) => isWanted(target))
      .flatMap(acceptances)
      .join('\n');
  const unlisted = (ip: string, type: string) => `
    set ${unlistedSetOf(service, ip)} {
      type ${type} . inet_proto . inet_service; size ${UNLISTED_MAX}; flags dynamic,timeout; timeout ${UNLISTED_MS / 1000}s
    }`;
  const note = (ip: string) =>
    `ct direction original meta l4proto { tcp, udp } update @${unlistedSetOf(service, ip)} { ${ip} daddr . meta l4proto . th dport }`;
  return `${unlisted('ip', 'ipv4_addr')}${unlisted('ip6', 'ipv6_addr')}
    chain ${named('any')} {
      ${accept((target) => target !== 'host' && target !== 'internet')}
      ${note('ip')}
      ${note('ip6')}
      ${mode === 'enforce' ? 'goto refuse' : ''}
    }
    chain ${named('host')} {
      ${accept((target) => target === 'host')}
      goto ${named('any')}
    }
    chain ${named('routed')} {
      ${accept((target) => target === 'internet')}
      goto ${named('any')}
    }`;
}

function acceptances({ target, ports }: ReachRule): string[] {
  const protocol = ports?.protocol === 'icmp' ? ICMP : ports?.protocol;
  const range =
    ports === undefined || ports.from === 0 ? undefined : new Set([ports.from, ports.to]);
  const transport = [
    protocol && `meta l4proto ${protocol}`,
    range && `ct original proto-dst ${[...range].join('-')}`,
  ];
  return destinations(target).map((one) => [one, ...transport, 'accept'].filter(Boolean).join(' '));
}

function destinations(target: string): string[] {
  if (target === 'any' || target === 'host') return [''];
  if (target !== 'internet')
    return [`ct original ${target.includes(':') ? 'ip6' : 'ip'} daddr ${target}`];
  return [
    `ct original ip daddr != { ${NOT_INTERNET.join(', ')} }`,
    `ct original ip6 daddr ${INTERNET6}`,
  ];
}
