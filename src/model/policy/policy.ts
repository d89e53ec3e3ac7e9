/** This file defines what the labels of policy mean. All executors must agree with `evaluatePolicy`. */

import ipaddr from 'ipaddr.js';
import { readLabel } from '../labels.ts';
import {
  findAcceptMode,
  findReachMode,
  POLICY_SCOPES,
  type PolicyLabels,
  type PolicyScope,
} from '../policy-modes.ts';
import {
  type AcceptRule,
  INTERNET6,
  NOT_INTERNET,
  type Ports,
  type ReachRule,
  type RuleProtocol,
  type RuleSource,
} from '../policy-rules.ts';
import { NAMESPACE_LABEL } from '../service-model.ts';
import type { Labels } from '../swarm-model.ts';
import type { Identity } from './identity.ts';

export type PolicyMode = 'audit' | 'enforce';
/** An `audited` flow passes, but would be denied in the mode `enforce`. */
export type Verdict = 'allowed' | 'audited' | 'denied';

export interface ScopedRule extends AcceptRule {
  readonly scope: PolicyScope;
  /** The stack of the object that has the label. Names are looked up there first. */
  readonly stack: string | undefined;
}

/** What a protected destination accepts on one network. */
export interface Policy {
  readonly mode: PolicyMode;
  /** The labels of this object have set the mode. */
  readonly scope: PolicyScope;
  readonly rules: readonly ScopedRule[];
  /** On the ingress network only the identity `ingress` is accepted, and there are no rules. */
  readonly isIngressNetwork: boolean;
}

/** Returns the labels of the service with this full name, or `undefined` if there is none. */
export type FindService = (name: string) => Labels | undefined;

/** The first packet of a flow. The port of `icmp` and `other` is 0. */
export interface FlowAttempt {
  readonly source: Identity;
  readonly protocol: RuleProtocol | 'other';
  readonly port: number;
}

export interface PolicyDecision {
  readonly verdict: Verdict;
  /** The first rule that allows the flow. */
  readonly rule?: ScopedRule;
}

/** Returns `undefined` for a destination that is open. The rules of service, network and swarm add up. */
export function readPolicy(labels: PolicyLabels): Policy | undefined {
  const { mode, scope } = findAcceptMode(labels);
  if (mode === 'off') return undefined;
  const rules = POLICY_SCOPES.flatMap((each) => {
    const own = labels[each] ?? {};
    const stack = own[NAMESPACE_LABEL];
    return (readLabel('shoal.accept', own) ?? []).map((rule) => ({ ...rule, scope: each, stack }));
  });
  return { mode, scope, rules, isIngressNetwork: false };
}

/**
 * Returns a service's policy on the ingress network, which it shares with all services that publish a port. That is no
 * way around its rules: it has the strictest mode that it has on any of its `networks`.
 */
export function readIngressPolicy(
  labels: Omit<PolicyLabels, 'network'>,
  networks: readonly Labels[],
): Policy | undefined {
  const policies = (networks.length === 0 ? [{}] : networks).flatMap(
    (network) => readPolicy({ ...labels, network }) ?? [],
  );
  const strictest = policies.find(({ mode }) => mode === 'enforce') ?? policies[0];
  return strictest && { ...strictest, rules: [], isIngressNetwork: true };
}

/** Replaces a name by the service that it means: that of the rule's stack if there is one. */
export function resolveSource({ source, stack }: ScopedRule, find: FindService): RuleSource {
  if (source.kind !== 'name') return source;
  const inStack = `${stack}_${source.name}`;
  const isInStack = stack !== undefined && find(inStack)?.[NAMESPACE_LABEL] === stack;
  return { kind: 'service', name: isInStack ? inStack : source.name };
}

/**
 * Returns the sources, as `KIND:NAME`, that name a fleet's service at all sites: `stack:shop` and `service:shop_web` for
 * `shop-berlin_web`. Only those who may deploy `shop` itself can set the label.
 */
export function listFleetSources(name: string, labels: Labels | undefined): string[] {
  const { 'shoal.fleet': fleet, [NAMESPACE_LABEL]: stack } = labels ?? {};
  if (!fleet || !name.startsWith(`${stack}_`)) return [];
  return [`stack:${fleet}`, `service:${fleet}${name.slice(stack?.length)}`];
}

function namesSource(rule: ScopedRule, identity: Identity, find: FindService): boolean {
  const source = resolveSource(rule, find);
  if (source.kind === 'any') return true;
  const ofFleet =
    identity.kind === 'service' ? listFleetSources(identity.name, find(identity.name)) : [];
  if (ofFleet.includes(`${source.kind}:${source.name}`)) return true;
  if (source.kind === 'stack')
    return identity.kind === 'service' && find(identity.name)?.[NAMESPACE_LABEL] === source.name;
  return identity.kind === source.kind && identity.name === source.name;
}

export function coversPort(
  ports: Ports | undefined,
  { protocol, port }: Omit<FlowAttempt, 'source'>,
): boolean {
  return (
    ports === undefined || (ports.protocol === protocol && ports.from <= port && port <= ports.to)
  );
}

/** Decides a new flow. This is the reference for the data paths, `shoal policy check` and `shoal trace`. */
export function evaluatePolicy(
  policy: Policy | undefined,
  attempt: FlowAttempt,
  find: FindService,
): PolicyDecision {
  if (policy === undefined) return { verdict: 'allowed' };
  if (policy.isIngressNetwork && attempt.source.kind === 'ingress') return { verdict: 'allowed' };
  const rule = policy.rules.find(
    (each) => coversPort(each.ports, attempt) && namesSource(each, attempt.source, find),
  );
  if (rule !== undefined) return { verdict: 'allowed', rule };
  return { verdict: policy.mode === 'audit' ? 'audited' : 'denied' };
}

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
