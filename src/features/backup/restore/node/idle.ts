import { readdirSync, readlinkSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { attempt } from '../../../../base/attempt.js';
import { statOf } from '../../../../base/io/process-stat.js';
import { listPids } from '../../copy/io/processes.js';

const POLL_MS = 500;
const IDLE_POLLS = 5;
/** Some servers never rest. */
const POLLS_MAX = 120;

/** Returns whether a thread in the process's mount namespace runs, or waits for a CPU or for the disk. */
export function isTaskBusy(pid: number): boolean {
  const findNamespace = (one: number) => attempt(() => readlinkSync(`/proc/${one}/ns/mnt`));
  const namespace = findNamespace(pid);
  return listPids()
    .filter((one) => namespace !== undefined && findNamespace(one) === namespace)
    .flatMap((one) => attempt(() => readdirSync(`/proc/${one}/task`)) ?? [])
    .some((thread) => ['R', 'D'].includes(statOf(Number(thread))[0] ?? ''));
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
