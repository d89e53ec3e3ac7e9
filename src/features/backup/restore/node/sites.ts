/**
 * A site is the file or directory on the host that holds a bind mount or a bound volume. Most are swapped by a rename.
 * A mount point cannot be renamed, and renaming a directory above it would carry the mount away. Such directories stay,
 * and their entries are swapped instead, which needs the restored data on each of the disks.
 */
import { execFile } from 'node:child_process';
import { existsSync, lstatSync } from 'node:fs';
import { mkdir, realpath, rm } from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import { promisify } from 'node:util';
import { cleanPath, isBelow } from '../../../../base/paths.ts';
import { loadSys } from '../../../volumes/storage/sys.ts';
import { LOST_AND_FOUND, readHostMounts } from '../../node/host-mounts.ts';
import { OWN_ENTRY } from '../core/staging.ts';
import { keepReserve } from './reserve.ts';
import type { EntrySwap } from './swaps.ts';

export interface Site {
  /** It leads through no symbolic link, and may not exist. */
  readonly path: string;
  /** The mount points at and below the path, and whether each is writable. */
  readonly mounts: ReadonlyMap<string, boolean>;
}

export const inspect = (path: string) => lstatSync(path, { throwIfNoEntry: false });

async function resolveLinks(path: string): Promise<string> {
  if (existsSync(path)) return realpath(path);
  if (inspect(path))
    throw new Error(`${path} is a symbolic link to a missing path: mount or create that`);
  return join(await resolveLinks(dirname(path)), basename(path));
}

/** @param excluded These mount points count as read-only. */
export async function locateSite(source: string, excluded: readonly string[] = []): Promise<Site> {
  const path = await resolveLinks(cleanPath(source));
  const found = inspect(path);
  const mounts = new Map<string, boolean>();
  if (!found?.isDirectory()) return { path, mounts };
  // A Btrfs subvolume has its own device number, but no entry in the mount table.
  if (found.dev !== inspect(dirname(path))?.dev) mounts.set(path, true);
  for (const [target, { isWritable }] of await readHostMounts())
    if (isBelow(target, path)) mounts.set(target, isWritable && !excluded.includes(target));
  return { path, mounts };
}

/** Across mounts, this is a copy. */
export async function moveTree(from: string, to: string, signal: AbortSignal): Promise<void> {
  const move = async (limited: AbortSignal) => {
    await promisify(execFile)('mv', ['-T', '--', from, to], { signal: limited });
  };
  await keepReserve([dirname(to)], signal, move, { isRecovery: true });
  await (await loadSys()).syncFileSystem(dirname(to));
}

/** Replaces the path `inner` of a restored tree. The service has written that tree, so no link in it is followed. */
export async function graft(from: string, tree: string, inner: string, signal: AbortSignal) {
  let path = tree;
  for (const name of inner.split('/')) {
    if (!inspect(path)?.isDirectory()) {
      await rm(path, { force: true });
      await mkdir(path);
    }
    path = join(path, name);
  }
  await rm(path, { recursive: true, force: true });
  await moveTree(from, path, signal);
}

interface Names {
  /** The directory at the top of each disk in which its data is staged. */
  readonly scratch: string;
  /** Ends the name of each directory that keeps replaced data. */
  readonly suffix: string;
}

/**
 * Moves each part of the staged tree to its disk. That is inside the live data, where a task could redirect the writes
 * with a symbolic link, so the tasks must have stopped. A disk for which the backup has nothing stays as it is.
 *
 * @returns The swaps, parents first, and the mount points that cannot be restored.
 */
export async function spreadOverDisks(site: Site, tree: string, names: Names, signal: AbortSignal) {
  const swaps: EntrySwap[] = [];
  const unrestored: string[] = [];
  const visit = async (from: string, target: string, keptBeside: string) => {
    let [staged, kept] = [from, keptBeside];
    if (site.mounts.has(target)) {
      const scratch = join(target, names.scratch);
      kept = join(target, `.shoal${names.suffix}`);
      if (!isBelow(from, scratch)) {
        staged = join(scratch, 'data');
        await mkdir(scratch, 0o700);
        await moveTree(from, staged, signal);
      }
    }
    const below = site.mounts
      .keys()
      .filter((one) => one !== target && isBelow(one, target))
      .toArray();
    const fixed = new Set(below.flatMap((one) => relative(target, one).split('/', 1)));
    const stays = (name: string) =>
      fixed.has(name) || name === LOST_AND_FOUND || OWN_ENTRY.test(name);
    swaps.push({ staged, target, kept, stays });
    for (const name of fixed) {
      const [saved, live] = [join(staged, name), join(target, name)];
      const areDirectories = [saved, live].every((one) => inspect(one)?.isDirectory());
      if (areDirectories && site.mounts.get(live) !== false)
        await visit(saved, live, join(kept, name));
      else if (inspect(saved)) unrestored.push(live);
    }
  };
  if (!inspect(tree)?.isDirectory())
    throw new Error(`the backup has no directory for ${site.path}: choose another with --backup`);
  await visit(tree, site.path, site.path + names.suffix);
  return { swaps, unrestored };
}
