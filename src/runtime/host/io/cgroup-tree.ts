import { mkdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { errorCode } from '../../../base/error.js';
import { readOrEmpty } from '../../../base/io/read-or-empty.js';
import { type CgroupLayout, type CgroupPlan, cgroupLayoutOf } from '../core/cgroups.js';

/** The kernel releases a control group shortly after its last process has exited. */
const REMOVE_ATTEMPTS_MAX = 40;
const REMOVE_PAUSE_MS = 25;

export function readCgroupLayout(): CgroupLayout | undefined {
  return cgroupLayoutOf(readOrEmpty('/proc/self/mountinfo'), (folder) =>
    readOrEmpty(join(folder, 'cgroup.controllers')),
  );
}

/** @returns `missing`: options whose limits could not be applied. */
export function createCgroups(plan: CgroupPlan): {
  readonly areCreated: boolean;
  readonly missing: string[];
} {
  try {
    for (const folder of plan.folders) mkdirSync(folder, { recursive: true });
  } catch {
    const missing = [...plan.limits.map(({ option }) => option), ...plan.unsupported];
    return { areCreated: false, missing: [...new Set(missing)] };
  }
  for (const { path, value } of plan.delegations) tryWrite(path, value);
  const failed = plan.limits.filter(({ path, value }) => !tryWrite(path, value));
  const missing = [...failed.map(({ option }) => option), ...plan.unsupported];
  return { areCreated: true, missing: [...new Set(missing)] };
}

function tryWrite(path: string, value: string): boolean {
  try {
    writeFileSync(path, value, { flag: 'r+' });
    return true;
  } catch {
    return false;
  }
}

/** Removes the groups of a task, and their parents if no other task is left. */
export async function removeCgroups(task: string, folders: readonly string[]): Promise<void> {
  const own = folders.filter((folder) => basename(folder) === task);
  for (const folder of own) {
    for (let attempt = 0; !tryRemove(folder) && attempt < REMOVE_ATTEMPTS_MAX; attempt++) {
      await delay(REMOVE_PAUSE_MS);
    }
  }
  for (const folder of folders) if (!own.includes(folder)) tryRemove(folder);
}

/** @returns Whether the folder no longer exists. */
function tryRemove(folder: string): boolean {
  try {
    rmdirSync(folder);
    return true;
  } catch (error) {
    return errorCode(error) === 'ENOENT';
  }
}
