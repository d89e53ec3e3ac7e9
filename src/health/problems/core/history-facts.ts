/** Extracts the facts that the rules need from the managers' history. */

import type { HistoryItem } from '../../../model/history.ts';
import { classifyError, isInterruption } from '../../../model/task-causes.ts';
import { readReason } from '../../../model/task-reasons.ts';
import type { RecordedFailure } from './facts.ts';

/** A history of this length may have lost older entries. */
const LONG_HISTORY = 10_000;

export function readHistory(entries: readonly HistoryItem[]) {
  const unreachableAtMs = new Map<string, number>();
  const taskFailures = new Map<string, RecordedFailure[]>();
  const disruptionsMs: number[] = [];
  for (const { kind, objectKind, id, name, note, fields, atMs } of entries) {
    const states = objectKind === 'node' ? readReason('nodeNote', note) : undefined;
    const noted = objectKind === 'task' ? readReason('taskNote', note) : undefined;
    // A note has only the text of an error.
    const end = noted && { ...noted, causes: classifyError(noted.error) };
    if (states?.before === 'ready') unreachableAtMs.set(id, atMs);
    if (end !== undefined) {
      // A task's name is that of its service, its slot and its id.
      const slot = name.split('.').slice(0, -1);
      const failure = { taskId: id, slotName: slot.join('.'), atMs, ...end };
      taskFailures.getOrInsertComputed(slot.slice(0, -1).join('.'), () => []).push(failure);
    }
    const isDisruption =
      (kind === 'service_update' && fields?.length !== 0) ||
      (objectKind === 'node' && fields?.includes('availability')) ||
      (states && (states.before === 'down' || states.after.startsWith('down'))) ||
      (end && isInterruption(end));
    if (isDisruption) disruptionsMs.push(atMs);
  }
  const recordedFromMs = entries.length < LONG_HISTORY ? 0 : (entries[0]?.atMs ?? 0);
  return { unreachableAtMs, taskFailures, disruptionsMs, recordedFromMs };
}
