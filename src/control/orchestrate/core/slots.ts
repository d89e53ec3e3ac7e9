import type { TaskObject } from '../../../model/service-model.ts';
import type { Draft } from './draft.ts';
import { shouldRestart } from './restart.ts';
import { isWanted, type Slot, type SlotKey, slotRows } from './task-state.ts';

/** @returns The occupied slots, and the previous tasks of vacant ones. */
export function slotsOf(draft: Draft): {
  readonly occupied: Slot[];
  readonly vacant: ReadonlyMap<SlotKey, readonly TaskObject[]>;
} {
  const occupied: Slot[] = [];
  const vacant = new Map<SlotKey, readonly TaskObject[]>();
  for (const [key, rows] of slotRows(draft)) {
    const live = liveOf(draft, rows);
    if (live.length > 0) occupied.push({ key, rows, live });
    else vacant.set(key, rows);
  }
  return { occupied, vacant };
}

function liveOf(draft: Draft, rows: readonly TaskObject[]): readonly TaskObject[] {
  const active = rows.filter(isWanted);
  if (active.length > 0) return active;
  const newest = rows.at(-1);
  if (newest === undefined || newest.desiredState === 'remove') return [];
  // A rollback also restarts replicas whose restart attempts are used up, but only once.
  const { state, startedAtMs = Infinity } = draft.service.updateStatus ?? {};
  const isOwn =
    newest.specVersion === draft.service.specVersion && newest.createdAtMs >= startedAtMs;
  if (state === 'rollback_started' && !isOwn) return [];
  return shouldRestart(draft, newest, rows) ? [] : [newest];
}
