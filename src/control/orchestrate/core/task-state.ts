import { groupBy } from '../../../base/collections.js';
import {
  compareTaskStates,
  isTerminal,
  type TaskObject,
  type UpdateStatus,
} from '../../../model/service-model.js';
import type { NodeId, NodeObject } from '../../../model/swarm-model.js';
import type { Draft } from './draft.js';
import { isActive } from './node-load.js';

/** Replica number, or the node of a global service's task. */
export type SlotKey = number | NodeId;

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

/** Desired to run, now or after a delay. */
export function isWanted(task: TaskObject): boolean {
  return compareTaskStates(task.desiredState, 'running') <= 0 || isWantedJob(task);
}

function isWantedJob(task: TaskObject): boolean {
  return task.jobIteration !== undefined && isActive(task);
}

/** A task that was withdrawn before its start does not count. */
export function isOfIteration({ service }: Draft, task: TaskObject): boolean {
  return task.jobIteration === service.job?.iteration && task.desiredState !== 'remove';
}

/** The task does not run: it has ended or was never assigned. */
export function isFinished(task: TaskObject): boolean {
  return isTerminal(task.status.state) || compareTaskStates(task.status.state, 'assigned') < 0;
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
  return status.state === 'complete' || status.state === 'failed' || status.state === 'rejected';
}
