import { CAUSE_CHARS_MAX } from '../../../model/releases.ts';
import { isTerminal, type TaskObject } from '../../../model/service-model.ts';
import {
  type EffectiveUpdate,
  hasRollbackTarget,
  isRolledOut,
  resolveUpdate,
} from '../../../model/update-config.ts';
import { readRollbackPolicy } from '../../../model/updates/forecast.ts';
import {
  findReplacedInPlace,
  isSuspended,
  type Switchover,
} from '../../../model/updates/switchover.ts';
import type { Draft } from './draft.ts';
import { keepAfterExit, mayCopy, restartsServedVersion, wasServing } from './kept-versions.ts';
import { Outdated } from './outdated.ts';
import {
  hasFailedEarly,
  hasStarted,
  isDown,
  isDrained,
  isFinished,
  isWanted,
  keyOf,
  placeOf,
  slotRows,
} from './task-state.ts';
import { isPaused } from './update-waits.ts';

export type Successor = TaskObject & { readonly switchover: Switchover };

export const isSuccessor = (task: TaskObject): task is Successor => task.switchover !== undefined;

/** A withdrawn successor holds its replica's place until its node confirms, which takes only a moment. */
export const isWithdrawing = (draft: Draft, task: TaskObject): boolean =>
  findReplacedInPlace(task) !== undefined &&
  task.desiredState === 'remove' &&
  !isFinished(task) &&
  draft.nodeOf(task)?.state === 'ready';

/**
 * Returns whether an ended task stays desired until its replacement can be assigned in the same step. Otherwise a host
 * that is shutting down would have neither, if it boots without a manager.
 */
export const awaitsWithdrawal = (draft: Draft, task: TaskObject): boolean =>
  task.status.state === 'failed' &&
  draft.tasks.values().some((one) => one.switchover?.from === task.id && isWithdrawing(draft, one));

/**
 * Returns the switchover with which an update replaces a task. A task that has never started has nothing to protect,
 * unless it continues a version that served.
 */
export function planSwitchover(
  draft: Draft,
  predecessor: TaskObject | undefined,
  config: EffectiveUpdate,
): Switchover | undefined {
  if (predecessor?.nodeId === undefined || isFinished(predecessor)) return undefined;
  const { service } = draft;
  const { status } = predecessor;
  const hasServed =
    status.state === 'running' ||
    status.suspensions !== undefined ||
    restartsServedVersion(predecessor);
  if (!hasServed && !hasStarted(predecessor)) return undefined;
  // A rollback is not rolled back, except on a replica that is older still, and so has never run the restored version.
  const isRollback = service.updateStatus?.state.startsWith('rollback') === true;
  const mayRestore = isRollback
    ? predecessor.specVersion < service.specVersion
    : hasRollbackTarget(service) || isRolledOut(service);
  const policy = readRollbackPolicy(service.spec, resolveUpdate(service.spec, 'update', service));
  return {
    from: predecessor.id,
    nodeId: predecessor.nodeId,
    order: config.order,
    stage: 'prepare',
    monitorMs: config.monitorMs,
    ...(hasServed && mayRestore && policy !== 'none' && { rollback: policy }),
  };
}

/** Returns the switchover of another attempt, if the predecessor of a failed task is still serving. */
export function repeatSwitchover(draft: Draft, { switchover }: TaskObject): Switchover | undefined {
  const predecessor = switchover && findDesired(draft, switchover);
  return switchover && predecessor && !isSuspended(predecessor.status)
    ? { ...switchover, stage: 'prepare' }
    : undefined;
}

/** A stop-first successor starts on the leader's order, or once its predecessor has been stopped for another reason. */
export const awaitsOrder = (draft: Draft, { switchover }: TaskObject): boolean =>
  switchover?.order === 'stop-first' && findDesired(draft, switchover) !== undefined;

/** Reads the stored row, because a predecessor on standby counts as stopped in the draft. */
function findDesired({ scope }: Draft, { from }: Switchover): TaskObject | undefined {
  const task = scope.view.task(from);
  return task && isWanted(task) && !isFinished(task) ? task : undefined;
}

