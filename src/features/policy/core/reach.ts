import ipaddr from 'ipaddr.js';
import { readLabel } from '../../../model/labels.js';
import { findReachMode } from '../../../model/policy-modes.js';
import { INTERNET6, NOT_INTERNET, type ReachRule } from '../../../model/policy-rules.js';
import type { Labels } from '../../../model/swarm-model.js';
import { coversPort, type FlowAttempt, type PolicyMode } from './policy.js';

/** What the tasks of a service may reach through the egress bridge. */
export interface Reach {
  readonly mode: PolicyMode;
  readonly rules: readonly ReachRule[];
}

/** Returns `undefined` if the tasks may reach everything. Modes and rules combine as in `readPolicy`. */
export function readReach(service: Labels, swarm: Labels): Reach | undefined {
  const mode = findReachMode(service, swarm);
  if (mode === 'off') return undefined;
  return { mode, rules: [service, swarm].flatMap((one) => readLabel('shoal.reach', one) ?? []) };
}

/** The reference for the firewall's rules. @param destination An address, or `host` for the task's own node. */
export function findReachRule(
  rules: readonly ReachRule[],
  destination: string,
  attempt: Omit<FlowAttempt, 'source'>,
): ReachRule | undefined {
  return rules.find(
    ({ target, ports }) => coversPort(ports, attempt) && coversAddress(target, destination),
  );
}

/** @param target This is the target of a rule, such as a CIDR. */
export function coversAddress(target: string, destination: string): boolean {
  if (target === 'any') return true;
  if (target === 'host' || destination === 'host') return target === destination;
  const isV6 = destination.includes(':');
  const isIn = (cidr: string) =>
    cidr.includes(':') === isV6 && ipaddr.parse(destination).match(ipaddr.parseCIDR(cidr));
  if (target !== 'internet') return isIn(target);
  return isV6 ? isIn(INTERNET6) : !NOT_INTERNET.some(isIn);
}
