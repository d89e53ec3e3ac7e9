import { readLabel } from '../../../model/labels.js';
import { compareTaskStates, isTerminal, type TaskObject } from '../../../model/service-model.js';
import {
  NODE_LEFT_MESSAGE,
  NODE_SHUT_DOWN_MESSAGE,
  type NodeObject,
} from '../../../model/swarm-model.js';
import type { Draft } from './draft.js';
import { isAllowed, Outdated } from './outdated.js';
import { shouldRestart } from './restart.js';
import {
  isDown,
  isDrained,
  isFinished,
  isInvalid,
  isOfIteration,
  isWanted,
  keyOf,
  slotRows,
} from './task-state.js';

// A node that is down may only be cut off, and still serve its site. A desired state cannot be taken back, so its
// tasks are stopped only when their replacements start, and a running job not even then.

/** Time for a returning node to report tasks that have ended. */
const REPORT_MS = 5_000;
/** Time for the other nodes of a site to return after the first one. */
const SITE_RETURN_MS = 30_000;

/** Fills `draft.kept` and `draft.standby`, and decides between the two tasks of a slot. Call before reconciling. */
export function settleCutOff(draft: Draft): void {
  const { labels, mode } = draft.service.spec;
  const { clusterLabels } = draft.scope.view;
  const delayMs = readLabel('shoal.replace-after', labels, clusterLabels);
  for (const task of draft.tasks.values()) {
    if (!isCutOff(draft, task)) continue;
    // No other node can take over the task of a global service, or a pinned one.
    const isBound = draft.isPinned || (mode.kind === 'global' && task.status.state === 'running');
    const sinceMs = (task.nodeId && draft.scope.unreachableAtMs.get(task.nodeId)) ?? draft.nowMs;
    const mayRun = draft.nodeOf(task)?.stateMessage !== NODE_SHUT_DOWN_MESSAGE;
    if (isBound || (mayRun && waitsUntil(draft, sinceMs + delayMs))) draft.kept.add(task.id);
  }
  if (draft.isJob) for (const rows of slotRows(draft).values()) settleJobSlot(draft, rows);
  if (mode.kind !== 'replicated') return;
  const keepsOriginal = readLabel('shoal.on-return', labels, clusterLabels) === 'keep-original';
  const outdated = new Outdated(draft);
  for (const rows of slotRows(draft).values()) settleSlot(draft, rows, outdated, keepsOriginal);
}

function settleSlot(
  draft: Draft,
  rows: readonly TaskObject[],
  outdated: Outdated,
  keepsOriginal: boolean,
): void {
  const [original, replacement] = rows.filter(isWanted);
  if (original?.status.state !== 'running') return;
  const isUnreachable = isCutOff(draft, original);
  if (replacement === undefined) {
    if (isUnreachable && !draft.kept.has(original.id) && !outdated.has(original))
      replace(draft, original, rows);
    return;
  }
  // Other pairs belong to a start-first update.
  if (outdated.has(original) !== outdated.has(replacement)) return;
  const node = draft.nodeOf(original);
  if (!isUnreachable && (isInvalid(node) || draft.isNoncompliant(original))) return;
  // The successor of an update that another has overtaken may never have served.
  const isOvertaken = outdated.has(original) && original.specVersion !== replacement.specVersion;
  const isTakenOver = hasStarted(replacement) && !keepsOriginal && !isOvertaken;
  if (isTakenOver || (isUnreachable && outdated.has(original))) draft.desire(original, 'shutdown');
  else if (isUnreachable || (!outdated.has(original) && awaitsReport(draft, node, replacement)))
    draft.setStandby(original);
  else withdraw(draft, rows.slice(rows.indexOf(original) + 1));
}

/** A task that the managers gave up with its node counts as failed while that is down, and may still complete. */
function settleJobSlot(draft: Draft, all: readonly TaskObject[]): void {
  if (draft.service.job?.schedule?.isRunning === false) {
    for (const task of all)
      if (hasStarted(task) && !mayOutliveRun(draft, task)) draft.desire(task, 'shutdown');
    return;
  }
  const rows = all.filter((task) => isOfIteration(draft, task));
  const [original, ...later] = rows.filter(isWanted);
  const hasReturned = original !== undefined && !isInvalid(draft.nodeOf(original));
  if (hasReturned && (original.status.state === 'complete' || hasStarted(original)))
    withdraw(draft, later.filter(isUnstarted));
  const lost = rows.filter(
    (task) => isCutOff(draft, task) && !draft.kept.has(task.id) && hasStarted(task),
  );
  for (const task of lost) draft.setStandby(task);
  const newest = rows.at(-1);
  // No other node can take over the task of a global job.
  if (newest === undefined || newest.slot === 0) return;
  const isVacant = rows.every((task) => !isWanted(task) || lost.includes(task));
  if (isVacant && lost.includes(newest) && shouldRestart(draft, newest, rows))
    draft.create({ slot: newest.slot, desiredState: 'ready', startsAtMs: draft.nowMs });
}

