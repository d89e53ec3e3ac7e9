/** A drain follows the order of a service's updates: with start-first, a task serves until its replacement does. */

import type { TaskObject } from '../../../model/service-model.js';
import { OVERLAP_MS_MAX, resolveUpdate } from '../../../model/update-config.js';
import type { Draft } from './draft.js';
import { PENDING_CHECK_MS } from './moves.js';
import { shouldRestart } from './restart.js';
import { findPredecessor } from './serving.js';
import { awaitNodes } from './stale-nodes.js';
import { isDown, isInvalid, isWanted, slotRows } from './task-state.js';

/** A drain must end also if replacements keep failing. A new leader begins this time again. */
const DRAIN_MS_MAX = 5 * 60_000;

/** Puts the start-first tasks of drained nodes on standby. Call after `settleMoves` and before `settleCutOff`. */
export function settleDrains(draft: Draft): void {
  const { spec } = draft.service;
  if (draft.scope.drainedAtMs.size === 0 || spec.mode.kind !== 'replicated') return;
  const { order, monitorMs } = resolveUpdate(spec, 'update', draft);
  for (const rows of slotRows(draft).values())
    if (!postponeSlot(draft, rows) && order === 'start-first')
      settleSlot(draft, rows, Math.min(monitorMs, OVERLAP_MS_MAX));
}

/** Leaves a task on its drained node while another node could not learn of its replacement. A pinned task gets none. */
function postponeSlot(draft: Draft, rows: readonly TaskObject[]): boolean {
  const [task, replacement] = rows.filter(isWanted);
  const drainedAtMs = task?.nodeId && draft.scope.drainedAtMs.get(task.nodeId);
  if (task?.status.state !== 'running' || drainedAtMs === undefined) return false;
  if (replacement !== undefined || draft.isPinned || isDown(draft.nodeOf(task))) return false;
  if (draft.nowMs >= drainedAtMs + DRAIN_MS_MAX || awaitNodes(draft).length === 0) return false;
  draft.kept.add(task.id);
  return true;
}

function settleSlot(draft: Draft, rows: readonly TaskObject[], overlapMs: number): void {
  const [original, ...replacements] = rows.filter(isWanted);
  const drainedAtMs = original?.nodeId && draft.scope.drainedAtMs.get(original.nodeId);
  if (original?.status.state !== 'running' || drainedAtMs === undefined) return;
  if (isDown(draft.nodeOf(original))) return;
  const endMs = Math.min(
    drainedAtMs + DRAIN_MS_MAX,
    ...replacements.map((task) => findTakeoverMs(draft, task, overlapMs)),
  );
  if (endMs <= draft.nowMs) return;
  if (replacements.length === 0) {
    if (!shouldRestart(draft, rows.at(-1) ?? original, rows)) return;
    const predecessor = findPredecessor(draft, rows);
    draft.create({ slot: original.slot, desiredState: 'running', predecessor });
  }
  const isUnplaced = replacements.every(({ nodeId }) => nodeId === undefined);
  draft.wakeAt(isUnplaced ? draft.nowMs + PENDING_CHECK_MS : endMs);
  draft.setStandby(original);
}

/** A replacement for which no node has room may wait for ever, so the drain does not wait for it. */
function findTakeoverMs(draft: Draft, task: TaskObject, overlapMs: number): number {
  const { status, runningAtMs = 0 } = task;
  if (status.state === 'pending' && status.error !== undefined) return 0;
  const serves = status.state === 'running' && !isInvalid(draft.nodeOf(task));
  return serves && awaitNodes(draft, runningAtMs).length === 0
    ? runningAtMs + overlapMs
    : Number.POSITIVE_INFINITY;
}