/** Orders a prepared stop-first successor to take over. */
export function orderSwitch(draft: Draft, successor: Successor, predecessor: TaskObject): void {
  draft.atomically(() => {
    const ordered = draft.setSwitchover(successor, {
      switchover: { ...successor.switchover, stage: 'switch' },
    });
    // Between two nodes the leader passes the replica on: `startReady` waits until the predecessor has stopped.
    if (findReplacedInPlace(successor)) draft.desire(ordered, 'running');
    else draft.desire(predecessor, 'shutdown');
  });
}

/** Stops a task that a running one has superseded. While its node may have to restore it, it is only suspended. */
export function retire(draft: Draft, task: TaskObject, successor: TaskObject): void {
  const { switchover, status } = successor;
  const isFallback =
    switchover?.from === task.id &&
    switchover.rollback !== undefined &&
    task.nodeId === successor.nodeId &&
    status.state === 'running' &&
    status.switchover !== 'passed';
  if (!isFallback) draft.desire(task, 'shutdown');
  else if (switchover.stage === 'prepare')
    draft.setSwitchover(successor, { switchover: { ...switchover, stage: 'switch' } });
}

/** Rolls one replica back to its predecessor, which its node resumes if it is suspended. */
export function keepBack(draft: Draft, failed: TaskObject, predecessor: TaskObject): void {
  const evidence = (failed.status.error ?? 'the task has exited with 0').slice(0, CAUSE_CHARS_MAX);
  const skips = { specVersion: draft.service.specVersion, evidence };
  draft.atomically(() => {
    draft.desire(failed, 'shutdown');
    if (isWanted(predecessor)) draft.setSwitchover(predecessor, { skips });
    else draft.create({ ...placeOf(failed), desiredState: 'ready', like: predecessor, skips });
  });
}

/** Ends or advances each switchover according to its node's reports. Call before all other rules. */
export function settleSwitchovers(draft: Draft): void {
  const outdated = new Outdated(draft);
  for (const id of [...draft.tasks.keys()]) {
    const successor = draft.tasks.get(id);
    if (successor === undefined || !isSuccessor(successor) || !isWanted(successor)) continue;
    const predecessor = draft.tasks.get(successor.switchover.from);
    if (predecessor === undefined) continue;
    const pair = { successor, predecessor, outdated };
    if (!isWanted(predecessor)) settleAfterRetirement(draft, pair);
    else if (isTerminal(successor.status.state)) settleFailure(draft, pair);
    else if (isTerminal(predecessor.status.state)) settleCrash(draft, pair);
    else if (hasYielded(pair)) settleMonitoring(draft, pair);
    else settlePreparation(draft, pair);
  }
}

interface Pair {
  readonly successor: Successor;
  readonly predecessor: TaskObject;
  readonly outdated: Outdated;
}

/** A predecessor can also be suspended because it has yet to resume after an earlier switchover. */
const hasYielded = ({ successor, predecessor }: Pair) =>
  isSuspended(predecessor.status) &&
  (successor.switchover.stage !== 'prepare' || successor.runningAtMs !== undefined);

const hasFailed = ({ successor }: Pair) =>
  hasFailedEarly(successor, successor.switchover.monitorMs);

/** `drains.ts` decides when a task leaves a drained node. */
const isLeavingDrain = (draft: Draft, { successor, predecessor }: Pair) =>
  isDrained(draft.nodeOf(predecessor)) && successor.nodeId !== predecessor.nodeId;

