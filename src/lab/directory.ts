/** Creates and removes the directory of a lab. */
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readlinkSync,
  rmdirSync,
  symlinkSync,
  unlinkSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { attempt } from '../base/attempt.ts';

/**
 * The default directory is usually inside the build context of the user's project, where each build would copy the
 * nodes' images and keys. A lab with engines therefore keeps its files here, and its directory is a symbolic link.
 */
const STORAGE_ROOT = '/var/lib/shoal-lab';

const isAbsent = (path: string): boolean => !lstatSync(path, { throwIfNoEntry: false });

/** Returns the directory that holds a lab's files. Nodes use this path, so they survive a move or deletion of the link. */
export function findStorage(dir: string, prefix: string, isLinked = false): string {
  const storage = join(STORAGE_ROOT, prefix);
  return (isLinked && isAbsent(dir)) || attempt(() => readlinkSync(dir)) === storage
    ? storage
    : dir;
}

/** @returns The topmost parent of `dir` that had to be created. */
export function createLabDir(dir: string, storage: string): string | undefined {
  const created = mkdirSync(dirname(dir), { recursive: true });
  mkdirSync(storage, { recursive: true });
  if (isAbsent(dir)) symlinkSync(storage, dir);
  return created;
}

/** Restores a link that was deleted, for example by `git clean`, and deletes one whose lab no longer exists. */
export function repairLink(dir: string, prefix: string): void {
  const target = attempt(() => readlinkSync(dir));
  if (target !== undefined && dirname(target) === STORAGE_ROOT && !existsSync(target))
    unlinkSync(dir);
  const storage = join(STORAGE_ROOT, prefix);
  if (existsSync(storage)) createLabDir(dir, storage);
}

/** Directories that hold other files of the user stay. @param createdParent The result of `createLabDir`. */
export function removeLabDir(dir: string, prefix: string, createdParent: string | undefined): void {
  const storage = findStorage(dir, prefix);
  if (storage !== dir) {
    attempt(() => rmdirSync(storage));
    if (!existsSync(storage)) unlinkSync(dir);
    attempt(() => rmdirSync(STORAGE_ROOT));
  } else attempt(() => rmdirSync(dir));
  for (
    let path = dirname(dir);
    createdParent && path.startsWith(createdParent);
    path = dirname(path)
  )
    attempt(() => rmdirSync(path));
}
