import type { TaskObject } from '../../../model/service-model.js';
import type { Draft } from './draft.js';
import type { GroupScheduler } from './scheduler.js';
import { isFinished, isStopping, isWanted, keyOf, type SlotKey, slotRows } from './task-state.js';

/**
 * Resolves the deadlock of a start-first update whose new task has no node only because the slot's old task holds a host
 * port, a reservation or one of the node's replicas: that task is stopped first.
 *
 * @param unplaced Tasks of the current spec version for which `scheduler` found no node.
 */
export function stopBlockingTasks(
  draft: Draft,
  unplaced: readonly TaskObject[],
  scheduler: GroupScheduler,
): void {
  if (draft.service.updateStatus?.state.endsWith('paused') === true) return;
  const slots = slotRows(draft);
  const isNodeFreedSoon = [...slots.values()].some(
    (rows) => isStopping(draft, rows) || rows.filter(holdsNode).length > 1,
  );
  for (const task of unplaced) {
    // A node that another slot is about to leave lets this one keep its order.
    if (task.desiredState !== 'running' || (isNodeFreedSoon && task.nodeId === undefined)) continue;
    const old = slots.get(keyOf(task))?.find(holdsNode);
    if (old !== undefined && scheduler.fitsInsteadOf(old)) draft.desire(old, 'shutdown');
  }
}

/**
 * Slots whose new task must wait until the old one has ended. Unlike ports and reservations, a replica no longer counts
 * against its node's limit once it is desired to stop.
 */
export function slotsAwaitingStop(draft: Draft): ReadonlySet<SlotKey> {
  const awaiting = new Set<SlotKey>();
  if ((draft.service.spec.task.placement?.maxReplicas ?? 0) === 0) return awaiting;
  const wasBlocked = ({ desiredState, status }: TaskObject) =>
    desiredState === 'running' && status.state === 'pending' && status.error !== undefined;
  for (const [key, rows] of slotRows(draft))
    if (rows.some(wasBlocked) && isStopping(draft, rows)) awaiting.add(key);
  return awaiting;
}

function holdsNode(task: TaskObject): boolean {
  return isWanted(task) && !isFinished(task);
}
