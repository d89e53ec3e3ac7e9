/** This file turns counted flows into rules. */
import { compareNames } from '../../../base/compare-names.ts';
import { readLabel } from '../../../model/labels.ts';
import { formatEdgePort, formatEnd, listFlowNames } from '../../../model/policy/edges.ts';
import {
  type Edge,
  formatEdgeKey,
  MANY_OUTSIDE,
  OUTSIDE,
  type SwarmEdge,
} from '../../../model/policy/flows.ts';
import { parsePolicyIdentity } from '../../../model/policy/identity.ts';
import {
  coversPort,
  evaluatePolicy,
  findReachRule,
  type Reach,
  readPolicy,
  readReach,
} from '../../../model/policy/policy.ts';
import { findAcceptMode, findReachMode, listPolicyModes } from '../../../model/policy-modes.ts';
import {
  ACCEPT_RULES,
  type AcceptRule,
  formatAcceptRule,
  formatReachRule,
  isPolicyLabel,
  isRuleKeyword,
  joinRules,
  type Ports,
  type ReachRule,
  RULES_MAX,
} from '../../../model/policy-rules.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { PAIR_PORTS_MAX } from './flow-history.ts';

/** The maps have the labels of each object by its name. */
export interface SwarmLabels {
  readonly services: ReadonlyMap<string, Labels>;
  readonly networks: ReadonlyMap<string, Labels>;
  readonly swarm: Labels;
  /** The names of each service's networks, of which one may be `host`. */
  readonly networksOf: ReadonlyMap<string, readonly string[]>;
}

const UNKNOWN_NOTE =
  "No rule but 'any' allows the flows of unknown senders. A few are normal: they are the first packets of new tasks, which TCP repeats.";

export interface SuggestOptions {
  /** The labels set the mode `audit` for services that enforce nothing yet, and otherwise `enforce`. */
  readonly audit?: boolean;
  /** The rules allow also the flows that were denied, or would be now. */
  readonly denied?: boolean;
}

export interface Suggestion {
  /** Each list begins with the rules that the service has, because an override replaces the whole label. */
  readonly labels: Labels;
  /** These sentences say what a person must look at. */
  readonly notes: readonly string[];
}

