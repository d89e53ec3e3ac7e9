/**
 * Chooses the replicas that an update replaces next.
 *
 * `parallelism` and `delay` limit the replicas that are being interrupted. A stop-first successor interrupts nothing
 * while it is prepared, so without a delay one further batch is prepared ahead, and the update does not wait for it.
 */

import { isTerminal, type TaskObject } from '../../../model/service-model.ts';
import type { Switchover } from '../../../model/updates/switchover.ts';
import type { Draft } from './draft.ts';
import { isRejected, restartsServedVersion } from './kept-versions.ts';
import { PENDING_CHECK_MS } from './moves.ts';
import { hasTakenOver, type Outdated } from './outdated.ts';
import { startTimeMs } from './restart.ts';
import { canRun } from './runtimes.ts';
import { expectRepair, findPredecessor } from './serving.ts';
import { findStoppingWriter } from './single-writers.ts';
import {
  awaitsWithdrawal,
  isSuccessor,
  orderSwitch,
  planSwitchover,
  type Successor,
} from './switchovers.ts';
import type { Slot } from './task-state.ts';
import { isFinished, placeOf } from './task-state.ts';
import { isRunning, type Progress, type RolloutConfig } from './update-progress.ts';

interface Replacement {
  readonly slot: Slot;
  /** The task that keeps running for now. */
  readonly kept: TaskObject | undefined;
  readonly switchover: Switchover | undefined;
  /** Stopping the slot's task is enough: its node then resumes the suspended predecessor. */
  readonly resumes: boolean;
}

const serves = ({ slot }: Progress) => slot.live.some(isRunning);

/**
 * Orders prepared successors to take over, and replaces as many outdated replicas as the limits allow.
 * @param mustWait Interrupt only replicas that have no running task.
 */
export function replaceNextBatch(
  draft: Draft,
  progress: readonly Progress[],
  outdated: Outdated,
  config: RolloutConfig,
  mustWait: boolean,
): void {
  const { cluster } = draft;
  // A declared cluster sets the pace instead, because it also counts the members of other services.
  const limit = config.parallelism > 0 && !cluster ? config.parallelism : progress.length;
  const pauseMs = cluster ? 0 : Math.max(config.delayMs, config.overlapMs);
  const isHeld = ({ key }: Slot) => cluster?.findUpdateWait(draft, key) !== undefined;
  let busy = progress.filter((each) => isBusy(draft, each, pauseMs)).length;
  let waiting = 0;
  const freesAddress = draft.switchovers.size > 0 && hasPlacedPair(draft);
  for (const { slot, update } of progress) {
    const successor = findSuccessor(draft, slot);
    const predecessor = successor && draft.switchovers.get(successor.id);
    if (successor?.switchover.stage !== 'prepare' || predecessor === undefined) continue;
    // The update has already counted a replica whose first successor failed.
    const cost = update === undefined || update.id === successor.id ? 1 : 0;
    const mayInterrupt =
      busy + cost <= limit && !(mustWait && isRunning(predecessor)) && !isHeld(slot);
    if (mayInterrupt && isPrepared(draft, successor)) {
      // A node would start its successor without waiting for the other members to stop.
      if (cluster?.isTogether) draft.desire(predecessor, 'shutdown');
      else orderSwitch(draft, successor, predecessor);
      cluster?.take(draft, slot.key);
      busy += cost;
    } else {
      waiting += cost;
      if (!mayInterrupt || busy + waiting > limit || freesAddress) continue;
      draft.mayInterrupt.add(successor.id);
      if (successor.status.state === 'pending') cluster?.take(draft, slot.key);
    }
  }

  const left = progress.filter(({ isOutdated, slot }) => isOutdated && isSettled(draft, slot));
  // Replicas without a running task go first: replacing them interrupts nothing.
  const order = [...left.filter((each) => !serves(each)), ...(mustWait ? [] : left.filter(serves))];
  const batch = new Map<Progress, Replacement>();
  for (const each of order) {
    if (busy >= limit && (waiting >= limit || config.order === 'start-first')) break;
    const replacement = plan(draft, each.slot, outdated, config);
    const waits = replacement.switchover?.order === 'stop-first';
    const used = waits && pauseMs === 0 ? waiting : busy + (waits || serves(each) ? waiting : 0);
    if (used >= limit || (isHeld(each.slot) && !(waits && cluster?.isTogether))) continue;
    if (!waits) cluster?.take(draft, each.slot.key);
    batch.set(each, replacement);
    if (waits) waiting++;
    else busy++;
  }
  const willServe = (each: Progress) =>
    serves(each) || (each.update?.switchover !== undefined && each.doneAtMs === undefined);
  const isLast = progress.every((each) => batch.has(each) || !willServe(each));
  for (const replacement of batch.values()) replace(draft, replacement, outdated, isLast);
}

/**
 * Returns whether a replica has both its old task and an assigned successor. When one of the two ends, its address
 * becomes free, so a successor that lacks an address can wait instead of stopping its own predecessor.
 */
