/**
 * Rolling updates and rollbacks: replaces a service's outdated tasks in batches.
 *
 * The unit of work is a slot: one replica's position, such as the 2 in `web.2`. `slot.rows` is its task history, oldest
 * first, and `slot.live` has the tasks that should be running. With `stop-first`, the old task serves until the new one is
 * prepared (`switchovers.ts`). With `start-first`, both are live until the new one has run for an overlap period.
 *
 * Each call stops superseded tasks, derives every slot's progress, and stores the decision of `update-verdict.ts`.
 * Unless that stops the update, it starts as many replacements as `parallelism` and `delay` allow.
 *
 * Invariants:
 * - Progress is derived from stored tasks alone, so a new leader resumes with the same failure count. The tasks that
 *   record it must therefore be exempt from history cleanup.
 * - A rollback is never rolled back.
 *
 * Compare SwarmKit's update supervisor: https://github.com/moby/swarmkit/blob/master/design/orchestrators.md
 */

import type { TaskObject, UpdateStatus } from '../../../model/service-model.ts';
import type { TaskId } from '../../../model/swarm-model.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import {
  chooseOverlapMs,
  isRolledOut,
  isRollingBack,
  resolveUpdate,
} from '../../../model/update-config.ts';
import type { Draft } from './draft.ts';
import { Outdated } from './outdated.ts';
import { restart, shouldRestart } from './restart.ts';
import { listHeldOutdated } from './single-writers.ts';
import { awaitBusyNodes, awaitNodes } from './stale-nodes.ts';
import { keepBack, retire } from './switchovers.ts';
import type { Slot } from './task-state.ts';
import { isUpdating } from './task-state.ts';
import { replaceNextBatch } from './update-batches.ts';
import { withdrawFailed } from './update-deferral.ts';
import {
  isRunning,
  type Progress,
  progressOf,
  progressTasks,
  type RolloutConfig,
} from './update-progress.ts';
import { storeDecision } from './update-status.ts';
import {
  decideUpdate,
  evaluateTraffic,
  findFailure,
  findOutage,
  ruleOnOverdueTasks,
} from './update-verdict.ts';
import { withoutWait } from './update-waits.ts';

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
  const wait = draft.cluster?.findRollback(draft.service);
  if (wait && status) {
    const progress = slots.map((slot) => progressOf(draft, slot, outdated));
    storeDecision(draft, { status, progress }, { kind: 'member-rolled-back', wait });
    return progressTasks(progress);
  }
  if (config.order === 'start-first') markIdleReserves(draft, slots, outdated);
  for (const slot of slots) stopSuperseded(draft, slot, outdated, config);
  if (status?.state === 'paused' || status?.state === 'rollback_paused') {
    ruleOnOverdueTasks(draft, [], config);
    // The other replicas of a one-off service can still fail.
    if (status.verdict?.state !== 'completed') return new Set();
  }

  const progress = [
    ...slots.map((slot) => progressOf(draft, slot, outdated)),
    ...frozen.map((slot) => ({ ...progressOf(draft, slot, outdated), isOutdated: false })),
  ];
  if (status?.state === 'paused') {
    const failure = findFailure(draft, { status, progress, config });
    if (failure) storeDecision(draft, { status, progress }, failure);
    return progressTasks(progress);
  }
  ruleOnOverdueTasks(draft, progress, config);
  const hasWork =
    progress.some(({ isOutdated }) => isOutdated) ||
    draft.switchovers.size + draft.undecided.size + listHeldOutdated(draft).length > 0 ||
    (!isRolledOut(draft.service) && draft.cluster?.findStraggler(draft) !== undefined);
  if (isUpdating(status) || hasWork || draft.hasLateFailure) {
    const hasFailed = advance(draft, status ?? startStatus(draft), progress, outdated, config);
    if (hasFailed) return progressTasks(progress);
    retryTolerated(draft, slots);
  }
  // The update completed during an outage, which is now over.
  if (status?.verdict?.state === 'completed' && status.verdict.finding && !findOutage(progress))
    storeDecision(draft, { status, progress }, { kind: 'completed', outage: undefined });
  return progressTasks(progress);
}

