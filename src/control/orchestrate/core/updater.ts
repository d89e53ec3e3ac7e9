import { isTerminal, type TaskObject, type UpdateStatus } from '../../../model/service-model.js';
import type { TaskId } from '../../../model/swarm-model.js';
import { writeReason } from '../../../model/task-reasons.js';
import {
  chooseOverlapMs,
  type EffectiveUpdate,
  isRollingBack,
  resolveUpdate,
} from '../../../model/update-config.js';
import type { Draft } from './draft.js';
import { Outdated } from './outdated.js';
import { findPredecessor } from './serving.js';
import type { Slot } from './slots.js';
import { awaitNodes } from './stale-nodes.js';
import { hasEndedByItself, isHeld, isUpdating, isWanted } from './task-state.js';
import { reportWait, withoutWait } from './update-waits.js';

/**
 * Extends monitoring if the delay is at least as long: otherwise monitoring would end before the
 * last delay.
 */
const AFTER_DELAY_MS = 1_000;

type Config = EffectiveUpdate & { readonly overlapMs: number };

/** Progress of a rolling update in one slot. */
interface Progress {
  readonly slot: Slot;
  readonly isOutdated: boolean;
  /** The first task of the new spec version, and the outdated task it replaced. */
  readonly update?: TaskObject;
  readonly replaced?: TaskObject;
  /** When the new task first ran or failed; absent while it starts. */
  readonly doneAtMs?: number;
}

/**
 * Rolling update: replaces outdated tasks in batches. The progress is derived from the tasks, so
 * that a new leader continues the update.
 *
 * @param frozen Slots that are not updated now, but may have an update in progress.
 * @returns Tasks that record the progress, which the reaper must keep.
 */
export function update(
  draft: Draft,
  slots: readonly Slot[],
  frozen: readonly Slot[] = [],
): ReadonlySet<TaskId> {
  const status = withoutWait(draft.service.updateStatus);
  const config = configOf(draft);
  const outdated = new Outdated(draft);
  for (const slot of slots) stopSuperseded(draft, slot, outdated, config);
  if (status?.state === 'paused' || status?.state === 'rollback_paused') return new Set();

  const progress = [
    ...slots.map((slot) => progressOf(draft, slot, outdated)),
    ...frozen.map((slot) => ({ ...progressOf(draft, slot, outdated), isOutdated: false })),
  ];
  const left = progress.filter(({ isOutdated }) => isOutdated);
  if (isUpdating(status) && stopOnFailures(draft, progress, status, config))
    return progressTasks(progress);
  if (!isHeld(status) && (left.length > 0 || isUpdating(status)))
    advance(draft, status ?? startStatus(draft), progress, outdated, config);
  return progressTasks(progress);
}

function advance(
  draft: Draft,
  status: UpdateStatus,
  progress: readonly Progress[],
  outdated: Outdated,
  config: Config,
): void {
  const hasOutdated = progress.some(({ isOutdated }) => isOutdated);
  const lastDoneMs = progress.reduce(
    (lastMs, { update, doneAtMs = Infinity }) => (update ? Math.max(lastMs, doneAtMs) : lastMs),
    -Infinity,
  );
  const awaited = awaitNodes(draft, hasOutdated ? undefined : lastDoneMs);
  if (isUpdating(status)) reportWait(draft, status, awaited);
  // A rollback replaces a bad version, so only its completion waits for nodes.
  const mustWait = awaited.length > 0 && !isRollingBack(draft.service);
  if (hasOutdated) replaceNextBatch(draft, progress, outdated, config, mustWait);
  else if (awaited.length === 0) finishUpdate(draft, status, progress, config);
}

function configOf(draft: Draft): Config {
  const { spec, updateStatus } = draft.service;
  const kind = updateStatus?.state.startsWith('rollback') ? 'rollback' : 'update';
  const config = resolveUpdate(spec, kind, draft);
  return { ...config, overlapMs: chooseOverlapMs(spec, kind, config) };
}

