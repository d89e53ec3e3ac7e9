import { subnetOfCidr, withoutPrefix } from '../../base/ip-address.ts';
import { TASK_PROBE_PORT } from '../wire/tcp.ts';
import { replaceNftTable } from './nft.ts';

const TABLE = ['inet', 'shoal_ingress'] as const;
/** Only transfers from a second port depend on these sets, so a full one costs no client its answer. */
const FLOW_SET = 'flags dynamic,timeout; size 65536; timeout 150s;';
const IS_SYN = 'tcp flags & (syn | ack) == syn';
const IS_UDP_PROBE = `tcp sport ${TASK_PROBE_PORT} tcp dport @udp_ports`;
/** An IPv4 and a TCP header without options or data, which rules out TCP Fast Open. */
const IS_BARE = 'ip length 40';
const ERRORS = 'destination-unreachable, time-exceeded, parameter-problem';
const DISCOVERY = 'nd-neighbor-solicit, nd-neighbor-advert';

/** The ports inside a task that its service publishes in ingress mode. */
export type TargetPorts = Readonly<Record<'tcp' | 'udp', readonly number[]>>;

/**
 * Restricts a task's link on the ingress network to its published ports, in both directions. A further call replaces
 * the ports.
 *
 * TCP needs no connection tracking: without a SYN no connection opens. From a published UDP port only answers go to nodes
 * and other tasks. The filter runs before and after the task's own address translation, and so also stops packets that
 * the task would forward.
 *
 * A TFTP server answers from a second port (RFC 1350 §4). That stays on this link if the client is a node's proxy, so any
 * port may answer such a request, and then receives from that one peer.
 *
 * The holder of a floating address checks that a task still exists by sending a SYN to a target port, even a UDP one
 * (ADR 53). That SYN passes, so that the task's kernel replies. Only a reset may follow it, so it opens no connection to a
 * program that also listens on the unpublished TCP port.
 *
 * @param cidrs The task's addresses on the link, at most one of each family.
 * @throws SysError LINK_CHANGE_FAILED, also if nftables is not available.
 */
export function filterIngressLink(
  netns: string,
  name: string,
  cidrs: readonly string[],
  ports: TargetPorts,
): Promise<void> {
  const perFamily = (rules: (ip: string, subnet: string, type: string) => string) =>
    cidrs
      .map((cidr) =>
        rules(ipOf(cidr), subnetOfCidr(cidr), cidr.includes(':') ? 'ipv6_addr' : 'ipv4_addr'),
      )
      .join('\n');
  const body = `
      set tcp_ports { type inet_service; }
      set udp_ports { type inet_service; }
      ${perFamily(
        (ip, _, type) => `
      set ${ip}_requests { type ${type} . inet_service; ${FLOW_SET} }
      set ${ip}_transfers { type ${type} . inet_service . inet_service; ${FLOW_SET} }`,
      )}
      chain in {
        type filter hook prerouting priority -300
        iifname != "${name}" accept
        ${perFamily((ip) => `${ip} daddr $own_${ip} goto to_task`)}
        icmpv6 type { ${DISCOVERY} } accept
        drop
      }
      chain to_task {
        tcp dport @tcp_ports accept
        ${IS_UDP_PROBE} ${IS_SYN} ${IS_BARE} accept
        ${IS_UDP_PROBE} tcp flags & rst == 0 drop
        ${IS_SYN} drop
        meta l4proto tcp accept
        ${perFamily(
          (ip, subnet) => `
        udp dport @udp_ports ${ip} saddr ${subnet} update @${ip}_requests { ${ip} saddr . udp sport }
        ${ip} saddr . udp sport . udp dport @${ip}_transfers accept`,
        )}
        udp dport @udp_ports accept
        ip frag-off & 0x1fff != 0 accept
        frag frag-off != 0 accept
        icmp type { ${ERRORS} } accept
        icmpv6 type { ${ERRORS}, packet-too-big, ${DISCOVERY} } accept
        drop
      }
      chain out {
        type filter hook postrouting priority 300
        oifname != "${name}" accept
        ${IS_SYN} drop
        meta l4proto tcp accept
        ${ports.udp.length === 0 ? '' : perFamily((ip, subnet) => `${ip} daddr ${subnet} udp sport @udp_ports ct direction original drop`)}
        udp sport @udp_ports accept
        ${perFamily((ip) => {
          const peer = `${ip} daddr . udp dport`;
          const transfer = `${peer} . udp sport`;
          return `
        ${peer} @${ip}_requests update @${ip}_transfers { ${transfer} } accept
        ${transfer} @${ip}_transfers update @${ip}_transfers { ${transfer} } accept`;
        })}
        icmp type { ${ERRORS} } accept
        icmpv6 type { ${ERRORS}, packet-too-big, ${DISCOVERY} } accept
        drop
      }`;
  return replaceNftTable(netns, {
    table: TABLE,
    body,
    variables: Object.fromEntries(cidrs.map((cidr) => [`own_${ipOf(cidr)}`, withoutPrefix(cidr)])),
    ports: { tcp_ports: ports.tcp, udp_ports: ports.udp },
  });
}

const ipOf = (cidr: string) => (cidr.includes(':') ? 'ip6' : 'ip');
