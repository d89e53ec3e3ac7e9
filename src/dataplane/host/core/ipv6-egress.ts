/** Decides whether and how tasks get IPv6 egress (ADR 77). */
import { defineProblems } from '../../../model/problem-texts.ts';

export interface Ipv6Facts {
  readonly isDisabledOnNewLinks: boolean;
  /** Who has enabled forwarding for all links. */
  readonly forwardsFor: 'operator' | 'shoal' | 'nobody';
  /** Linux 6.17 added `force_forwarding`. */
  readonly canForwardPerLink: boolean;
  /** The host has a default route only for IPv6. */
  readonly isIpv6Only: boolean;
}

export type Ipv6Obstacle = 'ipv6_disabled' | 'ipv6_forwarding';

/** `isHostWide`: Shoal enables forwarding for all links, which it does only where tasks would otherwise reach nothing. */
export function planIpv6(facts: Ipv6Facts): { obstacle?: Ipv6Obstacle; isHostWide?: true } {
  if (facts.isDisabledOnNewLinks) return { obstacle: 'ipv6_disabled' };
  if (facts.forwardsFor === 'operator' || facts.canForwardPerLink) return {};
  return facts.isIpv6Only || facts.forwardsFor === 'shoal'
    ? { isHostWide: true }
    : { obstacle: 'ipv6_forwarding' };
}

const row = (cause: string, remedy: string) => (f: { isIpv6Only: boolean }) => ({
  severity: f.isIpv6Only ? ('warning' as const) : ('note' as const),
  text: `tasks do not reach IPv6 addresses: ${cause}`,
  remedy,
});

export const createIpv6Problem = defineProblems({
  'egress_failing/ipv6_disabled': row(
    'new links have IPv6 disabled',
    'set net.ipv6.conf.default.disable_ipv6=0, then drain this node and restart its agent',
  ),
  'egress_failing/ipv6_forwarding': row(
    'before Linux 6.17 that needs forwarding on all links',
    'if they need IPv6, upgrade the kernel; or let the firewall drop forwarded IPv6 by default, change accept_ra from 1 to 2 on the uplinks so that they keep their routes, and only then set net.ipv6.conf.all.forwarding=1',
  ),
});