/** Stops the other tasks of a slot once an up-to-date one has taken over. */
function stopSuperseded(draft: Draft, slot: Slot, outdated: Outdated, config: Config): void {
  if (slot.live.length < 2) return;
  const current = slot.live.filter((task) => !outdated.has(task));
  const keep = current.find(isRunning) ?? current[0];
  if (keep === undefined) return;
  // With start-first, the outdated task stays in reserve until the new one has run for the overlap.
  const takeoverMs = (keep.runningAtMs ?? 0) + config.overlapMs;
  const overlaps = isRunning(keep) && takeoverMs > draft.nowMs;
  if (overlaps) draft.wakeAt(takeoverMs);
  const isTakenOver = (isRunning(keep) && !overlaps) || config.order === 'stop-first';
  const isNeeded =
    isHeld(draft.service.updateStatus) ||
    (config.order === 'start-first' && awaitNodes(draft, keep.runningAtMs).length > 0);
  // A task that is newer than `keep` is being rolled back, and gets the requests until it stops.
  const reserves = isNeeded ? slot.live.slice(0, slot.live.indexOf(keep)) : [];
  for (const task of slot.live)
    if (
      task !== keep &&
      ((isTakenOver && !reserves.includes(task)) || current.includes(task) || !isRunning(task))
    )
      draft.desire(task, 'shutdown');
}

function isRunning(task: TaskObject): boolean {
  return task.status.state === 'running';
}

function progressOf(draft: Draft, slot: Slot, outdated: Outdated): Progress {
  const { service, nowMs } = draft;
  const { rows, live } = slot;
  const isOutdated = live.every((task) => outdated.has(task));
  const lastOutdated = rows.findLastIndex(
    (row) => row.specVersion !== service.specVersion && outdated.has(row),
  );
  const replaced = rows[lastOutdated];
  if (replaced === undefined) return { slot, isOutdated };
  // The first task of the new version counts, even if it has failed and was restarted. Tasks that
  // were stopped or lost with their node do not count; their replacements do.
  const { startedAtMs = 0 } = service.updateStatus ?? {};
  const update = rows
    .slice(lastOutdated + 1)
    .find(
      (task) =>
        task.specVersion === service.specVersion &&
        (isWanted(task) || (hasEndedByItself(task) && task.createdAtMs >= startedAtMs)),
    );
  if (update === undefined) return { slot, isOutdated };
  if (!isDone(update)) return { slot, isOutdated, update, replaced };
  const doneAtMs = update.runningAtMs ?? update.endedAtMs ?? update.createdAtMs;
  return { slot, isOutdated, update, replaced, doneAtMs: Math.min(nowMs, doneAtMs) };
}

function isDone(task: TaskObject): boolean {
  return task.runningAtMs !== undefined || isRunning(task) || isTerminal(task.status.state);
}

function progressTasks(progress: readonly Progress[]): ReadonlySet<TaskId> {
  return new Set(
    progress.flatMap(({ update, replaced }) =>
      update && replaced ? [update.id, replaced.id] : [],
    ),
  );
}

/** @param mustWait Only slots without a running task may be replaced. */
function replaceNextBatch(
  draft: Draft,
  progress: readonly Progress[],
  outdated: Outdated,
  config: Config,
  mustWait: boolean,
): void {
  const { nowMs } = draft;
  const left = progress.filter(({ isOutdated }) => isOutdated);
  const limit = config.parallelism > 0 ? config.parallelism : left.length;
  const pauseMs = Math.max(config.delayMs, config.overlapMs);
  let busy = 0;
  for (const { update, doneAtMs, isOutdated } of progress) {
    if (update === undefined || isOutdated) continue;
    const freeAtMs = doneAtMs === undefined ? undefined : doneAtMs + pauseMs;
    if (freeAtMs !== undefined && freeAtMs <= nowMs) continue;
    busy++;
    if (freeAtMs !== undefined) draft.wakeAt(freeAtMs);
  }
  // Slots without a running task first: replacing them interrupts nothing.
  const serves = ({ slot }: Progress) => slot.live.some(isRunning);
  const order = [...left.filter((each) => !serves(each)), ...(mustWait ? [] : left.filter(serves))];
  const batch = new Set(order.slice(0, Math.max(0, limit - busy)));
  const isLast = progress.every((each) => batch.has(each) || !serves(each));
  for (const { slot } of batch) replaceSlot(draft, slot, outdated, config, isLast);
}

