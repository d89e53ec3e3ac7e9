/**
 * Places the processes that outlive the agent in systemd units (ADR 92).
 *
 *   shoal-network.scope    data processes and their standbys, with a higher CPU weight than tasks
 *   shoal-detached.scope   all others, such as supervisors, once their agent has stopped. systemd would otherwise
 *                          report each as left over when the service starts again.
 *
 * A scope adopts running processes, so they keep the sandboxing that they have inherited from the agent. They would
 * escape the settings of the service's cgroup, however. If the operator has made any, all stay in `shoal.service`.
 */

import { accessSync, constants, writeFileSync } from 'node:fs';
import { getPriority } from 'node:os';
import { join } from 'node:path';
import { errorCode, errorMessage } from '../../base/error.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import type { Logger } from '../../base/logger.ts';
import { findUnitCgroup, readCgroupSettings, type Scope, withScope } from './units.ts';

const MOUNT = '/sys/fs/cgroup';
const NETWORK: Scope = {
  unit: 'shoal-network.scope',
  // Roughly the weight of nice -10.
  properties: ['Description=Shoal data process', 'CPUWeight=1000'],
};
const DETACHED: Scope = {
  unit: 'shoal-detached.scope',
  properties: ['Description=Shoal task supervisors'],
};
const MOVE_ROUNDS_MAX = 4;

/** Moves the data processes to their scope, or back to the service. */
export function placeDataProcesses(listPids: () => number[], log: Logger): Promise<void> {
  return inService(log, async (service, settings) => {
    if (settings.length > 0) {
      log.info({ settings }, 'data process stays in shoal.service');
      const scopes = await Promise.all([NETWORK.unit, DETACHED.unit].map(findUnitCgroup));
      const sources = scopes.filter((cgroup) => cgroup !== undefined);
      moveProcesses(() => [...listPids(), ...sources.flatMap(listMembers)], service);
    } else await moveToScope(listPids, NETWORK);
  });
}

/** Moves the processes that a stopping agent leaves behind out of the service. */
export function detachFromService(log: Logger): Promise<void> {
  return inService(log, async (service, settings) => {
    if (settings.length > 0) return;
    await moveToScope(() => listMembers(service).filter((pid) => pid !== process.pid), DETACHED);
  });
}

/**
 * Calls `place` with the service's cgroup and the operator's settings for it. Does nothing outside `shoal.service`, with
 * cgroup v1, or with `ProtectControlGroups`. A failure is logged, and leaves the processes where they are.
 */
async function inService(
  log: Logger,
  place: (service: string, settings: readonly string[]) => Promise<void>,
): Promise<void> {
  const service = /^0::(.*\/shoal\.service)$/m.exec(readOrEmpty('/proc/self/cgroup'))?.[1];
  if (service === undefined || !isHierarchyWritable()) return;
  try {
    const slices = service.split('/').filter((name) => name.endsWith('.slice'));
    const settings = await readCgroupSettings([...slices, 'shoal.service']);
    await place(service, getPriority() > 0 ? [...settings, 'Nice of shoal.service'] : settings);
  } catch (error) {
    log.warn({ error: errorMessage(error) }, 'moving processes between systemd units failed');
  }
}

function isHierarchyWritable(): boolean {
  try {
    accessSync(join(MOUNT, 'cgroup.procs'), constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Omits the processes of other PID namespaces, which are listed as 0. */
function listMembers(cgroup: string): number[] {
  const lines = readOrEmpty(join(MOUNT, cgroup, 'cgroup.procs')).split('\n');
  return lines.map(Number).filter((pid) => pid > 0);
}

async function moveToScope(listPids: () => number[], scope: Scope): Promise<void> {
  if (listPids().length > 0) await withScope(scope, (cgroup) => moveProcesses(listPids, cgroup));
}

/** Lists the processes again after each round, because one may have forked just before it was moved. */
function moveProcesses(listPids: () => number[], cgroup: string): void {
  const moved = new Set(listMembers(cgroup));
  for (let round = 0; round < MOVE_ROUNDS_MAX; round++) {
    const pids = listPids().filter((pid) => !moved.has(pid));
    if (pids.length === 0) return;
    for (const pid of pids) {
      moved.add(pid);
      try {
        writeFileSync(join(MOUNT, cgroup, 'cgroup.procs'), String(pid));
      } catch (error) {
        if (errorCode(error) !== 'ESRCH') throw error;
      }
    }
  }
}
