/**
 * The tc hook comes before the host's firewall, which must apply to published ports. So `from_outside` only tags the
 * first packet of a flow, and this table sends it to `from_firewall` after all other rules. Without the table the proxy
 * gets it. ADR 43 has the reasons.
 *
 * Operators save the table with their own rules and load it at boot, so it must not depend on any link. It does not use
 * conntrack either, because one such rule would make the host track all its flows.
 */
import { EXPECTED_MS, OUTCOME_WINDOW_MS } from '../../../../model/outcomes.ts';
import { CONSTANTS } from '../../../kernel/wire/layout.ts';
import { PORT_PROBE_MATCH } from '../../../wire/probe-mark.ts';

export const FAMILIES = ['ip', 'ip6'] as const;
export type FirewallFamily = (typeof FAMILIES)[number];

const ADDRESSES = {
  ip: { addressType: 'ipv4_addr', loopback: '127.0.0.1' },
  ip6: { addressType: 'ipv6_addr', loopback: '::1' },
} as const;

/**
 * The first chains run before defragmentation. The last run just before conntrack confirms a flow, so that a packet
 * which is handed back leaves no entry.
 */
const FIRST = -450;
const LAST = 2 ** 31 - 2;

const classOf = (tag: number) => `${(tag >>> 16).toString(16)}:${(tag & 0xffff).toString(16)}`;
const OFFERED = classOf(CONSTANTS.FIREWALL_TAG);
const ACCEPTED = classOf(CONSTANTS.FIREWALL_ACCEPTED);

const PORT = 'meta l4proto . th dport';
const portSet = (name: string, timeout: string) =>
  `set ${name} { type inet_proto . inet_service; flags dynamic, timeout; timeout ${timeout}; size 131072; }`;

/**
 * Returns the sets and chains of the table.
 *
 * - `fib` checks that replies will leave through the same link.
 * - `offered` pairs each destination with its hash, which the packet carries. After NAT they no longer match.
 * - `dup` runs the output and postrouting hooks before it returns. If they have dropped the copy, the port is not in
 *   `passed`, and the original goes on to the proxy.
 * - `refused`, `dialed` and `sent` only record what the host's output rules drop, for `shoal status`.
 * - `admitting`, `clients` and `knocked` do so for its input rules. A stranger's attempt is noted only while the table
 *   knows no client of the port, as after a reload that has flushed it.
 *
 * @param ingressLink The name of the host's interface on the ingress network.
 */
export function firewallRules(family: FirewallFamily, ingressLink: string, hasSampling: boolean) {
  const { addressType, loopback } = ADDRESSES[family];
  const destination = `${family} daddr . th dport`;
  const hash = `jhash ${destination} mod ${CONSTANTS.FIREWALL_HASH_COUNT} seed 0x1 offset ${CONSTANTS.FIREWALL_HASH}`;
  const client = `${family} saddr . th dport`;
  const proxySyn = `oifname "${ingressLink}" tcp flags & (syn | ack) == syn`;
  return `
    set offered { type classid . ${addressType} . inet_service; flags dynamic; size 65536; }
    ${portSet('passed', '200ms')}
    ${portSet('refused', '10m')}
    ${portSet('dialed', '10m')}
    ${portSet('sent', '10m')}
    ${portSet('admitting', `${EXPECTED_MS / 1000}s`)}
    set clients { type ${addressType} . inet_service; flags dynamic, timeout; timeout ${EXPECTED_MS / 1000}s; size 4096; }
    set knocked { type inet_proto . inet_service . inet_service; flags dynamic, timeout; timeout ${OUTCOME_WINDOW_MS / 1000}s; size 2048; }
    chain note_attempt {
      ${PORT} @passed return
      ${PORT_PROBE_MATCH} return
      ${PORT} @admitting ${client} != @clients return
      ${hasSampling ? `limit rate 20/second add @knocked { ${PORT} . th sport }` : ''}
    }
    chain note_client {
      ${PORT_PROBE_MATCH} return
      update @admitting { ${PORT} } update @clients { ${client} }
    }
    chain hand_back {
      jump note_client
      meta priority set ${ACCEPTED} dup to ${loopback}
      ${PORT} @passed drop
      update @refused { ${PORT} }
    }
    chain arrived {
      type filter hook prerouting priority ${FIRST}
      meta priority ${OFFERED} fib saddr . iif oif exists meta priority set ${hash} add @offered { meta priority . ${destination} } jump note_attempt
    }
    chain accepted {
      type filter hook input priority ${LAST}
      meta priority != none meta priority . ${destination} @offered goto hand_back
    }
    chain leaving {
      type filter hook output priority ${FIRST}
      ${proxySyn} update @dialed { ${PORT} }
    }
    chain left {
      type filter hook postrouting priority ${LAST}
      meta priority ${ACCEPTED} update @passed { ${PORT} } delete @refused { ${PORT} } accept
      ${proxySyn} update @sent { ${PORT} }
    }
`;
}
