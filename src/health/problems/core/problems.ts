import { assert } from '../../../base/assert.ts';
import { compareNames } from '../../../base/compare-names.ts';
import {
  type Condition,
  type DetectedProblem,
  PROBLEM_CODES,
  type ProblemCode,
  SEVERITIES,
  severityOf,
} from '../../../model/problem-codes.ts';
import type { Age } from '../wire/node-report.ts';
import type { Problem } from '../wire/overview.ts';
import { indexDependencies } from './dependencies.ts';
import type { Facts } from './facts.ts';
import { NODE_RULES } from './node-rules.ts';
import { findNotices, ignoredLabels } from './notice-rules.ts';
import { listOfflineSites } from './offline-sites.ts';
import { OUTCOME_RULES } from './outcome-rules.ts';
import { PATH_RULES } from './path-rules.ts';
import { addresslessPorts, hiddenClients, wrongTargetPorts } from './port-rules.ts';
import { findRootCauses } from './root-causes.ts';
import { type FeatureProblems, type RuleContext, type Rules, SWARM } from './rule.ts';
import { joinAdvice } from './service-advice.ts';
import { SERVICE_RULES } from './service-rules.ts';
import { offlineSites } from './site-rules.ts';
import { UPLINK_RULES, unlistedPreferences } from './uplink-rules.ts';

/** A code without a rule here or in a feature comes only from the notices of nodes. */
const RULES: Rules = Object.assign(
  {
    label_ignored: (context) => [...ignoredLabels(context), ...unlistedPreferences(context)],
    site_offline: offlineSites,
    port_taken: addresslessPorts,
    wrong_target_port: wrongTargetPorts,
    clients_hidden: hiddenClients,
  } satisfies Rules,
  ...[NODE_RULES, PATH_RULES, UPLINK_RULES, SERVICE_RULES, OUTCOME_RULES],
);

export const PROBLEMS_MAX = 500;
const EVIDENCE_MAX = 12;
const WORKAROUNDS_MAX = 3;
/** An effect may be noticed this long before its cause. One that is older has another cause. */
const NOTICE_LAG_MS = 60_000;

/** The map holds when each problem was first seen. */
export type FirstSeen = ReadonlyMap<string, number>;

/**
 * Applies the rules in the order of the table, and folds each effect into its cause.
 *
 * @param before The times that the previous call returned.
 * @param disclose `Overviews.get` describes it.
 * @returns `pending` has the conditions of problems that are too young to be listed.
 */
export function findProblems(
  features: readonly FeatureProblems[],
  facts: Facts,
  before: FirstSeen = new Map(),
  disclose?: (error: string) => string,
) {
  const rules: Rules = Object.assign({}, RULES, ...features.map((one) => one.rules));
  const firstSeen = new Map<string, number>();
  const effectsOf = new Map<DetectedProblem, DetectedProblem[]>();
  const explained = new Map<Condition, DetectedProblem>();
  const absorbed = new Map<string, DetectedProblem>();
  const pending = new Set<Condition>();
  const findCause = (conditions: readonly Condition[], since?: Age) =>
    conditions
      .map((condition) => explained.get(condition))
      .find((cause) => cause !== undefined && !precedes(since, cause.since));
  const context: RuleContext = {
    ...facts,
    nodeById: new Map(facts.nodes.map((node) => [node.id, node])),
    offlineSites: listOfflineSites(facts),
    isPublic: disclose !== undefined,
    quote: disclose ?? ((error) => error),
    findCause,
    dependenciesOf: indexDependencies(facts),
  };
  for (const code of PROBLEM_CODES)
    for (const found of [...(rules[code]?.(context) ?? []), ...findNotices(context, code)]) {
      if (found === undefined) continue;
      const { kind, name } = objectOf(found);
      const key = `${code} ${kind} ${name}`;
      const since = date(found.since, facts.atMs - (before.get(key) ?? facts.atMs));
      firstSeen.set(key, Math.min(facts.atMs - since.ageMs, firstSeen.get(key) ?? facts.atMs));
      const problem = { ...found, since };
      const cause =
        (kind === 'service' ? absorbed.get(name) : undefined) ??
        findCause(problem.causes ?? [], since);
      if (cause !== undefined) effectsOf.get(cause)?.push(problem);
      else if (isDue(problem)) effectsOf.set(problem, []);
      else {
        for (const condition of problem.explains ?? []) pending.add(condition);
        continue;
      }
      for (const service of problem.absorbs?.services ?? [])
        absorbed.set(service, cause ?? problem);
      for (const condition of problem.explains ?? [])
        if (!explained.has(condition)) explained.set(condition, cause ?? problem);
    }
  const order = (a: Problem, b: Problem) =>
    SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity) ||
    Number('causedBy' in a) - Number('causedBy' in b) ||
    PROBLEM_CODES.indexOf(a.code) - PROBLEM_CODES.indexOf(b.code) ||
    compareNames(a.object.name, b.object.name);
  const problems = linkSymptoms(effectsOf, context);
  return { problems: problems.sort(order).slice(0, PROBLEMS_MAX), firstSeen, pending };
}