function settlePreparation(draft: Draft, pair: Pair): void {
  const { successor, predecessor, outdated } = pair;
  const { switchover } = successor;
  if (isLeavingDrain(draft, pair)) return;
  const [home, node] = [draft.nodeOf(predecessor), draft.nodeOf(successor)];
  const isAssigned = !isFinished(successor);
  const isCutOff = isDown(home) && isAssigned && isDown(node);
  const isWaiting = switchover.order === 'stop-first' && !hasStarted(successor);
  const isObsolete =
    outdated.has(successor) || !outdated.has(predecessor) || isPaused(draft.service);
  const isMisplaced =
    isAssigned && (node?.spec.availability !== 'active' || (isDown(node) && !isCutOff));
  const isUnneeded = isWaiting && switchover.stage === 'prepare' && (isObsolete || isMisplaced);
  if (isUnneeded || (isDown(home) && !isAssigned)) {
    draft.desire(successor, 'remove');
    return;
  }
  // Other replicas are updated while a node is down, so an order that has not reached it must not apply on its return.
  const task =
    isWaiting && switchover.stage === 'switch' && (isObsolete || isCutOff)
      ? draft.setSwitchover(successor, { switchover: { ...switchover, stage: 'cancel' } })
      : successor;
  if (isCutOff && task.status.state === 'running') draft.setDormant(predecessor, task);
  else if (isCutOff) draft.setDormant(task, predecessor);
  else if (switchover.order === 'stop-first') draft.switchovers.set(task.id, predecessor);
}

function settleMonitoring(draft: Draft, { successor, predecessor }: Pair): void {
  const { rollback } = successor.switchover;
  const isOver = rollback ? successor.status.switchover === 'passed' : hasStarted(successor);
  if (isOver) draft.desire(predecessor, 'shutdown');
  else draft.setDormant(predecessor, successor);
}

/** The predecessor has ended by itself. If it can serve again meanwhile, the successor's download must not delay that. */
function settleCrash(draft: Draft, pair: Pair): void {
  const { successor, predecessor } = pair;
  const mayServe =
    predecessor.status.state !== 'complete' &&
    wasServing(draft, predecessor) &&
    keepAfterExit(draft, predecessor) !== undefined;
  if (mayServe && successor.switchover.stage === 'prepare' && !hasStarted(successor))
    draft.desire(successor, 'remove');
  else if (successor.switchover.order === 'stop-first') draft.desire(predecessor, 'shutdown');
}

function settleFailure(draft: Draft, pair: Pair): void {
  const { successor, predecessor, outdated } = pair;
  const { switchover, status } = successor;
  if (isLeavingDrain(draft, pair)) return;
  const isCancelled = status.state === 'shutdown' && switchover.stage === 'cancel';
  const restores = switchover.rollback !== undefined && hasFailed(pair);
  const isLate = isRolledOut(draft.service);
  if (isCancelled) draft.desire(successor, 'remove');
  else if (restores && outdated.has(successor)) draft.desire(successor, 'shutdown');
  else if (restores && (isLate || isPaused(draft.service) || status.switchover === 'reverted'))
    keepBack(draft, successor, predecessor);
  else if (!restores && (hasYielded(pair) || isTerminal(predecessor.status.state))) {
    draft.desire(predecessor, 'shutdown');
    settleAfterRetirement(draft, pair);
  } else if (!restores && switchover.order === 'start-first') noteLateFailure(draft, pair);
  else if (outdated.has(successor) || isPaused(draft.service)) draft.desire(successor, 'shutdown');
  else awaitVerdict(draft, pair);
}

/** The updater decides whether the failure ends the update. Until then the successor is not restarted. */
function awaitVerdict(draft: Draft, pair: Pair): void {
  const { successor, predecessor } = pair;
  noteLateFailure(draft, pair);
  draft.undecided.set(successor.id, predecessor);
  if (hasYielded(pair)) draft.setDormant(predecessor, successor);
  else if (isDown(draft.nodeOf(predecessor))) draft.setDormant(successor, predecessor);
}

function noteLateFailure(draft: Draft, pair: Pair): void {
  draft.hasLateFailure ||=
    isRolledOut(draft.service) && hasFailed(pair) && !pair.outdated.has(pair.successor);
}

/** The predecessor has been stopped, as for a successor on another node. A late replica then gets a copy of it. */
function settleAfterRetirement(draft: Draft, pair: Pair): void {
  const { successor, predecessor, outdated } = pair;
  if (!hasFailed(pair) || outdated.has(successor) || !isRolledOut(draft.service)) return;
  const isAlone = slotRows(draft).get(keyOf(successor))?.filter(isWanted).length === 1;
  if (successor.switchover.rollback && isAlone && mayCopy(draft, predecessor))
    keepBack(draft, successor, predecessor);
  else noteLateFailure(draft, pair);
}
