/** Directories whose files never reach a disk. They need a mount only where /run is not a tmpfs. */
import { execFileSync, spawnSync } from 'node:child_process';
import { closeSync, mkdirSync, openSync, readdirSync, statfsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { attempt } from '../attempt.ts';

/** linux/magic.h has this value. */
const TMPFS_MAGIC = 0x0102_1994;
/** Runs under a lock: the agents of a lab share the folder, and a second mount would hide the files in the first. */
const MOUNT_ONCE = '[ "$(stat -f -c %T "$0")" = tmpfs ] || mount -t tmpfs -o mode=711 shoal "$0"';
const MOUNT_ATTEMPTS_MAX = 3;

const isOnTmpfs = (path: string): boolean => statfsSync(path).type === TMPFS_MAGIC;

/** Whether `path` is on another device than its parent. The mount table would also list mounts that are hidden. */
export const isMountPoint = (path: string): boolean =>
  attempt(() => statSync(path).dev !== statSync(dirname(path)).dev) === true;

/** Makes a folder whose files reach no disk. It mounts a tmpfs there unless the folder is on one. */
export function makeTmpfsDirectory(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o711 });
  if (!isOnTmpfs(path))
    execFileSync('flock', [dirname(path), 'sh', '-c', MOUNT_ONCE, path], { stdio: 'pipe' });
}

/** The open descriptor of each shared mount that this process has used. */
const held = new Map<string, number>();

/**
 * Like `makeTmpfsDirectory`, for a direct child of the runtime directory that has one subdirectory for each agent.
 * This process keeps the mount open, so the kernel refuses to unmount it for another agent's cleanup. Secrets that are
 * written afterwards would otherwise reach the disk.
 */
export function holdSharedTmpfs(path: string): void {
  if (held.has(path) && isMountPoint(path)) return;
  release(path);
  for (let count = 0; count < MOUNT_ATTEMPTS_MAX; count++) {
    makeTmpfsDirectory(path);
    if (isOnTmpfs(dirname(path))) return;
    const fd = openSync(path, 'r');
    held.set(path, fd);
    // It may have been unmounted just before it was opened.
    if (isOnTmpfs(`/proc/self/fd/${fd}`)) return;
    release(path);
  }
  throw new Error(`the tmpfs at ${path} does not stay mounted`);
}

function release(path: string): void {
  const fd = held.get(path);
  if (fd !== undefined) closeSync(fd);
  held.delete(path);
}

/**
 * Unmounts each shared tmpfs in `runDir` in which no agent has files, unless another process holds it. Best effort.
 * The mount points stay: removing one would also detach its mounts in other mount namespaces.
 */
export function unmountSharedTmpfs(runDir: string): void {
  if (attempt(() => isOnTmpfs(runDir)) !== false) return;
  for (const name of attempt(() => readdirSync(runDir)) ?? []) {
    const path = join(runDir, name);
    const isUnused = () =>
      isOnTmpfs(path) &&
      readdirSync(path).every((agent) => readdirSync(join(path, agent)).length === 0);
    if (!isMountPoint(path) || !attempt(isUnused)) continue;
    release(path);
    spawnSync('umount', [path]);
  }
}
