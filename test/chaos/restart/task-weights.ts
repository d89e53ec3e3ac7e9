import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { attempt } from '../../../src/base/attempt.ts';
import { readOrEmpty } from '../../../src/base/io/read-or-empty.ts';
import { applyPriority } from '../../../src/data-process/priority.ts';
import { CGROUP_PARENT, readCgroupLayout } from '../../../src/runtime/host/index.ts';

/**
 * Gives each host task the same CPU weight as each load generator.
 *
 * All nodes of a lab put their tasks below one cgroup. If the lab runs in the root `cpu` cgroup, every client and agent
 * weighs as much as all those tasks together. The servers then get about 1 % of a core each, and the run measures
 * their backlog instead of the network's. Only cgroup v1 can move a process for one controller alone.
 */
export function equalizeTaskWeights(taskIds: readonly string[]): void {
  const root = readCgroupLayout()?.folders.get('cpu');
  const isInRoot = /^\d+:cpu(,cpuacct)?:\/$/m.test(readOrEmpty('/proc/self/cgroup'));
  if (root === undefined || !isInRoot) return;
  for (const pid of taskIds.flatMap(listTaskPids))
    attempt(() => writeFileSync(join(root, 'cgroup.procs'), String(pid)));
}

/**
 * Gives a process at either end of a timed stream the priority of the data processes.
 *
 * A gap includes the time that the stream's ends wait for a CPU. Each of the lab's data processes has nine times the
 * default weight, so on saturated cores the ends would fall behind and report their own backlog. The agents and the HTTP
 * load keep their priority.
 *
 * @param pid Must have its own session.
 */
export function prioritizeProbe(pid: number): void {
  applyPriority(pid, 'serving');
}

/** Returns nothing after `equalizeTaskWeights` has moved the task. */
export function listTaskPids(taskId: string): number[] {
  const root = readCgroupLayout()?.folders.get('cpu');
  if (root === undefined) return [];
  const procs = readOrEmpty(join(root, CGROUP_PARENT, taskId, 'cgroup.procs'));
  return (procs.match(/\d+/g) ?? []).map(Number);
}
