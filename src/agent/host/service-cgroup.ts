/** systemd warns of every process that is in a service's control group when the service starts. */
import { mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { attempt } from '../../base/attempt.js';
import { findServiceCgroup } from '../../data-process/cgroup.js';

const ROOT = '/sys/fs/cgroup';
/** This cgroup is a sibling of `shoal`, which holds the tasks' cgroups and may not contain processes itself. */
const DETACHED = join(ROOT, 'shoal-detached');

/**
 * Moves the processes that outlive the agent, such as supervisors and the proxy, out of the control group of
 * `shoal.service`. They stay on a host without the unified hierarchy.
 */
export function detachFromService(): void {
  const own = findServiceCgroup();
  if (own === undefined) return;
  // A process may have exited, or the hierarchy be another. Only warnings in the journal depend on the result.
  attempt(() => {
    const others = readFileSync(join(ROOT, own, 'cgroup.procs'), 'utf8')
      .split('\n')
      .filter((pid) => Number(pid) > 0 && Number(pid) !== process.pid);
    if (others.length > 0) mkdirSync(DETACHED, { recursive: true });
    for (const pid of others) attempt(() => writeFileSync(join(DETACHED, 'cgroup.procs'), pid));
  });
}

/** Does nothing while the group has processes. */
export function removeDetachedGroup(): void {
  attempt(() => rmdirSync(DETACHED));
}
