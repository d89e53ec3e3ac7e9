import { mkdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { errorCode } from '../../../base/error.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import { type CgroupLayout, type CgroupPlan, cgroupLayoutOf } from '../core/cgroups.ts';

/** The kernel releases a control group shortly after its last process has exited. */
const REMOVE_ATTEMPTS_MAX = 40;
const REMOVE_PAUSE_MS = 25;

export function readCgroupLayout(): CgroupLayout | undefined {
  return cgroupLayoutOf(readOrEmpty('/proc/self/mountinfo'), (folder) =>
    readOrEmpty(join(folder, 'cgroup.controllers')),
  );
}

/** @returns `missing`: options whose limits could not be applied. */
export function createCgroups({ folders, delegations, limits, unsupported }: CgroupPlan) {
  const areCreated = folders.every((folder) =>
    succeeds(() => mkdirSync(folder, { recursive: true })),
  );
  const write = ({ path, value }: { readonly path: string; readonly value: string }) =>
    areCreated && succeeds(() => writeFileSync(path, value, { flag: 'r+' }));
  for (const delegation of delegations) write(delegation);
  const failed = limits.filter((limit) => !write(limit)).map(({ option }) => option);
  return { areCreated, missing: [...new Set([...failed, ...unsupported])] };
}

function succeeds(work: () => unknown): boolean {
  try {
    work();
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
