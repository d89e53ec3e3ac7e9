import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { LabEngine } from '../../src/tools/lab/engine.js';
import { childrenOf } from '../../test/support/proc.js';

export function countContainers(engines: readonly LabEngine[]): number {
  return engines.flatMap(({ dir }) => readdirSync(join(dir, 'data/containers'))).length;
}

/** dockerd and its containerd. */
export function listDaemonPids(engine: LabEngine | undefined): readonly number[] {
  const pid = engine?.pid;
  return pid === undefined ? [] : [pid, ...childrenOf(pid)];
}
