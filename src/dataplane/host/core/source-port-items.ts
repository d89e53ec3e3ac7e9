/**
 * Derives the table that masquerades one task's UDP flows to its published ports (ADR 89).
 *
 * The flows are tracked in a conntrack zone of the task. So they cannot collide with the entries of the port's clients or
 * of an earlier task, and no packet finds them once the table is gone. Each task has its own table, because replacing a
 * table empties its sets.
 */
import { hashText } from '../../core/hash.ts';
import { EGRESS_BRIDGE } from './egress-items.ts';
import { EGRESS_LINKS_PREFIX } from './guard-items.ts';
import type { TableItem } from './items.ts';
import type { BridgePort } from './reach-items.ts';
import type { UdpPort } from './source-ports.ts';

/** The upper half of the zones, since other programs count from 1. */
const FIRST_ZONE = 0x8000;
const DYNAMIC = 'size 65536; flags dynamic,timeout;';
/** The defaults of `nf_conntrack_udp_timeout_stream` and `nf_conntrack_udp_timeout`. */
const TIMEOUTS = [
  ['ct status & assured != 0', '120s'],
  ['ct status & assured == 0', '30s'],
] as const;

/** `quotedBits` is the offset of the quoted UDP header in an ICMP error. */
const FAMILIES = [
  { ip: 'ip', type: 'ipv4_addr', errors: 'icmp type { 3, 11 }', quotedBits: 224 },
  { ip: 'ip6', type: 'ipv6_addr', errors: 'icmpv6 type { 1, 2, 3 }', quotedBits: 384 },
] as const;

/**
 * - `untag` runs before the table `shoal_ports`, which would report a reply as a client that the firewall has dropped.
 * - `classify` runs between defragmentation and conntrack. Flows to the host itself stay in the default zone.
 * - `stale` forgets a peer whose conntrack entry has gone early, so that it becomes an ordinary client.
 * - `translate` precedes the masquerading of `shoal_out`, and `track` sees the translated addresses.
 */
export function sourcePortTable(
  taskId: string,
  link: BridgePort,
  ports: readonly UdpPort[],
): TableItem {
  const zone = FIRST_ZONE + ((hashText(taskId, 0) >>> 0) % FIRST_ZONE);
  const targets = `{ ${ports.map(({ targetPort }) => targetPort).join(', ')} }`;
  const mapping = ports.map((one) => `${one.targetPort} : ${one.publishedPort}`).join(', ');
  const families = FAMILIES.map(({ ip, ...rest }) => {
    const own = `{ ${ip === 'ip' ? link.addresses.join(', ') : link.address6} }`;
    return {
      ...rest,
      peers: `peers_${ip}`,
      fromTask: `iifname "${EGRESS_BRIDGE}" ${ip} saddr ${own}`,
      ofTask: `ct zone ${zone} ct original ${ip} saddr ${own}`,
      inbound: `${ip} saddr . udp sport . ${ip} daddr . udp dport`,
      outbound: `${ip} daddr . udp dport . ${ip} saddr . udp sport`,
    };
  });
  const each = (write: (family: (typeof families)[number]) => string | string[]) =>
    families.flatMap(write).join('\n');
  const remember = (match: string, set: string, key: string) =>
    TIMEOUTS.map(
      ([status, time]) => `${match} ${status} update @${set} { ${key} timeout ${time} }`,
    );
  const body = `
    ${each(({ peers, type }) => `set ${peers} { type ${type} . inet_service . ${type} . inet_service; ${DYNAMIC} }`)}
    set port_pairs { typeof @th,0,32; ${DYNAMIC} }
    chain untag {
      type filter hook prerouting priority -460
      ${each(({ inbound, peers }) => `meta priority != none ${inbound} @${peers} meta priority set none`)}
    }
    chain classify {
      type filter hook prerouting priority -290
      meta l4proto tcp accept
      ${each(({ fromTask, inbound, peers, errors, quotedBits }) => [
        `${fromTask} udp sport ${targets} fib daddr type unicast ct zone set ${zone}`,
        `${fromTask} ${errors} @th,${quotedBits + 16},16 ${targets} fib daddr type unicast ct zone set ${zone}`,
        `${inbound} @${peers} ct zone set ${zone}`,
        `${errors} @th,${quotedBits},32 @port_pairs ct zone set ${zone}`,
      ])}
    }
    chain arrived {
      type filter hook prerouting priority -190
      meta l4proto udp ct zone ${zone} ct direction vmap { original : goto stale, reply : goto replied }
    }
    chain stale {
      ${each(({ inbound, peers }) => `${inbound} @${peers} delete @${peers} { ${inbound} } drop`)}
    }
    chain replied {
      ${each(({ ofTask, peers, inbound }) => remember(ofTask, peers, inbound))}
    }
    chain translate {
      type nat hook postrouting priority 98
      ${each(({ ofTask }) => `meta l4proto udp ${ofTask} masquerade to :udp sport map { ${mapping} }`)}
    }
    chain track {
      type filter hook postrouting priority 101
      meta l4proto udp ct zone ${zone} ct direction original goto sent
    }
    chain sent {
      ${each(({ ofTask, peers, outbound }) => remember(ofTask, peers, outbound))}
      update @port_pairs { @th,0,32 timeout 30s }
    }`;
  const name = `shoal_udp_${link.name.slice(EGRESS_LINKS_PREFIX.length)}`;
  return { kind: 'table', family: 'inet', name, body };
}
