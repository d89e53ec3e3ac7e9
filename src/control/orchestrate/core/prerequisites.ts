/**
 * Enforces `shoal.stack.after` and `shoal.hold`: a version of a service starts only once its dependencies have come far
 * enough, and its site is not held.
 *
 * The CLI enforces `depends_on` by writing each service in its turn, but cannot wait for a site that is offline. The
 * conditions here are never stricter than the CLI's, so they delay no deployment that it has let proceed. They apply
 * only until the version's first task has a node, so they never delay a restart or a move.
 */

import { holdsFleet } from '../../../model/fleets/fleet.ts';
import { readLabel } from '../../../model/labels.ts';
import {
  NAMESPACE_LABEL,
  type ServiceObject,
  type TaskObject,
} from '../../../model/service-model.ts';
import { isAtSite } from '../../../model/sites.ts';
import type { Prerequisite } from '../../../model/start-order.ts';
import type { TaskId } from '../../../model/swarm-model.ts';
import { isServing } from '../../../model/task-predicates.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { isRolledOut } from '../../../model/update-config.ts';
import type { Draft, UnmetPrerequisite } from './draft.ts';
import { Outdated } from './outdated.ts';
import { hasEndedByItself, hasStarted, isUntried, isWanted, keyOf } from './task-state.ts';
import { isPaused } from './update-waits.ts';
import type { View } from './view.ts';

type Lack = Omit<UnmetPrerequisite, 'awaited'>;

const LACKS = {
  started: 'has not started yet',
  healthy: 'is not healthy yet',
  completed: 'has not completed yet',
} as const;

/** Returns what the service's current version waits for. The rules read it from `Draft.unmet`. */
export function findUnmetPrerequisite(draft: Draft): UnmetPrerequisite | undefined {
  const { service, scope } = draft;
  const { labels } = service.spec;
  if (!('shoal.stack.after' in labels || 'shoal.fleet' in labels) || !isOrdered(draft))
    return undefined;
  const hold = findHold(draft);
  if (hold !== undefined) return hold;
  const prerequisites = readLabel('shoal.stack.after', labels) ?? [];
  const unmet = prerequisites.flatMap(({ service: name, condition }) => {
    const dependency = scope.view.serviceByName(name);
    if (dependency === undefined || !isAwaited(service, dependency, condition)) return [];
    const tasks = listCurrentTasks(scope.view, dependency);
    if (service.isReturning && hasEndedBefore(draft, tasks)) return [];
    const lack = evaluate(dependency, tasks, condition);
    return lack ? { id: dependency.id, lack } : [];
  });
  const first = unmet.find(({ lack }) => lack.failedTask) ?? unmet[0];
  return first && { ...first.lack, awaited: unmet.map(({ id }) => id) };
}

export const describeUnmet = ({ isHold, text }: UnmetPrerequisite): string =>
  writeReason(isHold ? 'siteHeld' : 'awaitsDependency', { lack: text });

/** A site that was offline during a rollout may return while it is held. A rollback is a recovery, and never waits. */
function findHold(draft: Draft): UnmetPrerequisite | undefined {
  const { service } = draft;
  const fleet = readLabel('shoal.fleet', service.spec.labels);
  const site = readLabel('shoal.site', service.spec.labels);
  if (fleet === undefined || site === undefined || service.isReturning) return undefined;
  for (const { spec, description, hasLeft } of draft.candidates())
    if (!hasLeft && isAtSite(spec.labels, site) && holdsFleet(spec.labels, fleet))
      return {
        awaited: [],
        isHold: true,
        text: `node ${description.hostname} has the label shoal.hold`,
      };
  return undefined;
}

/** Returns whether the current version has yet to begin, and nothing exempts it from the order. */
function isOrdered(draft: Draft): boolean {
  const { service, scope } = draft;
  const status = service.updateStatus;
  if (draft.isScheduled) return false;
  if (status?.isUnchecked || status?.state.startsWith('rollback') || isRolledOut(service))
    return false;
  const outdated = new Outdated(draft);
  // The draft shows some desired tasks as stopped, so this reads the stored rows.
  const tasks = [...scope.view.tasksOfService(service.id)];
  const runsOther = tasks.some((task) => isWanted(task) && outdated.has(task));
  const isHistory = (task: TaskObject) =>
    runsOther && !isWanted(task) && task.specVersion !== service.specVersion;
  return tasks.every((task) => outdated.has(task) || isUntried(task) || isHistory(task));
}

function isAwaited(
  service: ServiceObject,
  { id, spec, job, isReturning }: ServiceObject,
  condition: Prerequisite['condition'],
): boolean {
  if (id === service.id || spec.labels[NAMESPACE_LABEL] !== service.spec.labels[NAMESPACE_LABEL])
    return false;
  if (countReplicas(spec.mode) === 0 || job?.schedule !== undefined) return false;
  // A stack's rollback ignores the order. It writes a migration only for a site that has missed it.
  return !service.isReturning || (isReturning === true && condition === 'completed');
}

/** A migration that an earlier rollback wrote, and that has failed, must not block this one. */
function hasEndedBefore({ service, scope }: Draft, tasks: readonly TaskObject[]): boolean {
  const { startedAtMs = Infinity } = service.updateStatus ?? {};
  return tasks.some(
    (task) => (scope.times.translateTask(task).endedAtMs ?? Infinity) < startedAtMs,
  );
}

const countReplicas = (mode: ServiceObject['spec']['mode']) =>
  mode.kind === 'replicated'
    ? mode.replicas
    : mode.kind === 'replicated-job'
      ? mode.totalCompletions
      : undefined;

function listCurrentTasks(view: View, service: ServiceObject): TaskObject[] {
  const outdated = new Outdated({ service, nodeOf: ({ nodeId }) => nodeId && view.node(nodeId) });
  return [...view.tasksOfService(service.id)].filter(
    (task) => !outdated.has(task) && task.jobIteration === service.job?.iteration,
  );
}

function evaluate(
  dependency: ServiceObject,
  tasks: readonly TaskObject[],
  condition: Prerequisite['condition'],
): Lack | undefined {
  const { spec, updateStatus: status } = dependency;
  const completed = tasks.filter((task) => task.status.state === 'complete');
  const countSlots = (all: readonly TaskObject[]) => new Set(all.map(keyOf)).size;
  const hasCompleted =
    countSlots(completed) >= (countReplicas(spec.mode) ?? Math.max(1, countSlots(tasks)));
  const isUndone = status?.state.startsWith('rollback') === true;
  if (status && (isUndone || (isPaused(dependency) && !hasCompleted))) {
    const { rolledBackFor, finding = rolledBackFor } = status.verdict;
    const text = `the update of ${spec.name} ${isUndone ? 'was rolled back' : 'has failed'}`;
    return { text, ...(finding?.task && { failedTask: finding.task as TaskId }) };
  }
  const isMet =
    condition === 'completed'
      ? hasCompleted
      : completed.length > 0 || tasks.some(condition === 'healthy' ? isServing : hasBeenStarted);
  if (isMet) return undefined;
  const failed = tasks.some(isWanted)
    ? undefined
    : tasks.find((task) => hasEndedByItself(task) && !completed.includes(task));
  return failed
    ? { text: `${spec.name} has failed`, failedTask: failed.id }
    : { text: `${spec.name} ${LACKS[condition]}` };
}

/** A restart does not undo a start. */
const hasBeenStarted = (task: TaskObject) =>
  hasStarted(task) || task.runningAtMs !== undefined || task.status.state === 'failed';
