/**
 * Derives the items that let tasks reach the outside, and that keep everything else on the host as it was (ADR 24,
 * 42 and 77).
 *
 * A host that does not forward must not become a router. So each link on which Shoal enables forwarding has two guards,
 * a routing rule and a firewall rule, and the sysctl `requires` them: it is applied after them, and taken back while
 * one is missing.
 */
import { addressOf, BRIDGE_ADDRESS6, SUBNET6 } from '../../../model/egress-subnet.ts';
import { DROP_USERS, EGRESS_LINKS_PREFIX } from './guard-items.ts';
import {
  type ChainItem,
  type HostItem,
  isPlainName,
  itemName,
  LOCAL,
  MAIN,
  type SysctlItem,
} from './items.ts';
import { type PortRule, portRules } from './masquerade.ts';
import type { RulePriorities } from './rule-order.ts';

export const EGRESS_BRIDGE = 'shoal-out';
const BRIDGE = EGRESS_BRIDGE;
export const EGRESS_TABLE = 'shoal_out';
/** The sets of `sampleRules`. Each key begins with the address and the port of the destination. */
export const TRIED = { name: 'tried', size: 2048, timeoutMs: 60_000 };
export const REACHED = { name: 'reached', size: 4096, timeoutMs: 3_600_000 };
const PROTOCOLS = ['tcp', 'udp'] as const;

export interface Uplink {
  readonly name: string;
  readonly index: number;
  readonly isBridge: boolean;
}

/** Describes what the host has for one address family. */
export interface FamilyFacts {
  readonly isV6: boolean;
  /** Only Shoal needs forwarding on these links. This is `undefined` if the operator has enabled it for all. */
  readonly closedLinks: readonly Uplink[] | undefined;
  /** Shoal enables IPv6 forwarding for all links, including future ones, so the firewall drops by default. */
  readonly isHostWide?: boolean;
  /** A transparent proxy needs marked packets to pass the guards' routing rules. */
  readonly deliversByMark: boolean;
  readonly priorities: RulePriorities;
  /** These iptables programs have a FORWARD chain that is in use. */
  readonly programs: readonly string[];
  /** Tasks may enter these links only through a published port. */
  readonly isolatedLinks: readonly string[];
}

export interface EgressFacts {
  readonly subnet: string;
  readonly bridgeMac: string;
  readonly hasSampling: boolean;
  readonly hasFirewalld?: boolean;
  /** These gateways of the host lie in the subnet, and need routes that take precedence over the bridge's. */
  readonly coveredGateways?: readonly { readonly link: string; readonly destination: string }[];
  /** The agent's ports and the published ones, which masquerading must not give to tasks. */
  readonly reservedPorts: Readonly<Record<(typeof PROTOCOLS)[number], readonly number[]>>;
  readonly families: readonly FamilyFacts[];
}

/** Linux 6.17 added the IPv6 setting. Before, IPv6 forwarding is for all links or none. */
export const forwardingSetting = (isV6: boolean) => (isV6 ? 'force_forwarding' : 'forwarding');

export function egressItems(facts: EgressFacts): HostItem[] {
  const bridge: HostItem = { kind: 'link', name: BRIDGE, bridgeMac: facts.bridgeMac };
  const subnets = facts.families.map(({ isV6 }) => (isV6 ? SUBNET6 : facts.subnet));
  return [
    bridge,
    ...(facts.coveredGateways ?? []).map(
      (gateway): HostItem => ({
        kind: 'route',
        ...gateway,
        table: MAIN,
        via: 'direct',
        isOnHostLink: true,
      }),
    ),
    ...facts.families.flatMap((family) => familyItems(facts, family)),
    ...(facts.hasFirewalld ? [{ kind: 'firewalld', name: BRIDGE, subnets } as const] : []),
  ];
}

