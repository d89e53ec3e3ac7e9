import { execFileSync } from 'node:child_process';
import { mkdirSync, statfsSync } from 'node:fs';

/** linux/magic.h has this value. */
const TMPFS_MAGIC = 0x0102_1994;

/** Makes a folder whose files reach no disk. It mounts a tmpfs there unless the folder is on one. */
export function makeMemoryFolder(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o711 });
  if (statfsSync(path).type !== TMPFS_MAGIC)
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'mode=711', 'shoal', path], { stdio: 'pipe' });
}
