import { setTimeout as delay } from 'node:timers/promises';
import { statOf } from '../../../../base/io/process-stat.ts';
import { listNamespaceMembers, listThreads } from '../../../../base/io/processes.ts';

const POLL_MS = 500;
const IDLE_POLLS = 5;
/** Some servers never rest. */
const POLLS_MAX = 120;
const INITIALIZE_MS_MAX = 24 * 3_600_000;

/** Returns whether a thread in the process's mount namespace runs, or waits for a CPU or for the disk. */
export function isTaskBusy(pid: number): boolean {
  return listNamespaceMembers(pid, 'mnt')
    .flatMap(listThreads)
    .some((thread) => ['R', 'D'].includes(statOf(thread)[0] ?? ''));
}

/** Waits until a server has initialized and opens its port. The time in which it is busy does not count. */
export async function awaitPort(
  isOpen: () => boolean,
  isBusy: () => boolean,
  idleMsMax: number,
  signal: AbortSignal,
): Promise<void> {
  for (let ms = 0, idleMs = 0; ms < INITIALIZE_MS_MAX && idleMs < idleMsMax; ms += POLL_MS) {
    if (isOpen()) return;
    if (!isBusy()) idleMs += POLL_MS;
    await delay(POLL_MS, undefined, { signal });
  }
}

/**
 * A database opens its port before it accepts queries, and on a loaded host no fixed delay covers the gap. So this waits
 * until the task has had nothing to do for two seconds, but at most for a minute.
 */
export async function awaitIdle(isBusy: () => boolean, signal: AbortSignal): Promise<void> {
  for (let polls = 0, idlePolls = 0; polls < POLLS_MAX; polls++) {
    idlePolls = isBusy() ? 0 : idlePolls + 1;
    if (idlePolls === IDLE_POLLS) return;
    await delay(POLL_MS, undefined, { signal });
  }
}
