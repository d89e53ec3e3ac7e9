import type { TaskObject } from '../../../model/service-model.ts';
import type { Draft } from './draft.ts';
import type { GroupScheduler } from './scheduler.ts';
import { isFinished, isStopping, isWanted, keyOf, type SlotKey, slotRows } from './task-state.ts';

/**
 * Resolves the deadlock of a start-first update whose new task has no node only because the slot's old task holds a host
 * port, a reservation or one of the node's replicas: the replica is updated stop-first instead.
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
  const isNodeFreedSoon = slots
    .values()
    .some((rows) => isStopping(draft, rows) || rows.filter(holdsNode).length > 1);
  for (const task of unplaced) {
    if (task.switchover?.order === 'stop-first') continue;
    // A node that another slot is about to leave lets this one keep its order.
    if (task.desiredState !== 'running' || (isNodeFreedSoon && task.nodeId === undefined)) continue;
    const old = slots.get(keyOf(task))?.find(holdsNode);
    const assignment = old && scheduler.insteadOf(old);
    if (old === undefined || assignment === undefined) continue;
    if (task.switchover?.from !== old.id) {
      draft.desire(old, 'shutdown');
      continue;
    }
    const switchover = { ...task.switchover, order: 'stop-first' } as const;
    const current = draft.tasks.get(task.id) ?? task;
    draft.atomically(() => draft.assign(draft.setSwitchover(current, { switchover }), assignment));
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
