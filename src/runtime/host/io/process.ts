import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { startTimeOf } from '../../../base/io/process-stat.js';
import type { TaskProcess } from '../../core/runtime.js';
import { processOf } from '../core/usage.js';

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

export function killProcess({ pid, startTime }: ProcessId): void {
  if (pid <= 1 || startTimeOf(pid) !== startTime) return;
  try {
    process.kill(pid, 'SIGKILL');
  } catch {
    // It exited in the meantime.
  }
}

/** All processes in the PID namespace of `firstPid`, even if they moved to other control groups; oldest first. */
export function processesOf(firstPid: number): readonly TaskProcess[] {
  const namespace = pidNamespaceOf(firstPid);
  if (namespace === undefined) return [];
  const bootSeconds = Number(/^btime (\d+)$/m.exec(readFileSync('/proc/stat', 'utf8'))?.[1] ?? 0);
  const clock = { bootMs: bootSeconds * 1000, ticksPerSecond: TICKS_PER_SECOND };
  const pids = readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => pidNamespaceOf(pid) === namespace)
    .slice(0, PROCESSES_MAX);
  const processes = pids.flatMap((pid) => {
    try {
      const read = (file: string) => readFileSync(`/proc/${pid}/${file}`, 'utf8');
      const files = { stat: read('stat'), status: read('status'), cmdline: read('cmdline') };
      return processOf(pid, files, clock) ?? [];
    } catch {
      // It exited in the meantime.
      return [];
    }
  });
  return processes.sort((a, b) => a.startedAtMs - b.startedAtMs || a.pid - b.pid);
}

function pidNamespaceOf(pid: number): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/ns/pid`);
  } catch {
    return undefined;
  }
}
