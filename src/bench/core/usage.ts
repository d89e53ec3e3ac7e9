/** Parses the kernel's accounting of CPU time. */
import { parseMounts } from '../../base/mountinfo.ts';

/** /proc/stat counts in hundredths of a second. */
const TICK_NS = 1e7;

/**
 * Lists the directories whose CPU quotas apply to a process: its cgroup and the visible ancestors.
 *
 * @param membership The text of /proc/PID/cgroup.
 */
export function listCpuCgroups(membership: string, mountinfo: string): string[] {
  const v1 = /^\d+:(?:[^:\n]*,)?cpu(?:,[^:\n]*)?:(.*)$/m.exec(membership)?.[1];
  const path = v1 ?? /^0::(.*)$/m.exec(membership)?.[1];
  const mount = parseMounts(mountinfo).find(({ type, superOptions }) =>
    v1 === undefined ? type === 'cgroup2' : type === 'cgroup' && superOptions.includes('cpu'),
  );
  if (path === undefined || mount === undefined) return [];
  // A container may have only its own subtree mounted.
  const root = mount.root.split('/').filter(Boolean);
  const names = path.split('/').filter(Boolean);
  if (names.includes('..') || root.some((name, i) => names[i] !== name)) return [];
  const below = names.slice(root.length);
  return Array.from({ length: below.length + 1 }, (_, depth) =>
    [mount.target, ...below.slice(0, depth)].join('/'),
  );
}

/** A thread's time on a CPU and on a run queue. A kernel that does not account them reports zeros. */
export function parseSchedstat(text: string): { runNs: number; waitNs: number } | undefined {
  const [, runNs, waitNs] = /^(\d{1,20}) (\d{1,20}) [1-9]/.exec(text) ?? [];
  return runNs === undefined ? undefined : { runNs: Number(runNs), waitNs: Number(waitNs) };
}

/** @param text A cgroup's `cpu.stat`, of version 1 or 2. */
export function parseThrottledNs(text: string): number {
  const [, unit, value] = /^throttled_(usec|time) (\d{1,20})$/m.exec(text) ?? [];
  return Number(value ?? 0) * (unit === 'usec' ? 1000 : 1);
}

/**
 * A cgroup's quota as a share of one core; `Infinity` if it has none.
 *
 * @param text The quota and the period, as in `cpu.max`.
 */
export function parseQuotaPercent(text: string): number {
  const [, quota, period] = /^(\d{1,20})\s+([1-9]\d{0,19})\s*$/.exec(text) ?? [];
  return quota === undefined ? Infinity : (100 * Number(quota)) / Number(period);
}

/** Each core's softirq time, which is the seventh column of /proc/stat. */
export const parseSoftirqNs = (stat: string): number[] =>
  Array.from(
    stat.matchAll(/^cpu\d+(?: \d+){6} (\d{1,20})/gm),
    ([, ticks]) => TICK_NS * Number(ticks),
  );
