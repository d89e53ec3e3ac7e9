import { readdirSync, readFileSync } from 'node:fs';
import { attempt } from '../../src/base/attempt.ts';
import { run } from './run.ts';

const TICK_MS = 10;

/** User and system time of a process; 0 after its end. */
export function cpuMsOf(pid: number | undefined): number {
  try {
    const text = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
    return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
  } catch {
    return 0;
  }
}

/** User and system time of all children that this process has waited for. */
export function endedChildrenCpuMs(pid: number | 'self' = 'self'): number {
  const text = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[13]) + Number(fields[14])) * TICK_MS;
}

/** Run time of processes by the scheduler's count, which is finer than ticks; NaN for an empty list. */
export function schedulerNanosOf(pids: readonly number[]): number {
  let nanos = pids.length === 0 ? Number.NaN : 0;
  for (const pid of pids)
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      const text = readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8');
      nanos += Number(text.split(' ')[0] ?? 0);
    }
  return nanos;
}

/** Returns the processor time of processes and their descendants, also of those that they have waited for. */
export function familyCpuMsOf(roots: readonly number[]): number {
  const pids = new Set(roots);
  let ms = 0;
  // The set grows during the iteration.
  for (const pid of pids) {
    ms += attempt(() => schedulerNanosOf([pid]) / 1e6 + endedChildrenCpuMs(pid)) ?? 0;
    for (const child of childrenOf(pid)) pids.add(child);
  }
  return ms;
}

/** Resident memory of processes; one that has ended counts 0. */
export function rssBytesOf(pids: readonly number[]): number {
  let kibibytes = 0;
  for (const pid of pids) {
    try {
      const status = readFileSync(`/proc/${pid}/status`, 'utf8');
      kibibytes += Number(/^VmRSS:\s+(\d+)/m.exec(status)?.[1] ?? 0);
    } catch {
      // The process has ended.
    }
  }
  return kibibytes * 1024;
}

/** Returns the memory of processes, in which a page that N processes share counts 1/N. */
export function pssBytesOf(pids: readonly number[]): number {
  const kibibytes = (pid: number) =>
    Number(/^Pss:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8'))?.[1]);
  return pids.reduce((sum, pid) => sum + kibibytes(pid) * 1024, 0);
}

/** Returns all processes in these network namespaces. */
export function processesIn(namespaces: readonly string[]): number[] {
  return namespaces.flatMap((netns) =>
    run('ip', 'netns', 'pids', netns).split('\n').filter(Boolean).map(Number),
  );
}

/** Busy time of all processors since boot, without steal, which is time of other guests. */
export function busySeconds(): number {
  const [line = ''] = readFileSync('/proc/stat', 'utf8').split('\n');
  const [user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0] = line
    .trim()
    .split(/\s+/)
    .slice(1)
    .map(Number);
  return ((user + nice + system + irq + softirq) * TICK_MS) / 1_000;
}

/** Child processes, by any thread of the parent. */
export function childrenOf(pid: number): readonly number[] {
  try {
    return readdirSync(`/proc/${pid}/task`).flatMap((thread) => {
      const text = readFileSync(`/proc/${pid}/task/${thread}/children`, 'utf8');
      return text.trim().split(' ').filter(Boolean).map(Number);
    });
  } catch {
    return [];
  }
}
