/** Recognizes the problems that an operator expects after draining a node. */

import type { Facts, NodeFacts, Problem } from '../../../health/problems/index.ts';
import type { HistoryItem } from '../../../model/history.ts';
import type { ProblemCode } from '../../../model/problem-codes.ts';
import { isTerminal, type TaskObject } from '../../../model/service-model.ts';
import { hasCause } from '../../../model/task-causes.ts';
import { readReason } from '../../../model/task-reasons.ts';

/** After this, the drain may have been forgotten, or is permanent, as on a dedicated manager. */
const MAINTENANCE_MS = 3_600_000;

/** What a reboot or an upgrade does to the node itself. */
const OF_NODE: readonly ProblemCode[] = [
  'link_down',
  'no_manager',
  'node_unreachable',
  'agent_down',
  'data_process_down',
  'engine_missing',
  'node_silent',
];
const OF_CAPACITY: readonly ProblemCode[] = ['no_active_node', 'address_no_standby'];
const PIN_WAITS = ['dataNodeDrained', 'dataNodeNotReady', 'dataNodeDown'] as const;

/** Returns the nodes that were drained recently. */
export function findMaintenance({ nodes, atMs }: Facts, history: () => readonly HistoryItem[]) {
  const drained = nodes.filter(({ availability }) => availability === 'drain');
  if (drained.length === 0) return [];
  const changed = new Set(
    history()
      .filter((one) => one.fields?.includes('availability'))
      .filter((one) => Math.abs(atMs - one.atMs) < MAINTENANCE_MS)
      .map(({ id }) => id),
  );
  return drained.filter(({ id }) => changed.has(id));
}

export function findPlanned(
  facts: Facts,
  problems: readonly Problem[],
  maintained: readonly NodeFacts[],
): Set<Problem> {
  if (maintained.length === 0) return new Set();
  const names = new Set(maintained.map(({ name }) => name));
  const ids = new Set(maintained.map(({ id }) => id));
  const tasksOf = new Map(facts.services.map(({ name, tasks }) => [name, tasks]));

  function isDisplaced(tasks: readonly TaskObject[]): boolean {
    const ranThere = tasks.some(({ nodeId = '' }) => ids.has(nodeId));
    const live = tasks.filter(({ status }) => !isTerminal(status.state));
    const errors = live.flatMap(({ status }) => (status.error === undefined ? [] : status));
    // A global service whose only node is drained has no waiting task.
    if (errors.length === 0)
      return ranThere && tasks.every(({ status }) => status.state === 'shutdown');
    return errors.every((status) => {
      const [pin] = PIN_WAITS.flatMap((code) => readReason(code, status.error) ?? []);
      return pin ? names.has(pin.node) : ranThere && hasCause(status, 'obstacle:unavailable');
    });
  }

  function isDirect({ code, object, nodes }: Problem): boolean {
    if (code === 'volume_waiting' || code === 'tasks_missing')
      return isDisplaced(tasksOf.get(object.name) ?? []);
    if (!OF_NODE.includes(code)) return OF_CAPACITY.includes(code);
    // `nodes` also has the nodes of the problem's effects.
    return (object.kind === 'node' ? [object.name] : nodes).every((name) => names.has(name));
  }

  const identify = ({ code, object }: Pick<Problem, 'code' | 'object'>) => `${code} ${object.name}`;
  const direct = problems.filter(isDirect);
  const causes = new Set(direct.map(identify));
  const symptoms = problems.filter(({ causedBy }) => causedBy && causes.has(identify(causedBy)));
  return new Set([...direct, ...symptoms]);
}