/** @returns Whether a failure has stopped the update for this pass. */
function advance(
  draft: Draft,
  status: UpdateStatus,
  progress: readonly Progress[],
  outdated: Outdated,
  config: RolloutConfig,
): boolean {
  const hasOutdated = progress.some(({ isOutdated }) => isOutdated);
  const lastDoneMs = progress.reduce(
    (lastMs, { update, doneAtMs = Infinity }) => (update ? Math.max(lastMs, doneAtMs) : lastMs),
    -Infinity,
  );
  const awaited = awaitBusyNodes(draft, hasOutdated ? undefined : lastDoneMs);
  const rollout = { status, progress, config, awaited };
  // A completed update keeps its status while it replaces a replica that was unreachable or frozen, unless that fails.
  const decision = isUpdating(status)
    ? decideUpdate(draft, rollout)
    : draft.hasLateFailure && findFailure(draft, rollout);
  if (decision) storeDecision(draft, rollout, decision);
  if (decision && (decision.kind === 'deferred' || decision.kind === 'retry')) {
    withdrawFailed(draft);
    return true;
  }
  if (decision && (decision.kind === 'task-failed' || decision.kind === 'member-failed'))
    return true;
  if (draft.unmet || evaluateTraffic(draft)) return false;
  // A node whose agent is down cannot learn of new tasks, and keeps sending traffic to the old ones. So an update waits
  // for such nodes before replacing running tasks. A rollback is urgent, so it replaces them anyway, and waits only
  // before reporting that it has completed.
  const mustWait = awaited.length > 0 && !isRollingBack(draft.service);
  if (hasOutdated || draft.switchovers.size > 0)
    replaceNextBatch(draft, progress, outdated, config, mustWait);
  return false;
}

/** Restarts the successors whose failure the update tolerates. Without a further attempt, the predecessor stays. */
function retryTolerated(draft: Draft, slots: readonly Slot[]): void {
  if (draft.undecided.size === 0) return;
  for (const { live, rows } of slots)
    for (const task of live) {
      const predecessor = draft.undecided.get(task.id);
      if (predecessor === undefined) continue;
      if (shouldRestart(draft, task, rows)) restart(draft, task, rows);
      else {
        draft.wakePartner(task);
        keepBack(draft, task, predecessor);
      }
    }
}

function configOf(draft: Draft): RolloutConfig {
  const { spec, updateStatus } = draft.service;
  const kind = updateStatus?.state.startsWith('rollback') ? 'rollback' : 'update';
  const config = resolveUpdate(spec, kind, draft);
  return { ...config, overlapMs: chooseOverlapMs(spec, kind, config) };
}

/**
 * Keeps the old tasks of the last batch for the first clients of an idle stale node, which knows no newer ones. Keeping
 * those of every batch would exceed the update's parallelism, and could leave no room for the next.
 */
function markIdleReserves(draft: Draft, slots: readonly Slot[], outdated: Outdated): void {
  if (draft.scope.staleNodes.length === 0) return;
  const isCurrent = (task: TaskObject) => !outdated.has(task);
  if (!slots.every(({ live }) => live.some(isCurrent))) return;
  for (const { live } of slots) {
    const [old] = live;
    if (old === undefined || isCurrent(old) || !isRunning(old)) continue;
    const nodes = awaitNodes(draft, live.find(isCurrent)?.runningAtMs);
    if (nodes.some(({ isIdle, sinceMs }) => isIdle && (old.runningAtMs ?? 0) <= sinceMs))
      draft.idleReserves.add(old.id);
  }
}

/** Stops a replica's other tasks once an up-to-date one has taken over. */
function stopSuperseded(draft: Draft, slot: Slot, outdated: Outdated, config: RolloutConfig): void {
  const isSwitching = ({ id }: TaskObject) => draft.switchovers.has(id) || draft.undecided.has(id);
  if (slot.live.length < 2 || slot.live.some(isSwitching)) return;
  const current = slot.live.filter((task) => !outdated.has(task));
  const keep = current.find(isRunning) ?? current[0];
  if (keep === undefined) return;
  // With start-first, keep the old task as a fallback until the new one has run for the overlap period.
  const takeoverMs = (keep.runningAtMs ?? 0) + config.overlapMs;
  const overlaps = isRunning(keep) && takeoverMs > draft.nowMs;
  if (overlaps) draft.wakeAt(takeoverMs);
  const isTakenOver = (isRunning(keep) && !overlaps) || config.order === 'stop-first';
  const isNeeded =
    evaluateTraffic(draft) !== undefined ||
    (config.order === 'start-first' && awaitBusyNodes(draft, keep.runningAtMs).length > 0);
  // `keep` is the replica's up-to-date task. Only tasks created before it may keep running as fallbacks. A task created
  // after it belongs to a version that is being rolled back, and load balancers would prefer it as the newest.
  const reserves = isNeeded ? slot.live.slice(0, slot.live.indexOf(keep)) : [];
  // A predecessor that is restarting will serve while the successor downloads.
  const mayServe = (task: TaskObject) => isRunning(task) || task.id === keep.switchover?.from;
  for (const task of slot.live)
    if (
      task !== keep &&
      !draft.idleReserves.has(task.id) &&
      ((isTakenOver && !reserves.includes(task)) || current.includes(task) || !mayServe(task))
    )
      retire(draft, task, keep);
}

function startStatus({ nowMs }: Draft): UpdateStatus {
  return {
    state: 'updating',
    startedAtMs: nowMs,
    message: writeReason('updating'),
    verdict: { state: 'progressing' },
  };
}