/** @param edges These are the flows to the service, and those from it to the outside. */
export function suggestLabels(
  service: string,
  edges: readonly SwarmEdge[],
  all: SwarmLabels,
  options: SuggestOptions = {},
): Suggestion {
  const labels = all.services.get(service) ?? {};
  if (readLabel('shoal.policy', labels) === 'off')
    return { labels: {}, notes: ['It is left out, because it has the label shoal.policy=off.'] };
  const networks = all.networksOf.get(service) ?? [];
  // The result replaces an earlier one, which may be the source of the present labels.
  const keep = (reason: string) => ({
    labels: Object.fromEntries(Object.entries(labels).filter(([name]) => isPolicyLabel(name))),
    notes: [`Its labels stay as they are, because ${reason}.`],
  });
  if (networks.includes('host')) return keep('policy has no effect on the network host');
  const [outgoing, ...incoming] = listPolicyModes(labels, {
    networks: networks.map((name) => all.networks.get(name) ?? {}),
    swarm: all.swarm,
  });
  const modes = new Set(outgoing === 'off' ? incoming : [outgoing, ...incoming]);
  const isAudited = options.audit && !modes.has('enforce');
  if (options.audit && !isAudited && modes.size > 1)
    return keep('the mode audit would open what it enforces, and enforce would deny more');
  const find = (name: string) => all.services.get(name);
  const unruled = listUnruled(edges, labels, all);
  const denied = options.denied ? new Set<Edge>() : findDenied(unruled, labels, all);
  const notes = new Set<string>();
  if (options.audit && !isAudited) notes.add('It keeps the mode enforce, which it has already.');
  const accepted: AcceptRule[] = [];
  const reached: ReachRule[] = [];
  for (const edge of unruled.filter((one) => !denied.has(one))) {
    const ports = portsOf(edge);
    const source = nameSource(edge.source, labels[NAMESPACE_LABEL], find);
    if (isOutside(edge)) reached.push({ target: nameTarget(edge), ...(ports && { ports }) });
    else if (source !== undefined) accepted.push({ source, ...(ports && { ports }) });
    else
      notes.add(
        edge.source === 'unknown'
          ? UNKNOWN_NOTE
          : `No rule but 'any' can name the sender '${formatPeer(edge)}'.`,
      );
  }
  for (const note of [...accepted.flatMap(explainWideRule), ...explainReach(reached)])
    notes.add(note);
  const lists = {
    'shoal.accept': [
      ...(readLabel('shoal.accept', labels) ?? []).map(formatAcceptRule),
      ...joinRanges(accepted),
    ],
    ...((reached.length > 0 || 'shoal.reach' in labels) && {
      'shoal.reach': [
        ...(readLabel('shoal.reach', labels) ?? []).map(formatReachRule),
        ...reached.map(formatReachRule).sort(compareNames),
      ],
    }),
  };
  const entries = Object.entries(lists).map(
    ([name, rules]) => [name, [...new Set(rules)]] as const,
  );
  if (entries.some(([, rules]) => rules.length > RULES_MAX))
    return keep(`it would need more than ${RULES_MAX} rules`);
  const suggested = Object.fromEntries(entries.map(([name, rules]) => [name, joinRules(rules)]));
  // A rule for a whole protocol may also allow a flow that was denied.
  const left = listUnruled([...denied], { ...labels, ...suggested }, all).map(
    (edge) => `${formatPeer(edge)} (${formatEdgePort(edge)})`,
  );
  const fate = isAudited ? 'get no rule, and pass in the mode audit' : 'stay denied';
  if (left.length > 0) notes.add(`These flows ${fate}: ${listFlowNames([...new Set(left)])}.`);
  return {
    labels: { 'shoal.policy': isAudited ? 'audit' : 'enforce', ...suggested },
    notes: [...notes],
  };
}

const isOutside = ({ destination }: Edge) => destination.startsWith(OUTSIDE);
const formatPeer = (edge: Edge) => formatEnd(isOutside(edge) ? edge.destination : edge.source);

/** Returns the edges that a service with these labels would deny in the mode `enforce`. */
function listUnruled<One extends Edge>(
  edges: readonly One[],
  labels: Labels,
  all: SwarmLabels,
): One[] {
  const enforced = { ...labels, 'shoal.policy': 'enforce' };
  const find = (name: string) => all.services.get(name);
  const reach = readReach(enforced, all.swarm);
  return edges.filter((edge) => {
    if (isOutside(edge)) return reach !== undefined && !reachesOutside(reach, edge);
    const network = all.networks.get(edge.network) ?? {};
    const policy = readPolicy({ service: enforced, network, swarm: all.swarm });
    const source = parsePolicyIdentity(edge.source);
    // The clients of published ports need no rule.
    return (
      source.kind !== 'ingress' &&
      evaluatePolicy(policy, { ...edge, source }, find).verdict !== 'allowed'
    );
  });
}

/**
 * Returns the edges that the present labels deny, or that passed only before a denial: a permission that was taken away
 * must not return.
 *
 * @param edges No rule allows these.
 */
function findDenied(edges: readonly SwarmEdge[], service: Labels, all: SwarmLabels): Set<Edge> {
  const { networks, swarm } = all;
  const modeOf = (edge: Edge) =>
    isOutside(edge)
      ? findReachMode(service, swarm)
      : findAcceptMode({ service, network: networks.get(edge.network) ?? {}, swarm }).mode;
  const keyOf = (edge: Edge) => formatEdgeKey({ ...edge, verdict: 'denied' });
  const deniedAtMs = new Map(
    edges.flatMap((edge) => (edge.verdict === 'denied' ? [[keyOf(edge), edge.lastMs]] : [])),
  );
  return new Set(
    edges.filter(
      (edge) => modeOf(edge) === 'enforce' || edge.lastMs <= (deniedAtMs.get(keyOf(edge)) ?? -1),
    ),
  );
}

