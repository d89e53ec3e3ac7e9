/** Finds out which files a backup has beside its dump, and how much data the dump replaces. */
import { lstat, opendir } from 'node:fs/promises';
import { join } from 'node:path';
import { sumOf } from '../../../base/collections.ts';
import { cleanPath } from '../../../base/paths.ts';
import type { DumpReport } from '../../../model/backup/state.ts';
import { REPORT_LIMITS, type ReplicaSource } from '../wire/manifest.ts';

/** Bounds the walk of each source. The sizes are then lower bounds. */
const ENTRIES_MAX = 50_000;
/** These files mark the data directory of PostgreSQL, of MySQL or MariaDB, and of MongoDB. */
const SERVER_FILES = ['PG_VERSION', 'ibdata1', 'WiredTiger'];

/** A source's directory on this node, if it exists. */
type Located = ReplicaSource & { readonly path: string | undefined };

const inspect = (path: string) => lstat(path).catch(() => undefined);

/** A symbolic link is copied without the data to which it leads. */
async function isPresent(root: string, path: string): Promise<boolean> {
  let current = root;
  for (const name of path.split('/')) {
    current = join(current, name);
    if ((await inspect(current))?.isSymbolicLink() !== false) return false;
  }
  return true;
}

/**
 * Returns the sources with only those of their `paths` that the copy below `root` has.
 *
 * @param live The directories of the sources that are read in place, by name.
 */
export async function keepCopiedPaths(
  root: string,
  sources: readonly ReplicaSource[],
  live: ReadonlyMap<string, string> = new Map(),
): Promise<ReplicaSource[]> {
  const kept = [];
  for (const { paths: wanted = [], ...source } of sources) {
    const paths = [];
    const directory = live.get(source.name) ?? join(root, source.name);
    for (const path of wanted) if (await isPresent(directory, path)) paths.push(path);
    kept.push({ ...source, ...(paths.length > 0 && { paths }) });
  }
  return kept;
}

/** Best effort: the service keeps running, so a directory may vanish. */
async function listNames(directory: string, countMax: number): Promise<string[]> {
  const names: string[] = [];
  try {
    for await (const { name } of await opendir(directory)) if (names.push(name) >= countMax) break;
  } catch {
    return names;
  }
  return names;
}

/** Walks breadth first, so that one directory with many files does not hide the others. */
async function measure(root: string, skipped: ReadonlySet<string>, signal: AbortSignal) {
  const bytesByTop = new Map<string, number>();
  let serverBytes = 0;
  const queue = [{ path: root, top: '', isServer: false }];
  for (const { path, top, isServer } of queue) {
    signal.throwIfAborted();
    const stats = skipped.has(path) ? undefined : await inspect(path);
    if (stats?.isFile()) {
      const bytes = Math.min(stats.size, stats.blocks * 512);
      bytesByTop.set(top, (bytesByTop.get(top) ?? 0) + bytes);
      if (isServer) serverBytes += bytes;
    } else if (stats && (stats.isDirectory() || path === root) && queue.length < ENTRIES_MAX) {
      const names = await listNames(path, ENTRIES_MAX - queue.length);
      const hasServer = isServer || SERVER_FILES.some((name) => names.includes(name));
      for (const name of names)
        queue.push({ path: join(path, name), top: top || name, isServer: hasServer });
    }
  }
  return { bytesByTop, serverBytes };
}

const listCopied = ({ isCopied, paths = [] }: ReplicaSource, root: string) =>
  isCopied ? [root] : paths.map((path) => `${root}/${path}`);

export async function reportDump(
  bytes: number,
  sources: readonly Located[],
  signal: AbortSignal,
): Promise<DumpReport> {
  const skipped = new Set(
    sources.flatMap((one) => (one.path ? listCopied(one, cleanPath(one.path)) : [])),
  );
  const entries = [];
  let serverBytes = 0;
  for (const { path, source, target = source } of sources) {
    if (path === undefined) continue;
    const measured = await measure(cleanPath(path), skipped, signal);
    serverBytes += measured.serverBytes;
    for (const [top, size] of measured.bytesByTop) entries.push({ path: join(target, top), size });
  }
  const limit = (paths: readonly string[], count: number) =>
    paths.filter((path) => path.length <= REPORT_LIMITS.pathChars).slice(0, count);
  const copied = sources.flatMap((one) => listCopied(one, one.name));
  const largest = entries.sort((a, b) => b.size - a.size).map(({ path }) => path);
  return {
    bytes,
    copied: limit(copied, REPORT_LIMITS.copied),
    replacedBytes: sumOf(entries, ({ size }) => size),
    serverBytes,
    largest: limit(largest, REPORT_LIMITS.largest),
  };
}
