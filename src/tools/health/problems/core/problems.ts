import { compareNames } from '../../../../base/compare-names.js';
import { FEATURE_PROBLEMS } from '../../../../features/problems.js';
import {
  PROBLEM_CODES,
  PROBLEMS,
  type ProblemCode,
  SEVERITIES,
} from '../../../../model/problem-codes.js';
import type { Problem } from '../wire/overview.js';
import type { Facts } from './facts.js';
import { fillingNetworks } from './network-rules.js';
import {
  activeFaults,
  lostAgents,
  noLeader,
  noManager,
  partitions,
  silentNodes,
  staleAnswer,
  unreachableNodes,
} from './node-rules.js';
import { findNotices, ignoredLabels } from './notice-rules.js';
import {
  cutPaths,
  lossyPaths,
  narrowLinks,
  narrowPaths,
  relayedPaths,
  slowPaths,
} from './path-rules.js';
import { failingPorts, wrongTargetPorts } from './port-rules.js';
import type { Condition, RuleContext, RuleResult, Rules, Since } from './rule.js';
import {
  crashingTasks,
  missingTasks,
  noActiveNode,
  pausedUpdates,
  rolledBackUpdates,
  unhealthyTasks,
} from './service-rules.js';

/** A code without a rule here comes only from the notices of nodes. */
const RULES: Rules = {
  fault_active: activeFaults,
  no_leader: noLeader,
  no_manager: noManager,
  partition: partitions,
  node_unreachable: unreachableNodes,
  agent_down: lostAgents,
  path_cut: cutPaths,
  path_relayed: relayedPaths,
  packet_loss: lossyPaths,
  path_slow: slowPaths,
  link_mtu: narrowLinks,
  path_mtu: narrowPaths,
  node_silent: silentNodes,
  stale_answer: staleAnswer,
  no_active_node: noActiveNode,
  network_filling: fillingNetworks,
  tasks_crashing: crashingTasks,
  tasks_missing: missingTasks,
  update_paused: pausedUpdates,
  update_rolled_back: rolledBackUpdates,
  tasks_unhealthy: unhealthyTasks,
  wrong_target_port: wrongTargetPorts,
  port_failing: failingPorts,
  label_ignored: ignoredLabels,
};
for (const { rules } of FEATURE_PROBLEMS) Object.assign(RULES, rules);

const PROBLEMS_MAX = 500;
const EVIDENCE_MAX = 12;
/** An effect may be noticed this long before its cause. One that is older has another cause. */
const NOTICE_LAG_MS = 60_000;

/** The map holds when each problem was first seen. */
export type FirstSeen = ReadonlyMap<string, number>;

/** A listed problem, and the results of later rules that it explains. */
interface Cause extends Since {
  readonly code: ProblemCode;
  readonly result: RuleResult;
  rank: number;
  readonly effects: { readonly code: ProblemCode; readonly result: RuleResult }[];
}

/**
 * Applies the rules in the order of the table, and folds each effect into its cause.
 *
 * @param before The times that the previous call returned.
 * @param disclose `Overviews.get` describes it.
 */
export function findProblems(
  facts: Facts,
  before: FirstSeen = new Map(),
  disclose?: (error: string) => string,
): { readonly problems: Problem[]; readonly firstSeen: FirstSeen } {
  const firstSeen = new Map<string, number>();
  const causes: Cause[] = [];
  const explained = new Map<Condition, Cause>();
  const findCause = (conditions: readonly Condition[], since?: Since) =>
    conditions
      .map((condition) => explained.get(condition))
      .find((cause) => cause !== undefined && !precedes(since, cause));
  const context: RuleContext = {
    ...facts,
    nodeById: new Map(facts.nodes.map((node) => [node.id, node])),
    isPublic: disclose !== undefined,
    quote: disclose ?? ((error) => error),
    findCause,
  };
  for (const code of PROBLEM_CODES)
    for (const result of [...(RULES[code]?.(context) ?? []), ...findNotices(context, code)]) {
      const key = `${code} ${result.object.kind} ${result.object.name}`;
      const since = date(result, before.get(key) ?? facts.atMs, facts.atMs);
      firstSeen.set(key, Math.min(since.sinceMs, firstSeen.get(key) ?? facts.atMs));
      const rank = SEVERITIES.indexOf(result.severity ?? PROBLEMS[code].severity);
      const isDue = facts.atMs - since.sinceMs >= (result.durationMsMin ?? 0);
      let cause = findCause(result.causes ?? [], since);
      if (cause !== undefined) {
        cause.effects.push({ code, result });
        if (isDue) cause.rank = Math.min(cause.rank, rank);
      } else if (isDue) {
        cause = { code, result, rank, ...since, effects: [] };
        causes.push(cause);
      } else continue;
      for (const condition of result.explains ?? [])
        if (!explained.has(condition)) explained.set(condition, cause);
    }
  const order = (a: Cause, b: Cause) =>
    a.rank - b.rank ||
    PROBLEM_CODES.indexOf(a.code) - PROBLEM_CODES.indexOf(b.code) ||
    compareNames(a.result.object.name, b.result.object.name);
  return { problems: causes.sort(order).slice(0, PROBLEMS_MAX).map(finish), firstSeen };
}

/** A time from another clock may lie in the future. */
function date({ since }: RuleResult, seenMs: number, atMs: number): Since {
  if (since?.isFirstSeen === false) return { ...since, sinceMs: Math.min(since.sinceMs, atMs) };
  return { sinceMs: Math.min(since?.sinceMs ?? atMs, seenMs, atMs), isFirstSeen: true };
}

/** A cause that was only first seen may be older than any effect. */
const precedes = (effect: Since | undefined, cause: Since) =>
  effect !== undefined && !cause.isFirstSeen && effect.sinceMs < cause.sinceMs - NOTICE_LAG_MS;

function finish({ code, result, rank, sinceMs, isFirstSeen, effects }: Cause): Problem {
  const { object, summary, remedy } = result;
  const all = [
    ...new Set([...effects.map((one) => one.result.summary), ...(result.evidence ?? [])]),
  ];
  // The cause's own evidence is last, and stays when a long list of effects is cut.
  const own = Math.min(result.evidence?.length ?? 0, EVIDENCE_MAX / 2);
  const evidence =
    all.length <= EVIDENCE_MAX
      ? all
      : all.toSpliced(
          EVIDENCE_MAX - own - 1,
          all.length - EVIDENCE_MAX + 1,
          `${all.length - EVIDENCE_MAX + 1} more are left out`,
        );
  const nodes = [result, ...effects.map((one) => one.result)].flatMap(({ nodes = [] }) => nodes);
  return {
    code,
    severity: SEVERITIES[rank] ?? 'failure',
    object,
    summary,
    sinceMs: Math.round(sinceMs),
    isFirstSeen,
    evidence,
    remedy,
    nodes: [...new Set(nodes.map(({ name }) => name))].sort(compareNames),
    effects: [...new Set(effects.map((one) => one.code))],
    ...(effects.length > 0 && { affected: effects.map((one) => one.result.object) }),
  };
}
