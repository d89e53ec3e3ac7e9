/**
 * Rolling updates and rollbacks: replaces a service's outdated tasks in batches.
 *
 * The unit of work is a slot: one replica's position, such as the 2 in `web.2`. `slot.rows` is its task history, oldest
 * first, and `slot.live` has the tasks that should be running. With `stop-first`, the old task is told to stop when the
 * new one is created. With `start-first`, both are live until the new one has run for an overlap period.
 *
 * Each call stops superseded tasks, derives every slot's progress, pauses or rolls back if too many new tasks have
 * failed, and otherwise starts as many replacements as `parallelism` and `delay` allow.
 *
 * Invariants:
 * - Progress is derived from stored tasks alone, so a new leader resumes with the same failure count. The tasks that
 *   record it must therefore be exempt from history cleanup.
 * - A rollback is never rolled back.
 *
 * Compare SwarmKit's update supervisor: https://github.com/moby/swarmkit/blob/master/design/orchestrators.md
 */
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
 * After the last batch, an update watches the new tasks for failures during its monitor period. If the delay between
 * batches is at least that long, it watches for that delay plus this margin instead.
 */
const AFTER_DELAY_MS = 1_000;

type Config = EffectiveUpdate & { readonly overlapMs: number };

/** Progress of a rolling update for one replica. */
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
 * Advances a service's rolling update by one step.
 *
 * @param frozen Replicas that must not be replaced now, but whose earlier progress still counts.
 * @returns Tasks that record the update's progress, which history cleanup must keep.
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
  // A node whose agent is down cannot learn of new tasks, and keeps sending traffic to the old ones. So an update waits
  // for such nodes before replacing running tasks. A rollback is urgent, so it replaces them anyway, and waits only
  // before reporting that it has completed.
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

/** Stops a replica's other tasks once an up-to-date one has taken over. */
function stopSuperseded(draft: Draft, slot: Slot, outdated: Outdated, config: Config): void {
  if (slot.live.length < 2) return;
  const current = slot.live.filter((task) => !outdated.has(task));
  const keep = current.find(isRunning) ?? current[0];
  if (keep === undefined) return;
  // With start-first, keep the old task as a fallback until the new one has run for the overlap period.
  const takeoverMs = (keep.runningAtMs ?? 0) + config.overlapMs;
  const overlaps = isRunning(keep) && takeoverMs > draft.nowMs;
  if (overlaps) draft.wakeAt(takeoverMs);
  const isTakenOver = (isRunning(keep) && !overlaps) || config.order === 'stop-first';
  const isNeeded =
    isHeld(draft.service.updateStatus) ||
    (config.order === 'start-first' && awaitNodes(draft, keep.runningAtMs).length > 0);
  // `keep` is the replica's up-to-date task. Only tasks created before it may keep running as fallbacks. A task created
  // after it belongs to a version that is being rolled back, and load balancers would prefer it as the newest.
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
  // Track the first task of the new version even if it has crashed, so that a restart cannot hide the failure. Skip
  // tasks that were stopped or lost with their node.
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

/**
 * Replaces as many outdated replicas as the update's parallelism and delay allow.
 * @param mustWait Replace only replicas that have no running task.
 */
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
  // Replicas without a running task go first: replacing them interrupts nothing.
  const serves = ({ slot }: Progress) => slot.live.some(isRunning);
  const order = [...left.filter((each) => !serves(each)), ...(mustWait ? [] : left.filter(serves))];
  const batch = new Set(order.slice(0, Math.max(0, limit - busy)));
  const isLast = progress.every((each) => batch.has(each) || !serves(each));
  for (const { slot } of batch) replaceSlot(draft, slot, outdated, config, isLast);
}

/**
 * Creates a replica's new task and stops its outdated ones, except one running task with start-first.
 * @param isLast No replica outside this batch has a running task.
 */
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
  // A new task fails the update if it exits within the monitor period. As in Docker, once all replicas are updated,
  // that period is extended to cover the delay between batches. Do not extend it for a replica whose previous task did
  // not outlive the extended period either: it may be a worker that exits regularly by design.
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
  // Pause a failing rollback instead of reverting it, so that two bad versions cannot alternate forever.
  if (status.state === 'rollback_started')
    draft.setUpdateStatus(stopped('rollback_paused', 'rollbackPaused'));
  else if (failureAction === 'rollback' && draft.service.previousSpec !== undefined)
    draft.setUpdateStatus(stopped('rollback_started', 'updateRolledBack'), 'service_rollback');
  else draft.setUpdateStatus(stopped('paused', 'updatePaused'));
  return true;
}

/** Whether the task exited by itself during startup or within `monitorMs`, as opposed to being stopped or lost. */
function hasFailed(task: TaskObject, monitorMs: number): boolean {
  const { runningAtMs, endedAtMs = 0 } = task;
  if (!hasEndedByItself(task)) return false;
  return runningAtMs === undefined || endedAtMs - runningAtMs <= monitorMs;
}

function startStatus({ nowMs }: Draft): UpdateStatus {
  return { state: 'updating', startedAtMs: nowMs, message: writeReason('updating') };
}

/** Called once no replica is outdated. Marks the update as completed when the monitor period has passed. */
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
    // The update is not complete while a replica's new task is still starting, or its old task has not been told to
    // stop.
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
