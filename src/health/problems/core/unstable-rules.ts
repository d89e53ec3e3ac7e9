/**
 * Reports a replica that keeps crashing, but works between its crashes for too long to be a crash loop.
 *
 * Failures in quick succession are one crash, whose cause is that of the first: its successors fail on what it left
 * behind. Crashes form a series while they are at most `CRASH_GAP_MS_MAX` apart. The problem is listed for that same
 * time after the last one, so it cannot end between two crashes of a series.
 */

import { groupBy } from '../../../base/collections.ts';
import { slotName } from '../../../model/service-model.ts';
import { hasCause, isInterruption, type TaskError } from '../../../model/task-causes.ts';
import type { RecordedFailure, ServiceFacts } from './facts.ts';
import { exactly, type Rule, serviceRule } from './rule.ts';
import { createSwarmProblem } from './rule-texts.ts';
import {
  endOf,
  gapOf,
  hasNextVersion,
  isJobTask,
  isMeantToRun,
  type Slot,
  slotsOf,
} from './task-slots.ts';

/** Covers a crash in a nightly job, also when the clocks change. */
const CRASH_GAP_MS_MAX = 26 * 3_600_000;
/** Two crashes may be unrelated, unless both were for lack of memory. */
const CRASHES_MIN = { any: 3, outOfMemory: 2 };
/**
 * Many programs exit when their database is away, so a crash in these minutes around a disruption is expected. A lost
 * node is recorded only after its clients have noticed.
 */
const DISRUPTED_MINUTES = [-1, 0, 1, 2, 3, 4, 5];

type Failure = Pick<RecordedFailure, 'atMs' | 'error'> & TaskError;

const minuteOf = (atMs: number) => Math.floor(atMs / 60_000);
const isOutOfMemory = (failure: Failure) => hasCause(failure, 'outOfMemory');

/**
 * Returns the failures of a slot's present spec since its last successful exit, oldest first. The history supplies those
 * whose tasks the task history limit has removed. It has no specs, so these count only since the service's last change.
 */
function listFailures(service: ServiceFacts, slot: Slot, recorded: readonly RecordedFailure[]) {
  const ids = new Set<string>(slot.map(({ id }) => id));
  const changedAtMs = service.stored?.updatedAtMs ?? 0;
  const removed = recorded.filter(
    ({ taskId, state, atMs }) => state === 'failed' && !ids.has(taskId) && atMs > changedAtMs,
  );
  const kept = slot
    .filter((task) => task.status.state === 'failed' && hasNextVersion(service, slot, task))
    .map((task) => ({
      atMs: endOf(task),
      error: task.status.error ?? task.status.message,
      causes: task.status.causes,
    }));
  const finished = slot.find(({ status }) => status.state === 'complete' && !status.error);
  return [...removed, ...kept]
    .filter((one) => one.atMs > (finished ? endOf(finished) : 0) && !isInterruption(one))
    .sort((a, b) => a.atMs - b.atMs);
}

/** Returns the crashes of the series that is still going on, oldest first. */
function findSeries(crashes: readonly Failure[], nowMs: number): readonly Failure[] {
  const ended = crashes.findLastIndex(
    ({ atMs }, at) => Math.abs((crashes[at + 1]?.atMs ?? nowMs) - atMs) > CRASH_GAP_MS_MAX,
  );
  return crashes.slice(ended + 1);
}

const isUnstable = (series: readonly Failure[]) =>
  series.length >= CRASHES_MIN.any ||
  series.filter(isOutOfMemory).length >= CRASHES_MIN.outOfMemory;

export const unstableTasks: Rule = (context) => {
  const disrupted = new Set(context.disruptionsMs?.map(minuteOf));
  const isExpected = (crash: Failure) =>
    !isOutOfMemory(crash) &&
    DISRUPTED_MINUTES.some((minutes) => disrupted.has(minuteOf(crash.atMs) - minutes));

  return serviceRule((service) => {
    // A worker node has no history.
    if (service.stored === undefined) return undefined;
    const recorded = groupBy(context.taskFailures.get(service.name) ?? [], (one) => one.slotName);
    const unstable = slotsOf(service)
      .filter((slot) => !isJobTask(slot[0]) && isMeantToRun(slot))
      .flatMap((slot) => {
        const [newest] = slot;
        const crashes = listFailures(service, slot, recorded.get(slotName(newest)) ?? [])
          .filter(({ atMs }, at, all) => atMs - (all[at - 1]?.atMs ?? -Infinity) > gapOf(newest))
          .filter((crash) => !isExpected(crash));
        const series = findSeries(crashes, context.atMs);
        const [first, last] = [series[0], series.at(-1)];
        return first && last && isUnstable(series) ? { newest, series, first, last } : [];
      })
      .sort((a, b) => b.last.atMs - a.last.atMs);
    if (unstable[0] === undefined) return undefined;
    const { newest, series, first, last } = unstable[0];
    const { error, causes = [] } = series.findLast(isOutOfMemory) ?? last;
    return {
      ...createSwarmProblem('tasks_unstable', {
        context,
        service,
        // The task that crashed may be gone, and its successor has the same spec.
        task: { ...newest, status: { ...newest.status, state: 'failed', error, causes } },
        count: series.length,
        spanMs: last.atMs - first.atMs,
        agoMs: context.atMs - last.atMs,
        others: unstable.length - 1,
      }),
      nodes: [
        ...new Set(unstable.flatMap((one) => context.nodeById.get(one.newest.nodeId ?? '') ?? [])),
      ],
      since: exactly(context, first.atMs),
    };
  })(context);
};
