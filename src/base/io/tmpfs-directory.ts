import { execFileSync } from 'node:child_process';
import { mkdirSync, statfsSync } from 'node:fs';
import { dirname } from 'node:path';

/** linux/magic.h has this value. */
const TMPFS_MAGIC = 0x0102_1994;
/** Runs under a lock: the agents of a lab share the folder, and a second mount would hide the files in the first. */
const MOUNT_ONCE = '[ "$(stat -f -c %T "$0")" = tmpfs ] || mount -t tmpfs -o mode=711 shoal "$0"';

/** Makes a folder whose files reach no disk. It mounts a tmpfs there unless the folder is on one. */
export function makeTmpfsDirectory(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o711 });
  if (statfsSync(path).type !== TMPFS_MAGIC)
    execFileSync('flock', [dirname(path), 'sh', '-c', MOUNT_ONCE, path], { stdio: 'pipe' });
}
