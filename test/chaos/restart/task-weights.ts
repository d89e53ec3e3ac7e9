import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { attempt } from '../../../src/base/attempt.js';
import { readOrEmpty } from '../../../src/base/io/read-or-empty.js';
import { CGROUP_PARENT, readCgroupLayout } from '../../../src/runtime/host/index.js';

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
  for (const id of taskIds)
    for (const pid of readOrEmpty(join(root, CGROUP_PARENT, id, 'cgroup.procs')).match(/\d+/g) ??
      [])
      attempt(() => writeFileSync(join(root, 'cgroup.procs'), pid));
}