const hasPlacedPair = ({ tasks }: Draft) =>
  tasks.values().some(({ switchover, status }) => {
    const predecessor = switchover && tasks.get(switchover.from);
    return (
      predecessor &&
      !isFinished(predecessor) &&
      status.state !== 'pending' &&
      !isTerminal(status.state)
    );
  });

const findSuccessor = (draft: Draft, { live }: Slot) =>
  live.filter(isSuccessor).find(({ id }) => draft.switchovers.has(id));

/** Returns whether the replica is being interrupted, or its delay has yet to pass. */
function isBusy(draft: Draft, progress: Progress, pauseMs: number): boolean {
  const { slot, update, doneAtMs, isOutdated } = progress;
  const successor = findSuccessor(draft, slot);
  if (successor && successor.switchover.stage !== 'prepare') return true;
  if (update === undefined || isOutdated || update.id === successor?.id) return false;
  if (doneAtMs === undefined) return true;
  if (doneAtMs + pauseMs <= draft.nowMs) return false;
  draft.wakeAt(doneAtMs + pauseMs);
  return true;
}

function isPrepared(draft: Draft, successor: Successor): boolean {
  if (successor.status.state !== 'ready' || findStoppingWriter(draft, successor)) return false;
  const node = draft.nodeOf(successor);
  if (node !== undefined && !canRun(node, successor.spec)) return false;
  const startsAtMs = successor.startsAtMs === undefined ? 0 : startTimeMs(draft, successor);
  if (startsAtMs > draft.nowMs) draft.wakeAt(startsAtMs);
  return startsAtMs <= draft.nowMs;
}

/** A replica is not replaced in the middle of a switch or a move, nor before its present version could be placed again. */
function isSettled(draft: Draft, slot: Slot): boolean {
  const { live, key } = slot;
  const awaitsNode = (task: TaskObject) =>
    task.status.state === 'pending' &&
    restartsServedVersion(task) &&
    (!task.status.error || hasNewNode(draft));
  const isAboutToStart = (task: TaskObject) =>
    draft.dormantPartnerOf(task) !== undefined &&
    task.status.state === 'ready' &&
    !task.status.error;
  const isMoving = (task: TaskObject) =>
    draft.standby.has(key) &&
    task.keptAt !== undefined &&
    task.nodeId !== undefined &&
    !isRunning(task);
  return (
    !findSuccessor(draft, slot) &&
    !live.some((task) => awaitsWithdrawal(draft, task)) &&
    !live.some((task) => awaitsNode(task) || isAboutToStart(task) || isMoving(task))
  );
}

/** The scheduler runs after the updater, so a task's error may predate the return of a node. */
function hasNewNode(draft: Draft): boolean {
  const endMs = Math.max(...draft.scope.returnedAtMs.values()) + PENDING_CHECK_MS;
  if (endMs > draft.nowMs) draft.wakeAt(endMs);
  return endMs > draft.nowMs;
}

function plan(draft: Draft, slot: Slot, outdated: Outdated, config: RolloutConfig): Replacement {
  const serving = slot.live.find((task) => hasTakenOver(draft, task)) ?? slot.live.find(isRunning);
  const stopsFirst = config.order === 'stop-first';
  const resumes =
    (stopsFirst || serving === undefined) &&
    slot.live.some((task) => {
      const suspended = draft.dormantPartnerOf(task);
      // A late replica's predecessor is older than the rollback's target, which its node has yet to download.
      return suspended !== undefined && (!outdated.has(suspended) || isRejected(draft, task));
    });
  const predecessor =
    serving ?? slot.live.find((task) => stopsFirst || restartsServedVersion(task));
  const switchover = resumes ? undefined : planSwitchover(draft, predecessor, config);
  const kept = switchover ? predecessor : stopsFirst ? undefined : serving;
  return { slot, kept, switchover, resumes };
}

/**
 * Creates a replica's new task, and stops the outdated ones that need not serve meanwhile.
 * @param isLast No replica outside this batch has a running task.
 */
function replace(
  draft: Draft,
  { slot, kept, switchover, resumes }: Replacement,
  outdated: Outdated,
  isLast: boolean,
): void {
  const [first] = slot.live;
  if (first === undefined) return;
  const predecessor = expectRepair(draft, findPredecessor(draft, slot.rows));
  const overlaps = kept !== undefined && switchover?.order !== 'stop-first';
  draft.atomically(() => {
    for (const task of slot.live) {
      const suspended = draft.wakePartner(task);
      if (suspended && !resumes) draft.desire(suspended, 'shutdown');
      if (task !== kept && outdated.has(task)) draft.desire(task, 'shutdown');
    }
    if (resumes) return;
    draft.create({
      ...placeOf(first),
      desiredState: 'ready',
      predecessor: predecessor && isLast && !overlaps ? { ...predecessor, isLast } : predecessor,
      switchover,
      standsInFor: draft.standby.has(slot.key) ? first.standsInFor : undefined,
    });
  });
}
