/** Turns the problem list into what one manager may alert on. */

import { PROBLEMS_MAX } from '../../../health/problems/core/problems.ts';
import { isRolledBack } from '../../../health/problems/core/rollback-rules.ts';
import { isUnreachable } from '../../../health/problems/core/rule.ts';
import type { Facts, NodeFacts, Problem, ServiceFacts } from '../../../health/problems/index.ts';
import type { AlertSeverity } from '../../../model/alerts/settings.ts';
import type { OpenAlert } from '../../../model/alerts/state.ts';
import type { ProblemCode } from '../../../model/problem-codes.ts';
import { findPlanned } from './drains.ts';

export interface Observation {
  readonly hasQuorum: boolean;
  /** The worst come first. */
  readonly problems: readonly Problem[];
  /** Returns whether the alert's problem may still exist, although it is not in `problems`. */
  isHidden(alert: OpenAlert): boolean;
}

/** One outage moves between these codes, and remains one alert. */
const FAMILIES: Readonly<Record<string, string>> = {
  tasks_crashing: 'tasks',
  tasks_missing: 'tasks',
  tasks_unhealthy: 'tasks',
  node_unreachable: 'reachability',
  agent_down: 'reachability',
  node_silent: 'reachability',
};

/**
 * These are sent as warnings. In the problem list they are notes, because clients can be served, and a warning would fail
 * `shoal status --check`.
 */
export const ALERTED_NOTES: readonly ProblemCode[] = [
  'site_offline',
  'update_rolled_back',
  'tasks_unstable',
];

/** An event is over when it is listed, so it need not last. Its `sinceMs` tells it from the next one. */
export const isEvent = ({ code }: Pick<OpenAlert, 'code'>) => code === 'update_rolled_back';

const alertSeverityOf = ({ code, severity }: Problem) =>
  severity === 'note' && ALERTED_NOTES.includes(code) ? 'warning' : severity;

/** An offline site hides the problems of its services, also if it sends no alert itself. */
const isOfSite = ({ code }: Problem) => code === 'site_offline';

/** The list drops a rollback after an hour, but its alert stays open until a later change of the service has worked. */
const awaitsGoodUpdate = (service: ServiceFacts) =>
  isRolledBack(service) ||
  ['updating', 'rollback_started'].includes(service.stored?.updateStatus?.state ?? '');

export const keyOf = ({ code, object }: Pick<OpenAlert, 'code' | 'object'>) =>
  `${FAMILIES[code] ?? code}/${object.kind}/${object.name}`;

/** Includes the effects that are folded into the problem, and each node of a problem that several nodes share. */
function listCoveredKeys({ code, object, effects, affected = [], nodes }: Problem): string[] {
  const shared = object.kind === 'swarm' ? nodes : [];
  return [
    keyOf({ code, object }),
    ...shared.map((name) => keyOf({ code, object: { kind: 'node', name } })),
    ...effects.flatMap((effect) => affected.map((one) => keyOf({ code: effect, object: one }))),
  ];
}

export function observeAsLeader(
  facts: Facts,
  all: readonly Problem[],
  lowest: AlertSeverity,
  maintained: readonly NodeFacts[],
): Observation {
  const listed = all
    .filter((one) => ['failure', lowest].includes(alertSeverityOf(one)))
    // A time from a clock that was ahead is listed as the present, and would make a new event at each check.
    .filter((one) => !isEvent(one) || one.sinceMs < facts.atMs);
  const unrepaired = new Set(facts.services.filter(awaitsGoodUpdate).map(({ name }) => name));
  const planned = findPlanned(facts, all, maintained);
  const covered = new Set([...listed, ...all.filter(isOfSite)].flatMap(listCoveredKeys));
  const silent = new Set(
    facts.nodes
      .filter((node) => node.answer === 'none' || isUnreachable(node))
      .map(({ name }) => name),
  );
  const truncatedAt = all[PROBLEMS_MAX - 1]?.severity;
  return {
    hasQuorum: true,
    // A webhook cannot report its own failure.
    problems: listed.filter((one) => !planned.has(one) && one.code !== 'alert_failed'),
    isHidden: ({ key, code, object, nodes, severity }) =>
      covered.has(key) ||
      (code === 'update_rolled_back' && unrepaired.has(object.name)) ||
      truncatedAt === 'failure' ||
      truncatedAt === severity ||
      (object.kind === 'node' && silent.has(object.name)) ||
      (object.kind !== 'service' && nodes.length > 0 && nodes.every((name) => silent.has(name))),
  };
}

/**
 * Without a leader, the lowest id among the managers that reach each other reports the lost quorum. Its copy of the
 * store is stale, so it reports nothing about services and resolves nothing.
 *
 * @returns `undefined` if another manager is responsible.
 */
export function observeWithoutQuorum(
  { self, nodes }: Facts,
  all: readonly Problem[],
): Observation | undefined {
  const takesPrecedence = ({ id, role, report }: NodeFacts) =>
    id !== self.id && role !== 'worker' && report && (id < self.id || !report.cutOff);
  if (nodes.some(takesPrecedence)) return undefined;
  const problems = all.filter(
    ({ code, effects, severity }) =>
      [code, ...effects].includes('no_leader') || (code === 'disk_full' && severity === 'failure'),
  );
  return { hasQuorum: false, problems, isHidden: () => true };
}