/** Finishes the problems. A symptom's remedy points to its root cause, which becomes at least as severe. */
function linkSymptoms(
  effectsOf: ReadonlyMap<DetectedProblem, DetectedProblem[]>,
  context: RuleContext,
): Problem[] {
  // A dependency that has only lost some of its replicas explains nothing.
  const isOutage = (one: DetectedProblem) =>
    isDue(one) && (severityOf(one) === 'failure' || one.code === 'processes_killed');
  const outages = new Map<Condition, DetectedProblem>();
  for (const [cause, effects] of effectsOf)
    for (const condition of [cause, ...effects]
      .filter(isOutage)
      .flatMap((one) => one.explains ?? []))
      if (!outages.has(condition)) outages.set(condition, cause);
  const roots = findRootCauses([...effectsOf.keys()], context, (condition, { since }) => {
    const cause = outages.get(condition);
    return precedes(since, cause?.since) ? undefined : cause;
  });
  const finished = new Map(
    Array.from(effectsOf, ([cause, effects]) => [cause, finish(cause, effects, context.atMs)]),
  );
  for (const [symptom, root] of roots) {
    const [own, cause] = [finished.get(symptom), finished.get(root)];
    assert(own !== undefined && cause !== undefined, 'symptoms and their causes are listed');
    const { code, object, summary } = cause;
    const remedy = `fix the likely cause first (${summary}); ${symptom.symptom?.nextStep}`;
    finished.set(symptom, { ...own, remedy, causedBy: { code, object } });
    if (own.severity === 'failure') finished.set(root, { ...cause, severity: 'failure' });
  }
  return [...finished.values()];
}

const objectOf = ({ object, nodes: [node, other] = [] }: DetectedProblem): Problem['object'] =>
  object ?? (node && !other ? { kind: 'node', name: node.name } : SWARM);

/** A time from another clock may lie in the future. */
function date(since: Age | undefined, seenAgeMs: number): Age {
  if (since && !since.isFirstSeen) return { ageMs: Math.max(since.ageMs, 0) };
  return { ageMs: Math.max(since?.ageMs ?? 0, seenAgeMs, 0), isFirstSeen: true };
}

const isDue = ({ since, durationMsMin = 0 }: DetectedProblem) =>
  (since?.ageMs ?? 0) >= durationMsMin;

/** A cause that was only first seen may be older than any effect. */
const precedes = (effect: Age | undefined, cause: Age | undefined) =>
  effect && cause && !cause.isFirstSeen && effect.ageMs > cause.ageMs + NOTICE_LAG_MS;

function finish(cause: DetectedProblem, effects: DetectedProblem[], atMs: number): Problem {
  const notable = effects.filter((effect) => !cause.absorbs?.isExpected(effect));
  const all = [...new Set([...notable.map(({ text }) => text), ...(cause.evidence ?? [])])];
  // The cause's own evidence is last, and stays when a long list of effects is cut.
  const own = Math.min(cause.evidence?.length ?? 0, EVIDENCE_MAX / 2);
  const cut = all.length - EVIDENCE_MAX + 1;
  const evidence =
    cut > 1 ? all.toSpliced(EVIDENCE_MAX - own - 1, cut, `${cut} more are left out`) : all;
  const nodes = [cause, ...notable].flatMap(({ nodes = [] }) => nodes);
  const workarounds = new Set(notable.flatMap(({ workaround }) => workaround ?? []));
  const severities = [cause, ...notable.filter(isDue)].map(severityOf);
  return {
    code: cause.code as ProblemCode,
    severity: SEVERITIES.find((one) => severities.includes(one)) ?? 'failure',
    object: objectOf(cause),
    summary: cause.text,
    sinceMs: Math.round(atMs - (cause.since?.ageMs ?? 0)),
    isFirstSeen: cause.since?.isFirstSeen === true,
    evidence,
    remedy: joinAdvice(cause.remedy, ...[...workarounds].slice(0, WORKAROUNDS_MAX)),
    nodes: [...new Set(nodes.map(({ name }) => name))].sort(compareNames),
    effects: [...new Set(effects.map(({ code }) => code as ProblemCode))],
    ...(effects.length > 0 && { affected: effects.map(objectOf) }),
  };
}
