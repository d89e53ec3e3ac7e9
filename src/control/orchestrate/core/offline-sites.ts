/**
 * Keeps versions that a site has missed from starting on its return. A task's spec is fixed when it is created, and an
 * update replaces tasks only in batches, so no task may wait for an offline site with a version that it has not run.
 */
import { readLabel } from '../../../model/labels.ts';
import { findPin } from '../../../model/pins.ts';
import type { TaskObject } from '../../../model/service-model.ts';
import { awaitsSite } from './cut-off.ts';
import type { Draft } from './draft.ts';
import { mayCopy, restartsServedVersion } from './kept-versions.ts';
import { isAllowed, Outdated } from './outdated.ts';
import { isDown, isUntried, isWanted, type Slot, slotRows } from './task-state.ts';

function areAllNodesDown(draft: Draft): boolean {
  const allowed = draft.candidates().filter((node) => isAllowed(draft, node));
  return allowed.length > 0 && allowed.every(isDown);
}

const belongsToSite = ({ service }: Draft): boolean =>
  readLabel('shoal.site', service.spec.labels) !== undefined;

/**
 * Returns a test for replicas that can run only on nodes that are down. An update leaves them for later, because their
 * nodes can serve the present version while they download the new one. So it does while the rest of a site returns.
 */
export function findOfflineReplicas(draft: Draft): (slot: Slot) => boolean {
  const { view } = draft.scope;
  let areAllDown: boolean | undefined;
  const lacksNode = ({ key }: Slot) => {
    const pin = draft.isPinned ? findPin(draft.pins, Number(key)) : undefined;
    if (pin !== undefined) return view.node(pin.nodeId)?.state === 'down';
    areAllDown ??= areAllNodesDown(draft);
    return areAllDown;
  };
  const isWaiting = (task: TaskObject, { key }: Slot) =>
    task.nodeId === undefined &&
    ((task.standsInFor !== undefined && draft.standby.has(key)) ||
      (mayCopy(draft, task) && restartsServedVersion(task)));
  // A migration that is withdrawn must leave its completed task in place, so that the old one does not run again.
  const hasEnded = (task: TaskObject) =>
    !isWanted(task) && belongsToSite(draft) && new Outdated(draft).has(task);
  return (slot) => {
    if (slot.live.every((task) => isWaiting(task, slot)))
      return lacksNode(slot) || slot.live.some((task) => awaitsSite(draft, task));
    const isLeft = slot.live.every(hasEnded) && lacksNode(slot);
    draft.awaitsReturn ||= isLeft;
    return isLeft;
  };
}

/**
 * Removes the outdated tasks of replicas that have never had a node, while those could not start anyway. Their slots
 * are filled again, so the service stays a first deployment, and has no update that could roll back to a missed version.
 */
export function withdrawUntried(draft: Draft): void {
  if (draft.isJob || !belongsToSite(draft)) return;
  const outdated = new Outdated(draft);
  const stale = slotRows(draft)
    .values()
    .filter((rows) => rows.every(isUntried))
    .toArray()
    .flat()
    // A global task would be stopped with its node, and one that runs once would not get another.
    .filter((task) => outdated.has(task) || (task.slot === 0 && isDown(draft.nodeOf(task))));
  if (stale.length > 0 && (draft.unmet !== undefined || areAllNodesDown(draft)))
    for (const task of stale) draft.desire(task, 'remove');
}
