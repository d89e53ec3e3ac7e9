/** Tells whether a task that is not ready is visibly working: computing, transferring data or logging. */
import { setTimeout as delay } from 'node:timers/promises';
import { waitAtMost } from '../../base/io/wait-at-most.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import type { Runtime } from '../../runtime/index.ts';
import { taskTraffic } from './usage-counters.ts';

const WINDOW_MS = 3000;
const RUNTIME_MS_MAX = 5000;
/** An idle JVM or a retry loop stays below these rates. */
const BUSY = { cpuShare: 0.03, bytesPerSecond: 4096 };

/**
 * Observes the task for a few seconds, during which the caller must not probe it.
 *
 * @param logAgeMs Log lines up to this age at the start of the observation count too.
 */
export async function isTaskWorking(
  runtime: Pick<Runtime, 'stats' | 'logs'>,
  id: TaskId,
  pid: number,
  logAgeMs: number,
): Promise<boolean> {
  const sinceMs = Date.now() - logAgeMs;
  const orUnknown = <Value>(read: Promise<Value> | undefined) =>
    read && waitAtMost(RUNTIME_MS_MAX, read).catch(() => undefined);
  const readCounters = async () => {
    const { rxBytes = 0, txBytes = 0 } = taskTraffic(pid);
    const stats = await orUnknown(runtime.stats?.(id));
    return { cpuMs: Number(stats?.cpuNs ?? Number.NaN) / 1e6, bytes: rxBytes + txBytes };
  };
  const hasLogged = async () => {
    const range = { stdout: true, stderr: true, follow: false, tail: 1 };
    for await (const records of runtime.logs(id, range, AbortSignal.timeout(RUNTIME_MS_MAX)))
      if (records.some(({ atNs }) => Number(atNs) / 1e6 >= sinceMs)) return true;
    return false;
  };
  const before = await readCounters();
  await delay(WINDOW_MS);
  const after = await readCounters();
  return (
    after.cpuMs - before.cpuMs >= BUSY.cpuShare * WINDOW_MS ||
    after.bytes - before.bytes >= (BUSY.bytesPerSecond * WINDOW_MS) / 1000 ||
    (await orUnknown(hasLogged())) === true
  );
}