/** @param isLast No slot outside this batch has a running task. */
function replaceSlot(
  draft: Draft,
  slot: Slot,
  outdated: Outdated,
  { order }: Config,
  isLast: boolean,
): void {
  const [first] = slot.live;
  if (first === undefined) return;
  const keeps = order === 'start-first' ? slot.live.find(isRunning) : undefined;
  const predecessor = findPredecessor(draft, slot.rows);
  draft.atomically(() => {
    for (const task of slot.live)
      if (task !== keeps && outdated.has(task)) draft.desire(task, 'shutdown');
    draft.create({
      slot: first.slot,
      ...(first.slot === 0 && first.nodeId !== undefined && { nodeId: first.nodeId }),
      desiredState: 'ready',
      predecessor: predecessor && isLast && !keeps ? { ...predecessor, isLast } : predecessor,
    });
  });
}

type StopReason = 'rollbackPaused' | 'updateRolledBack' | 'updatePaused';

/** Pauses or rolls back the update if too many new tasks have failed. */
function stopOnFailures(
  draft: Draft,
  progress: readonly Progress[],
  { hold: _, ...status }: UpdateStatus,
  { failureAction, maxFailureRatio, monitorMs, delayMs }: Config,
): boolean {
  if (failureAction === 'continue') return false;
  // As in Docker, the final monitoring lasts as long as the delay. A worker whose old version exited as early is exempt.
  const isFinal = progress.every(({ isOutdated }) => !isOutdated);
  const finalMs = isFinal && delayMs >= monitorMs ? delayMs + AFTER_DELAY_MS : monitorMs;
  const failed = progress.flatMap(({ update, replaced }) => {
    const { endedAtMs = draft.nowMs, runningAtMs = endedAtMs } = replaced ?? {};
    const periodMs = endedAtMs - runningAtMs > finalMs ? finalMs : monitorMs;
    return update !== undefined && hasFailed(update, periodMs) ? [update] : [];
  });
  const total = progress.filter(
    ({ update, isOutdated }) => update !== undefined || isOutdated,
  ).length;
  if (failed.length === 0 || failed.length / total <= maxFailureRatio) return false;
  const last = failed.reduce((a, b) => ((b.endedAtMs ?? 0) > (a.endedAtMs ?? 0) ? b : a));
  const stopped = (state: UpdateStatus['state'], reason: StopReason) => ({
    ...status,
    state,
    message: writeReason(reason, { task: last.id }),
  });
  // A failed rollback is only paused.
  if (status.state === 'rollback_started')
    draft.setUpdateStatus(stopped('rollback_paused', 'rollbackPaused'));
  else if (failureAction === 'rollback' && draft.service.previousSpec !== undefined)
    draft.setUpdateStatus(stopped('rollback_started', 'updateRolledBack'), 'service_rollback');
  else draft.setUpdateStatus(stopped('paused', 'updatePaused'));
  return true;
}

/** Failed by itself during start or monitoring, rather than stopped or lost with its node. */
function hasFailed(task: TaskObject, monitorMs: number): boolean {
  const { runningAtMs, endedAtMs = 0 } = task;
  if (!hasEndedByItself(task)) return false;
  return runningAtMs === undefined || endedAtMs - runningAtMs <= monitorMs;
}

function startStatus({ nowMs }: Draft): UpdateStatus {
  return { state: 'updating', startedAtMs: nowMs, message: writeReason('updating') };
}

/** All slots are updated: completes the update after the monitoring time. */
function finishUpdate(
  draft: Draft,
  status: UpdateStatus,
  progress: readonly Progress[],
  { delayMs, monitorMs }: Config,
): void {
  const { nowMs } = draft;
  const updated = progress.filter(({ update }) => update !== undefined);
  let endMs = 0;
  for (const { doneAtMs, slot } of updated) {
    // The slot is not finished while a new task starts or an outdated one still runs.
    if (doneAtMs === undefined || slot.live.length > 1) return;
    endMs = Math.max(endMs, doneAtMs + delayMs);
  }
  endMs += delayMs >= monitorMs ? delayMs + AFTER_DELAY_MS : monitorMs;
  if (updated.length > 0 && endMs > nowMs) {
    draft.wakeAt(endMs);
    return;
  }
  const isRollback = status.state === 'rollback_started';
  draft.setUpdateStatus({
    ...status,
    state: isRollback ? 'rollback_completed' : 'completed',
    completedAtMs: nowMs,
    message: writeReason(isRollback ? 'rolledBack' : 'updated'),
  });
}
