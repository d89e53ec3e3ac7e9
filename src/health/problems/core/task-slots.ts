/** How the rules about services read the history of their tasks. */

import { groupBy } from '../../../base/collections.ts';
import { firstDelayMs } from '../../../model/restart-delay.ts';
import type { TaskObject } from '../../../model/service-model.ts';
import { hasCause, isEndedByEngine, listObstacles } from '../../../model/task-causes.ts';
import { isFailedState, isLive, isOnDuty, isWanted } from '../../../model/task-predicates.ts';
import type { ObstacleCode } from '../../../model/task-reasons.ts';
import { explainOverdue } from '../../../model/updates/texts.ts';
import type { ServiceFacts } from './facts.ts';

/** The longest gap between two failures of one crash loop, not counting the restart delay. */
const SERIES_GAP_MS = 600_000;

/** A task may wait this long for a node, for the pull and the first health check, and after one failure. */
export const DURATION_MS_MIN = { placement: 5000, start: 300_000, restart: 30_000 };
/** A service that has run may be without any ready task for this long, as in a stop-first update. */
export const OUTAGE_MS = 25_000;

/** A slot has the tasks of one replica, or those of a global service on one node, newest first. */
export type Slot = readonly [TaskObject, ...TaskObject[]];

export const endOf = ({ endedAtMs, status }: TaskObject) => endedAtMs ?? status.atMs;
export const isJobTask = ({ jobIteration }: TaskObject) => jobIteration !== undefined;

/** The task's ruling lets it keep running although it is not ready. */
export const isOverdue = (task: TaskObject) => isLive(task) && explainOverdue(task) !== undefined;

/** Returns the obstacles of a task for which the scheduler finds no node. */
export function readNoNode({ status }: TaskObject): ObstacleCode[] | undefined {
  return hasCause(status, 'noNode') ? listObstacles(status) : undefined;
}

/** Besides a failure, that is an exit with 0 if the task is meant to run for ever, or may not have ended by itself. */
export function hasEndedBadly(task: TaskObject): boolean {
  const { state } = task.status;
  if (state !== 'complete') return isFailedState(state);
  if (isJobTask(task)) return false;
  return (task.spec.restart?.condition ?? 'any') === 'any' || isEndedByEngine(task.status);
}

export function slotsOf({ tasks, stored }: ServiceFacts): Slot[] {
  const iteration = stored?.job?.iteration;
  const current = tasks
    .filter(({ desiredState }) => desiredState !== 'remove')
    .filter(({ jobIteration }) => iteration === undefined || jobIteration === iteration)
    .sort((a, b) => b.createdAtMs - a.createdAtMs);
  return [...groupBy(current, ({ slot, nodeId }) => slot || nodeId).values()];
}

/** Returns the task that should be serving the replica, which in a switchover need not be the newest. */
export const findNext = (slot: Slot) => slot.find(isOnDuty) ?? slot.find(isLive);

/**
 * Returns whether an ended task had the version that its replica is to run, so that its failure says something about
 * the next one. A replica keeps an outdated version until an update reaches it.
 */
export const hasNextVersion = (service: ServiceFacts, slot: Slot, task: TaskObject) =>
  service.isCurrent(task) ||
  slot.some(
    (one) =>
      isWanted(one) && one.specVersion === task.specVersion && one.createdAtMs >= task.createdAtMs,
  );

/** Returns when a switchover last took a task of the slot out of service, or 0. */
export const findSwitchMs = (slot: Slot) =>
  slot.reduce((atMs, task) => (task.status.suspensions ? Math.max(atMs, endOf(task)) : atMs), 0);

export const gapOf = ({ spec }: TaskObject) => SERIES_GAP_MS + firstDelayMs(spec.restart);

/** Earlier failures in a slot do not count: its last task may have been stopped since, with its node or its device. */
export const isMeantToRun = (slot: Slot) =>
  slot.some(isLive) || hasEndedBadly(slot[0]) || slot[0].status.state === 'complete';
