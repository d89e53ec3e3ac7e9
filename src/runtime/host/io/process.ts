import { readFileSync } from 'node:fs';
import { attempt } from '../../../base/attempt.ts';
import { startTimeOf, statOf } from '../../../base/io/process-stat.ts';
import { listNamespaceMembers } from '../../../base/io/processes.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import type { TaskProcess, TaskStats } from '../../core/runtime.ts';
import { processOf } from '../core/usage.ts';

/** `USER_HZ`, the same on every Linux that Node supports. */
const TICKS_PER_SECOND = 100;
/** Processes listed for one task. */
const PROCESSES_MAX = 5000;

/** Identifies a process even after its PID is reused. */
export interface ProcessId {
  readonly pid: number;
  /** Clock ticks since boot. */
  readonly startTime: string;
}

/** Does nothing if the process has exited. */
export function killProcess(
  { pid, startTime }: ProcessId,
  signal: number | string = 'SIGKILL',
): void {
  if (pid > 1 && startTimeOf(pid) === startTime) attempt(() => process.kill(pid, signal));
}

/** All processes in the PID namespace of `firstPid`, even if they moved to other control groups; oldest first. */
export function processesOf(firstPid: number): readonly TaskProcess[] {
  const bootSeconds = Number(/^btime (\d+)$/m.exec(readFileSync('/proc/stat', 'utf8'))?.[1] ?? 0);
  const clock = { bootMs: bootSeconds * 1000, ticksPerSecond: TICKS_PER_SECOND };
  const processes = pidsBeside(firstPid).flatMap((pid) => {
    const read = (file: string) => readOrEmpty(`/proc/${pid}/${file}`);
    const files = { stat: read('stat'), status: read('status'), cmdline: read('cmdline') };
    return processOf(pid, files, clock) ?? [];
  });
  return processes.sort((a, b) => a.startedAtMs - b.startedAtMs || a.pid - b.pid);
}

/**
 * Adds up the processes of a task that has no control group. Processes that have ended count through their parents,
 * and shared pages count once for each process.
 */
export function usageOfProcesses(firstPid: number): Pick<TaskStats, 'cpuNs' | 'memoryBytes'> {
  let [ticks, kibibytes] = [0, 0];
  for (const pid of pidsBeside(firstPid)) {
    // These fields are utime, stime, cutime and cstime.
    for (const field of statOf(pid).slice(11, 15)) ticks += Number(field);
    kibibytes += Number(/^VmRSS:\s+(\d+)/m.exec(readOrEmpty(`/proc/${pid}/status`))?.[1] ?? 0);
  }
  return { cpuNs: BigInt(ticks) * BigInt(1e9 / TICKS_PER_SECOND), memoryBytes: kibibytes * 1024 };
}

const pidsBeside = (firstPid: number) =>
  listNamespaceMembers(firstPid, 'pid').slice(0, PROCESSES_MAX);
