/**
 * The program that holds the writers stopped. The kernel resumes them when it dies (see `pauseProcess`), and kills it at
 * the time limit. It is separate from the copier because a process that waits for a slow disk cannot die.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { statOf } from '../../../base/io/process-stat.ts';
import { pauseProcess } from '../../../dataplane/io/index.ts';
import type { PauseOrder, PauseState } from './core/messages.ts';
import type { Subtree } from './core/mounts.ts';
import { findWriters, isStopped, locateData } from './io/processes.ts';
import { serveParent } from './io/subprocess.ts';
import { killSelfAfter } from './io/sys.ts';

let data: readonly Subtree[] = [];
let pauseMsMax = 0;
let limit: { readonly startMs: number; cancel(): void } | undefined;
/** A process that somebody else has stopped has no resume function, and stays stopped. */
const stopped = new Map<number, (() => void) | undefined>();

/**
 * Stops parents before their children. A shell or `su` would react to a stopped child, and a parent in vfork(2) cannot
 * stop until its child has run.
 */
async function stopTopDown(pids: readonly number[]): Promise<void> {
  const parents = new Map(pids.map((pid) => [pid, Number(statOf(pid)[1])]));
  while (parents.size > 0) {
    const level = [...parents].flatMap(([pid, parent]) => (parents.has(parent) ? [] : pid));
    for (const pid of level) stopped.set(pid, isStopped(pid) ? undefined : pauseProcess(pid));
    for (const pid of level) {
      while (!isStopped(pid)) await delay(1);
      parents.delete(pid);
    }
  }
}

async function pause(): Promise<void> {
  const running = findWriters(data).filter((pid) => !stopped.has(pid));
  if (running.length === 0) return;
  limit ??= { startMs: performance.now(), cancel: killSelfAfter(pauseMsMax) };
  await stopTopDown(running);
  // They may have forked in the meantime.
  await pause();
}

function resume(): void {
  const escaped = stopped.keys().find((pid) => !isStopped(pid));
  for (const resumeProcess of [...stopped.values()].reverse()) resumeProcess?.();
  limit?.cancel();
  if (escaped !== undefined)
    throw new Error(
      `another program resumed process ${escaped} during the copy: repeat the backup`,
    );
}

serveParent<PauseOrder, PauseState>(async (order) => {
  if (order.kind === 'find') {
    data = order.paths.flatMap(locateData);
    pauseMsMax = order.pauseMsMax;
    return { writers: findWriters(data), pauseMs: 0 };
  }
  if (order.kind === 'pause') await pause();
  else resume();
  const pauseMs = limit === undefined ? 0 : Math.ceil(performance.now() - limit.startMs);
  return { writers: [...stopped.keys()], pauseMs };
});
