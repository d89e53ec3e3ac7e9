import { setTimeout as delay } from 'node:timers/promises';
import { statOf } from '../../../../base/io/process-stat.js';
import { listNamespaceMembers, listThreads } from '../../../../base/io/processes.js';

const POLL_MS = 500;
const IDLE_POLLS = 5;
/** Some servers never rest. */
const POLLS_MAX = 120;

/** Returns whether a thread in the process's mount namespace runs, or waits for a CPU or for the disk. */
export function isTaskBusy(pid: number): boolean {
  return listNamespaceMembers(pid, 'mnt')
    .flatMap(listThreads)
    .some((thread) => ['R', 'D'].includes(statOf(thread)[0] ?? ''));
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