/** Returns whether a rule allows an edge to the outside. Only `any` is sure to cover many addresses. */
export function reachesOutside({ rules }: Reach, edge: Omit<Edge, 'verdict'>): boolean {
  const destination = edge.destination.slice(OUTSIDE.length);
  if (edge.destination !== MANY_OUTSIDE)
    return findReachRule(rules, destination, edge) !== undefined;
  return rules.some(({ target, ports }) => target === 'any' && coversPort(ports, edge));
}

function nameTarget({ destination }: Edge): string {
  if (destination === MANY_OUTSIDE) return 'any';
  const target = destination.slice(OUTSIDE.length);
  return target === 'host' ? target : `${target}/${target.includes(':') ? 128 : 32}`;
}

function explainWideRule({ source, ports }: AcceptRule): string[] {
  const name = formatAcceptRule({ source });
  if (ports === undefined)
    return [`${name} used another protocol than TCP, UDP and ICMP, so it may use all.`];
  if (ports.from > 0 || ports.protocol === 'icmp') return [];
  return [
    `${name} used more than ${PAIR_PORTS_MAX} ports, so it may use all of ${ports.protocol}. Remove that rule if it was a port scan.`,
  ];
}

function explainReach(rules: readonly ReachRule[]): string[] {
  if (rules.some(({ target }) => target === 'any'))
    return [
      `It reached more than ${PAIR_PORTS_MAX} addresses on one port, so it may reach any there. 'internet' is narrower.`,
    ];
  return rules.some(({ target }) => target !== 'host')
    ? ['shoal.reach has single addresses. Widen those that a DNS name may change.']
    : [];
}

function portsOf({ protocol, port }: Edge): Ports | undefined {
  return protocol === 'other' ? undefined : { protocol, from: port, to: port || 65_535 };
}

/** A service of the same stack gets its short name, so that the file also fits another deployment of the stack. */
function nameSource(
  key: string,
  stack: string | undefined,
  find: (name: string) => Labels | undefined,
): AcceptRule['source'] | undefined {
  const identity = parsePolicyIdentity(key);
  if (identity.kind !== 'service' && identity.kind !== 'attachment') return undefined;
  const short = identity.name.slice(`${stack}_`.length);
  const isInStack =
    identity.kind === 'service' &&
    identity.name.startsWith(`${stack}_`) &&
    find(identity.name)?.[NAMESPACE_LABEL] === stack &&
    stack !== undefined;
  const choices =
    isInStack && !isRuleKeyword(short) ? [{ kind: 'name', name: short } as const] : [];
  // A name may hold a comma or a colon, which would make other rules of it.
  return [...choices, identity].find((source) => {
    const [rule] = ACCEPT_RULES.parse(formatAcceptRule({ source })) ?? [];
    return rule?.source.kind === source.kind && rule.source.name === source.name;
  });
}

/** Sorts the rules, joins adjacent ports, and drops each rule that another one includes. */
function joinRanges(rules: readonly AcceptRule[]): string[] {
  const nameOf = ({ source }: AcceptRule) => formatAcceptRule({ source });
  const sorted = rules.toSorted(
    (a, b) =>
      compareNames(nameOf(a), nameOf(b)) ||
      compareNames(a.ports?.protocol ?? '', b.ports?.protocol ?? '') ||
      (a.ports?.from ?? 0) - (b.ports?.from ?? 0),
  );
  const joined: AcceptRule[] = [];
  for (const rule of sorted) {
    const last = joined.at(-1);
    const [before, next] = [last?.ports, rule.ports];
    if (last === undefined || nameOf(last) !== nameOf(rule)) joined.push(rule);
    else if (before === undefined || next === undefined) continue;
    else if (before.protocol !== next.protocol || next.from > before.to + 1) joined.push(rule);
    else joined.splice(-1, 1, { ...last, ports: { ...before, to: Math.max(before.to, next.to) } });
  }
  return joined.map(formatAcceptRule);
}
