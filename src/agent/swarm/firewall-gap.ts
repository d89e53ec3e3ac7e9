import { isLabNode } from '../../base/lab-node.ts';
import { findDefaultRoute, Netlink } from '../../dataplane/io/index.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem, type FirewallGap } from '../../model/problem-texts.ts';

export interface Surroundings {
  /** `shoal lab` has started this agent. */
  readonly isLab: boolean;
  readonly hasDefaultRoute: boolean;
}

/**
 * Reports a node without nftables. With iptables only the ingress network is unfiltered, which is a note.
 *
 * Without any tool, the missing rules separate tasks from each other and from their node, and give them egress.
 * An isolated lab needs neither: it is no sandbox, runs only its owner's tasks, and has no uplink. There the
 * same facts are a note. A real host without a default route may still run untrusted tasks, and a lab with `--internet`
 * lacks the egress that its owner asked for, so both get the warning.
 */
export function describeFirewallGap(
  gap: FirewallGap,
  { isLab, hasDefaultRoute }: Surroundings,
): DetectedProblem {
  if (gap.fallback === 'iptables') return createProblem('host_state/no_nftables', { gap });
  const isIsolatedLab = isLab && !hasDefaultRoute;
  return createProblem(`data_port_open/${isIsolatedLab ? 'lab' : 'no_firewall'}`, { gap });
}

export function readSurroundings(): Surroundings {
  using netlink = new Netlink();
  return {
    isLab: isLabNode(process.env),
    hasDefaultRoute: [false, true].some((isV6) => findDefaultRoute(netlink, isV6) !== undefined),
  };
}
