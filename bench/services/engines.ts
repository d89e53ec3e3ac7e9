import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { attempt } from '../../src/base/attempt.ts';
import type { LabEngine } from '../../src/lab/engine.ts';
import { childrenOf, cpuMsOf, endedChildrenCpuMs } from '../../test/support/proc.ts';

export function countContainers(engines: readonly LabEngine[]): number {
  return engines.flatMap(({ dir }) => readdirSync(join(dir, 'data/containers'))).length;
}

/** dockerd and its containerd. */
export function listDaemonPids(engine: LabEngine | undefined): readonly number[] {
  const pid = engine?.pid;
  return pid === undefined ? [] : [pid, ...childrenOf(pid)];
}

/**
 * Returns the CPU time of the daemons, and of the commands that they have waited for. It is counted in ticks, because the
 * scheduler's count omits ended threads, and dockerd ends some after their work in another namespace.
 */
export function engineCpuMs(engine: LabEngine | undefined): number {
  return listDaemonPids(engine).reduce(
    (sum, pid) => sum + cpuMsOf(pid) + (attempt(() => endedChildrenCpuMs(pid)) ?? 0),
    0,
  );
}
