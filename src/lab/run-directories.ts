/**
 * Creates and removes the runtime directories of lab nodes and engines.
 *
 * They hold secrets, so their common parent is on a tmpfs. It must be mounted before any engine starts, because an
 * engine's mount namespace may not see later mounts. All labs share the parent and the last one removes it, so both
 * operations hold a lock on /run.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { attempt } from '../base/attempt.ts';
import { LAB_RUN_ROOT, SERVICE_RUN_DIR } from '../base/io/run-directory.ts';
import { isMountPoint, unmountSharedTmpfs } from '../base/io/tmpfs-directory.ts';

const CREATE = `umask 022; mkdir -p "$0"
[ "$(stat -f -c %T "$0")" = tmpfs ] || mount -t tmpfs -o mode=755 shoal-lab "$0"
mkdir -p "$1"`;
/** Compares devices, because `mountpoint` also reports a mount that a private /run hides. */
const REMOVE_IF_EMPTY = `[ -d "$0" ] && [ -z "$(ls -A "$0")" ] || exit 0
[ "$(stat -c %d "$0")" = "$(stat -c %d "$0/..")" ] || umount -l "$0"
rmdir --ignore-fail-on-non-empty "$0"`;

function runLocked(script: string, ...args: readonly string[]): void {
  execFileSync('flock', ['/run', 'sh', '-ec', script, LAB_RUN_ROOT, ...args], { stdio: 'pipe' });
}

/** @param path A direct child of `LAB_RUN_ROOT`. */
export function createRunDir(path: string): void {
  if (!existsSync(path)) runLocked(CREATE, path);
}

export function removeRunDirs(paths: readonly string[]): void {
  const existing = paths.filter((path) => existsSync(path));
  for (const path of existing) rmSync(path, { recursive: true, force: true, maxRetries: 5 });
  if (existing.length > 0) runLocked(REMOVE_IF_EMPTY);
}

/**
 * Unmounts what no lab or agent uses any more: the parent, if an interrupted command has left it empty, and the mounts
 * that nodes without a runtime directory of their own have made in that of the service.
 */
export function removeUnusedMounts(): void {
  if (process.getuid?.() !== 0) return;
  if (isMountPoint(LAB_RUN_ROOT) && attempt(() => readdirSync(LAB_RUN_ROOT))?.length === 0)
    runLocked(REMOVE_IF_EMPTY);
  unmountSharedTmpfs(SERVICE_RUN_DIR);
}