function familyItems(facts: EgressFacts, family: FamilyFacts): HostItem[] {
  const { isV6, closedLinks, priorities } = family;
  const subnet = isV6 ? SUBNET6 : facts.subnet;
  const firewall = [table(facts, family, subnet)];
  const forwarding = (link: string, guards: readonly HostItem[]): HostItem & SysctlItem => ({
    kind: 'sysctl',
    link,
    isV6,
    name: forwardingSetting(isV6),
    value: '1',
    requires: guards.map(itemName),
  });
  // Routing rules outlast a reload of the firewall, and the firewall covers the packets that the rules miss.
  const uplink = ({ name: inputLink, index }: Uplink): HostItem[] => {
    const rule = { kind: 'rule', isV6, inputLink } as const;
    const drop = { ...rule, priority: priorities.noForwarding, isUnmarked: family.deliversByMark };
    // Hosts with VRFs move the kernel's rule for the table `local` to the end, so it is repeated before the drop.
    const local = { ...rule, priority: priorities.localDelivery, table: LOCAL };
    if (family.isHostWide) return [local, drop];
    return [local, drop, { ...forwarding(inputLink, [drop, ...firewall]), hostLink: index }];
  };
  const ofUplinks = closedLinks?.flatMap(uplink) ?? [];
  const opening: HostItem[] = family.isHostWide
    ? [...ofUplinks, { kind: 'forwarding', requires: [...firewall, ...ofUplinks].map(itemName) }]
    : [forwarding(BRIDGE, firewall), ...ofUplinks];
  return [
    { kind: 'address', link: BRIDGE, cidr: isV6 ? `${BRIDGE_ADDRESS6}/64` : addressOf(subnet, 0) },
    { kind: 'route', link: BRIDGE, destination: subnet, table: MAIN, via: 'direct' },
    { kind: 'rule', isV6, priority: priorities.egressReplies, to: subnet, table: MAIN },
    ...firewall,
    ...family.programs.map((program) => ({
      ...acceptance(program),
      requires: firewall.map(itemName),
    })),
    ...(closedLinks ? opening : []),
  ];
}

/**
 * Lets tasks pass a policy of DROP or a final catch-all, after DOCKER-USER and all other rules. The rules use no match
 * extension, so nft can save and load them.
 */
function acceptance(program: string): ChainItem {
  return {
    kind: 'chain',
    program,
    table: 'filter',
    parent: 'FORWARD',
    name: 'SHOAL-FORWARD',
    position: 'last',
    rules: [`-i ${BRIDGE} -j ACCEPT`, `-o ${BRIDGE} -j ACCEPT`],
  };
}

const namedUplinks = ({ closedLinks = [] }: FamilyFacts) =>
  closedLinks.filter(({ name }) => isPlainName(name));

const namedBridges = (family: FamilyFacts) =>
  namedUplinks(family).flatMap(({ name, isBridge }) => (isBridge ? name : []));

const portRulesOf = (
  { reservedPorts }: EgressFacts,
  write: (to: string, rule: PortRule) => string,
) =>
  PROTOCOLS.flatMap((protocol) =>
    portRules(reservedPorts[protocol]).map((one) => write(protocol, one)),
  );

const dynamicSet = ({ name, size, timeoutMs }: typeof TRIED, type: string) =>
  `set ${name} { type ${type}; size ${size}; flags dynamic,timeout; timeout ${timeoutMs / 1000}s; }`;

/**
 * Samples the tasks' connection attempts, and the destinations that accept any. The elements' timeouts date them, so nothing
 * has to poll. Attempts are recorded before routing and filtering, and replies after their source is translated back.
 * `attempts` translates nothing: it has the type `nat` so that only a connection's first packet traverses it.
 *
 * @param suffix Ends the names of the sets and chains.
 * @param tasks Matches the addresses of the sampled tasks. Default: all.
 */
