import { PROBLEMS } from '../../../../model/problem-codes.js';
import type { Rule, RuleResult } from './rule.js';

/** A network is listed from this share of its addresses on. */
const FILLING = 0.8;

/**
 * A subnet cannot grow, so an operator needs time to plan its replacement. Only a full ingress network is a fault in
 * itself: each new node needs one of its addresses.
 */
export const fillingNetworks: Rule = ({ addressUse = [], isPublic }) =>
  addressUse.flatMap(({ name, isIngress, used, total }): RuleResult[] => {
    if (used === 0 || used < FILLING * total) return [];
    const use = `${used} of its ${Math.max(used, total)} IPv4 addresses are in use`;
    const users = isIngress
      ? 'each node, and each service with a published port and its tasks, takes one'
      : 'each service, task and container takes one, and so does a task on a lost node';
    return [
      {
        object: { kind: 'network', name },
        severity: isIngress && used >= total ? 'warning' : undefined,
        summary: `network ${name}: ${isPublic ? PROBLEMS.network_filling.title : use}`,
        evidence: [users],
        remedy: isIngress
          ? "before the swarm grows, remove all published ports, and replace the network with 'shoal network create --ingress --subnet SUBNET', as docs/scale.md describes"
          : "before its services grow, move them to a network from 'shoal network create --subnet SUBNET' with more addresses",
      },
    ];
  });
