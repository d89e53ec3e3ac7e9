import { groupBy } from '../../../base/collections.ts';
import {
  compareTaskStates,
  isTerminal,
  type TaskObject,
  type UpdateStatus,
} from '../../../model/service-model.ts';
import type { NodeId, NodeObject } from '../../../model/swarm-model.ts';
import { isFailedState, isWanted } from '../../../model/task-predicates.ts';
import type { Draft } from './draft.ts';

export { isWanted };

/** Replica number, or the node of a global service's task. */
export type SlotKey = number | NodeId;

export interface Slot {
  readonly key: SlotKey;
  /** Oldest first. */
  readonly rows: readonly TaskObject[];
  /**
   * Tasks desired to run. Without any, the last task if it may not be restarted: it occupies the
   * slot until an update replaces it.
   */
  readonly live: readonly TaskObject[];
}

export function keyOf(task: TaskObject): SlotKey {
  return task.slot > 0 ? task.slot : ((task.nodeId ?? '') as NodeId);
}

/** Tasks of each slot, oldest first. */
export function slotRows(draft: Draft): Map<SlotKey, TaskObject[]> {
  const slots = groupBy(draft.tasks.values(), keyOf);
  for (const rows of slots.values())
    if (rows.length > 1)
      rows.sort((a, b) => a.createdAtMs - b.createdAtMs || a.version - b.version);
  return slots;
}

/** A task that was withdrawn before its start does not count. */
export function isOfIteration({ service }: Draft, task: TaskObject): boolean {
  return task.jobIteration === service.job?.iteration && task.desiredState !== 'remove';
}

/** The task does not run: it has ended or was never assigned. */
export function isFinished(task: TaskObject): boolean {
  return isTerminal(task.status.state) || compareTaskStates(task.status.state, 'assigned') < 0;
}

/** The task has never had a node, and neither restarts nor moves another one. */
export function isUntried(task: TaskObject): boolean {
  const { status, startsAtMs, keptAt, movedFrom } = task;
  const continues = startsAtMs !== undefined || keptAt !== undefined || movedFrom !== undefined;
  return compareTaskStates(status.state, 'assigned') < 0 && !continues;
}

/** Tasks must not run on this node (swarmkit's `InvalidNode`). */
export function isInvalid(node: NodeObject | undefined): boolean {
  return isDown(node) || isDrained(node);
}

export function isDrained(node: NodeObject | undefined): boolean {
  return node?.spec.availability === 'drain';
}

export function isDown(node: NodeObject | undefined): boolean {
  return node === undefined || node.state === 'down';
}

export function isUpdating(status: UpdateStatus | undefined): status is UpdateStatus {
  return status?.state === 'updating' || status?.state === 'rollback_started';
}

/** Returns whether a task of the slot may still be stopping. */
export function isStopping(draft: Draft, rows: readonly TaskObject[]): boolean {
  return rows.some((row) => !isWanted(row) && !isFinished(row) && !isDown(draft.nodeOf(row)));
}

export function hasEndedByItself({ status }: TaskObject): boolean {
  return status.state === 'complete' || isFailedState(status.state);
}

/** Returns whether the task's process has been started and has not ended. */
export function hasStarted({ status: { state } }: TaskObject): boolean {
  return compareTaskStates(state, 'starting') >= 0 && !isTerminal(state);
}

/**
 * Returns whether the task exited by itself during startup or within `monitorMs`, as opposed to being stopped or lost.
 * The stored times are those of its reports, which an outage delays, so the node's own finding counts too.
 */
export function hasFailedEarly(task: TaskObject, monitorMs: number): boolean {
  const { runningAtMs, endedAtMs = 0, status } = task;
  if (!hasEndedByItself(task)) return false;
  if (status.switchover === 'failed' || status.switchover === 'reverted') return true;
  // A task that has passed may be reported as running only moments before its end.
  const isDelayed =
    status.switchover === 'passed' &&
    !status.suspensions &&
    monitorMs <= (task.switchover?.monitorMs ?? 0);
  return !isDelayed && (runningAtMs === undefined || endedAtMs - runningAtMs <= monitorMs);
}

/** Returns the slot of a task, which for a global service is its node. */
export function placeOf({ slot, nodeId }: TaskObject): Pick<TaskObject, 'slot' | 'nodeId'> {
  return { slot, ...(slot === 0 && nodeId !== undefined && { nodeId }) };
}
