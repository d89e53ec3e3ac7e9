/** The scheduler's count of the time of each thread in a lab's nodes. */
import { readdirSync, readFileSync } from 'node:fs';
import { attempt } from '../../src/base/attempt.ts';
import type { Costs } from './programs.ts';

/** The threads of V8 and libuv stay below this share of a load's duration, once the code is compiled. */
const BUSY_SHARE_MIN = 0.05;

/** Nanoseconds by the thread's folder in /proc. */
export type ThreadTimes = ReadonlyMap<string, number>;

export const listThreads = (pids: readonly number[]): string[] =>
  pids.flatMap((pid) =>
    (attempt(() => readdirSync(`/proc/${pid}/task`)) ?? []).map((id) => `/proc/${pid}/task/${id}`),
  );

export const readThreads = (threads: readonly string[]): ThreadTimes =>
  new Map(
    threads.map((thread) => [
      thread,
      Number.parseInt(attempt(() => readFileSync(`${thread}/schedstat`, 'utf8')) ?? '0', 10),
    ]),
  );

const isMain = (thread: string) => /^\/proc\/(\d+)\/task\/\1$/.test(thread);

/** Returns the threads that have worked for a load of this duration. */
export function findBusyThreads(before: ThreadTimes, after: ThreadTimes, loadMs: number): string[] {
  return [...after.keys()].filter(
    (thread) =>
      (after.get(thread) ?? 0) - (before.get(thread) ?? 0) >= loadMs * 1e6 * BUSY_SHARE_MIN,
  );
}

/** No release names its threads. A packet thread is a busy one that is not the first of its process. */
export function sumThreads(before: ThreadTimes, after: ThreadTimes, units: number): Costs {
  const costs: Costs = {};
  for (const [thread, nanos] of after) {
    const name = isMain(thread) ? 'main threads' : 'packet threads';
    costs[name] = (costs[name] ?? 0) + (nanos - (before.get(thread) ?? nanos)) / units;
  }
  return costs;
}
