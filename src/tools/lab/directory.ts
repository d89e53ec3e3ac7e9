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
import { attempt } from '../../base/attempt.js';

/**
 * The default directory is usually inside the build context of the user's project, where each build would copy the
 * nodes' images and keys. A lab with engines therefore keeps its files here, and its directory is a symbolic link.
 */
const STORAGE_ROOT = '/var/lib/shoal-lab';

const isAbsent = (path: string): boolean => !lstatSync(path, { throwIfNoEntry: false });

/** @returns The topmost parent directory that had to be created. */
export function createLabDir(dir: string, prefix: string, isLinked: boolean): string | undefined {
  const created = mkdirSync(dirname(dir), { recursive: true });
  const storage = join(STORAGE_ROOT, prefix);
  if (isLinked && isAbsent(dir)) symlinkSync(storage, dir);
  mkdirSync(attempt(() => readlinkSync(dir)) === storage ? storage : dir, { recursive: true });
  return created;
}

/** Restores the link of a lab if it has been deleted, for example by `git clean`. */
export function restoreLink(dir: string, prefix: string): void {
  if (existsSync(join(STORAGE_ROOT, prefix))) createLabDir(dir, prefix, true);
}

/** Directories that hold other files of the user stay. @param createdParent The result of `createLabDir`. */
export function removeLabDir(dir: string, prefix: string, createdParent: string | undefined): void {
  const storage = join(STORAGE_ROOT, prefix);
  if (attempt(() => readlinkSync(dir)) === storage) {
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
