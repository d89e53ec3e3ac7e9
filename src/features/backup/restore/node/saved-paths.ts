import { execFile } from 'node:child_process';
import { lstat, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { groupBy } from '../../../../base/collections.ts';

const isDirectory = async (path: string) =>
  (await lstat(path).catch(() => undefined))?.isDirectory() === true;

/**
 * Moves the paths that were saved beside a dump into the directory into which it was loaded. They replace what the
 * loader has created there. This comes after the load, because a database initializes only an empty directory.
 *
 * The service has written both trees, so no link is followed in either. The loader must have stopped.
 */
export async function addSavedPaths(from: string, to: string, paths: readonly string[]) {
  if (!(await isDirectory(from)))
    throw new Error(`the backup lacks ${paths.join(', ')}: choose another with --backup`);
  const lists = paths.map((path) => path.split('/'));
  for (const [name, group] of groupBy(lists, ([first = '']) => first)) {
    const [saved, loaded] = [join(from, name), join(to, name)];
    const below = group.map((names) => names.slice(1).join('/'));
    if (!below.includes('') && (await isDirectory(loaded)))
      await addSavedPaths(saved, loaded, below);
    else {
      await rm(loaded, { recursive: true, force: true });
      // A bind mount may be staged on another filesystem.
      await promisify(execFile)('mv', ['-T', '--', saved, loaded]);
    }
  }
}