/** Returns whether a task goes on although its run has ended, which it has only if the task was given up with its node. */
export function mayOutliveRun(draft: Draft, task: TaskObject): boolean {
  const isReplaced =
    !isOfIteration(draft, task) &&
    readLabel('shoal.schedule.overlap', draft.service.spec.labels) === 'replace';
  const mayStay =
    isCutOff(draft, task) || !(isInvalid(draft.nodeOf(task)) || draft.isNoncompliant(task));
  return draft.isScheduled && hasStarted(task) && !isReplaced && mayStay;
}

/** Returns whether such a task is known to run, because its node is back. The next run must not overlap it. */
export function hasReturnedTask(draft: Draft): boolean {
  return [...draft.tasks.values()].some(
    (task) => isWanted(task) && hasStarted(task) && !isDown(draft.nodeOf(task)),
  );
}

function replace(draft: Draft, task: TaskObject, rows: readonly TaskObject[]): void {
  if (!shouldRestart(draft, task, rows)) {
    draft.kept.add(task.id);
    return;
  }
  draft.setStandby(task);
  draft.create({ slot: task.slot, desiredState: 'ready', startsAtMs: draft.nowMs });
}

/** Replacements that never started leave no history, and do not count as restart attempts. */
function withdraw(draft: Draft, replacements: readonly TaskObject[]): void {
  for (const task of replacements)
    draft.desire(task, task.runningAtMs === undefined ? 'remove' : 'shutdown');
}

/**
 * Returns whether a pending replacement waits although a node may be free. The nodes of a site return one by one, and the
 * first must not get the tasks that run on the others.
 */
export function awaitsSite(draft: Draft, task: TaskObject): boolean {
  const original = draft.standby.get(keyOf(task));
  if (original === undefined || task.movedFrom !== undefined) return false;
  const home = draft.nodeOf(original);
  if (!isDown(home)) return !isDrained(home);
  let firstMs: number | undefined;
  for (const [id, atMs] of draft.scope.returnedAtMs) {
    const node = atMs > task.createdAtMs ? draft.scope.view.node(id) : undefined;
    if (node !== undefined && isAllowed(draft, node)) firstMs = Math.min(firstMs ?? atMs, atMs);
  }
  return firstMs !== undefined && waitsUntil(draft, firstMs + SITE_RETURN_MS);
}

function isCutOff(draft: Draft, task: TaskObject): boolean {
  const node = draft.nodeOf(task);
  if (node?.state !== 'down' || !isWanted(task) || isFinished(task)) return false;
  const isGivenUp = isDrained(node) || node.stateMessage === NODE_LEFT_MESSAGE;
  return !isGivenUp && !draft.isNoncompliant(task) && isAllowed(draft, node);
}

/**
 * Returns whether the choice waits for a node that has just returned, whose task may have ended. A replacement that is
 * on its way to a start cannot wait: it would win by starting.
 */
function awaitsReport(
  draft: Draft,
  node: NodeObject | undefined,
  replacement: TaskObject,
): boolean {
  if (replacement.nodeId !== undefined && !hasStarted(replacement)) return false;
  const atMs = node && draft.scope.returnedAtMs.get(node.id);
  return atMs !== undefined && waitsUntil(draft, atMs + REPORT_MS);
}

function isUnstarted({ status: { state } }: TaskObject): boolean {
  return compareTaskStates(state, 'starting') < 0;
}

function hasStarted({ status: { state } }: TaskObject): boolean {
  return compareTaskStates(state, 'starting') >= 0 && !isTerminal(state);
}

/** Returns whether the time is in the future; the service is then reconciled again at that time. */
function waitsUntil(draft: Draft, atMs: number): boolean {
  if (atMs <= draft.nowMs) return false;
  if (Number.isFinite(atMs)) draft.wakeAt(atMs);
  return true;
}