export function sampleRules(suffix = '', tasks?: string): string {
  const [tried, reached] = [TRIED.name + suffix, REACHED.name + suffix];
  const [from, to] = tasks ? [` ip saddr ${tasks}`, ` ip daddr ${tasks}`] : ['', ''];
  return `${dynamicSet({ ...TRIED, name: tried }, 'ipv4_addr . inet_service . inet_service')}
    ${dynamicSet({ ...REACHED, name: reached }, 'ipv4_addr . inet_service')}
    chain attempts${suffix} {
      type nat hook prerouting priority -199
      iifname "${BRIDGE}"${from} tcp flags & (syn | ack) == syn limit rate 20/second add @${tried} { ip daddr . tcp dport . tcp sport }
    }
    chain answers${suffix} {
      type filter hook postrouting priority 101
      oifname "${BRIDGE}"${to} tcp flags & (syn | ack) == (syn | ack) update @${reached} { ip saddr . tcp sport }
    }`;
}

const CLAMP_MSS = 'tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu';

/**
 * Packets from outside the subnet are dropped: they would not be masqueraded, and could carry the address of a node.
 * NAT also skips packets without a tracked connection, such as a late FIN, which would leave with their private source.
 * With br_netfilter, frames between a bridge's ports pass the forward hook with that bridge on both sides.
 * The NAT precedes the operator's, whose masquerading would take any port.
 * The MSS is clamped to each connection's own route, because many providers drop larger packets without an ICMP error.
 * `forward` dispatches by direction first, so that the packets of tasks skip the guards of the uplinks.
 */
function table(facts: EgressFacts, family: FamilyFacts, subnet: string): HostItem {
  const ip = family.isV6 ? 'ip6' : 'ip';
  const leaving = `${ip} saddr ${subnet} oifname != "${BRIDGE}"`;
  const isolation = family.isolatedLinks
    .filter(isPlainName)
    .map((link) => `oifname "${link}" ct status & dnat == 0 drop`);
  const forward = [
    `oifname "${BRIDGE}" goto to_tasks`,
    `iifname "${BRIDGE}" goto from_tasks`,
    ...namedUplinks(family).map(
      ({ name, isBridge }) => `iifname "${name}" ${isBridge ? `oifname != "${name}"` : ''} drop`,
    ),
    ...(family.isHostWide
      ? [...namedBridges(family).map((name) => `iifname "${name}" accept`), 'drop']
      : []),
    // The firewalld policy accepts by source address.
    ...(facts.hasFirewalld ? [`${ip} saddr ${subnet} drop`] : []),
  ];
  const ports = portRulesOf(
    facts,
    (protocol, { from, to }) =>
      `${leaving} ${protocol} sport ${from.join('-')} masquerade to :${to.join('-')}`,
  );
  const isSampled = facts.hasSampling && !family.isV6;
  const body = `
    ${isSampled ? sampleRules() : ''}
    chain prerouting {
      type filter hook prerouting priority -150
      ${family.isV6 ? `iifname "${BRIDGE}" icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept` : ''}
      ${family.isV6 ? `iifname "${BRIDGE}" icmpv6 type { nd-router-advert, nd-redirect } drop` : ''}
      iifname "${BRIDGE}" ${ip} saddr != ${subnet} drop
    }
    chain to_tasks {
      ${CLAMP_MSS}
      ct state established,related accept
      drop
    }
    chain from_tasks {
      ${CLAMP_MSS}
      ct state invalid,untracked drop
      ${isolation.join('\n')}
    }
    chain forward {
      type filter hook forward priority 0
      ${forward.join('\n')}
    }
    chain output {
      type filter hook output priority -150
      oifname "${EGRESS_LINKS_PREFIX}*" ct direction reply accept
      oifname "${EGRESS_LINKS_PREFIX}*" ct state != untracked ${DROP_USERS}
    }
    chain postrouting {
      type nat hook postrouting priority 99
      ${ports.join('\n')}
      ${leaving} masquerade
    }`;
  return { kind: 'table', family: ip, name: EGRESS_TABLE, body, masquerades: subnet };
}

/** Returns the firewall's items for IPv4 without their rules, which is enough to remove them if their record is lost. */
export function namedEgressItems(): HostItem[] {
  return [acceptance('iptables'), { kind: 'table', family: 'ip', name: EGRESS_TABLE, body: '' }];
}
