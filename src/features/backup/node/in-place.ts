/**
 * Lets restic read sources while their writers run. Each one is mounted into the directory that restic saves, so the
 * snapshot has the same layout as that of a copy. It is not crash-consistent, so the changes during the read are counted.
 */
import { constants, type Stats } from 'node:fs';
import { lstat, mkdir, open, readdir, realpath, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { errorCode } from '../../../base/error.ts';
import { printable } from '../../../base/printable.ts';
import { parseReadError, type ReadError } from '../core/read-errors.ts';
import type { Tree } from '../restic/repository.ts';
import { CHANGE_LIMITS, type Changes, type ReplicaSource } from '../wire/manifest.ts';

/** A file's timestamp can lag behind the clock by a scheduler tick. */
const CLOCK_LAG_MS = 20;
const PATH_CHARS_MAX = 4_096;
const UNEXPLAINED_MAX = 10_000;

export type LiveSource = ReplicaSource & { readonly path: string };

async function unlessGone<Result>(reading: Promise<Result>): Promise<Result | undefined> {
  try {
    return await reading;
  } catch (error) {
    if (['ENOENT', 'ENOTDIR', 'ELOOP'].includes(errorCode(error) ?? '')) return undefined;
    throw error;
  }
}

/**
 * Gives `work` a path that keeps leading to the directory, even if a task replaces that with a symlink. Returns
 * `undefined` if it is no directory anymore.
 */
async function enter<Result>(path: Buffer, work: (stable: string) => Promise<Result>) {
  const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW } = constants;
  await using handle = await unlessGone(open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
  return handle && (await work(`/proc/self/fd/${handle.fd}/`));
}

export class InPlaceRead {
  readonly #sources: readonly LiveSource[];
  readonly #sinceMs = Date.now() - CLOCK_LAG_MS;
  readonly #unexplained: ReadError[] = [];
  #errorCount = 0;

  /** @param sources Their `paths` must exist, and lead through no symbolic link. */
  constructor(sources: readonly LiveSource[]) {
    this.#sources = sources;
  }

  /** Adds the sources to a directory that may hold other entries of the snapshot. */
  async attach(directory: string): Promise<Tree> {
    const root = await realpath(directory);
    const targets = await readdir(root);
    const views = [];
    for (const { name, path, paths } of this.#sources) {
      const target = join(root, name);
      await ((await stat(path)).isDirectory() ? mkdir(target) : writeFile(target, ''));
      views.push({ source: await realpath(path), target });
      targets.push(...(paths?.map((inner) => `${name}/${inner}`) ?? [name]));
    }
    return {
      root,
      targets,
      views,
      onErrorLine: (line) => this.#addError(parseReadError(line, root)),
      checkSkipped: () => this.#checkSkipped(),
    };
  }

  #addError(error: ReadError | undefined): void {
    if (error === undefined) return;
    this.#errorCount++;
    if (!error.hasVanished && this.#unexplained.length <= UNEXPLAINED_MAX)
      this.#unexplained.push(error);
  }

  /** A file may be missing from the snapshot only because it was deleted or replaced. */
  async #checkSkipped(): Promise<void> {
    if (this.#errorCount === 0 || this.#unexplained.length > UNEXPLAINED_MAX)
      throw new Error("restic could not read some files: check the node's disk");
    for (const { path, cause = "check the node's disk" } of this.#unexplained)
      if (!(await this.#wasRemoved(path)))
        throw new Error(`restic could not read ${JSON.stringify(path)}: ${cause}`);
  }

  async #wasRemoved(path: string): Promise<boolean> {
    const [name, ...inner] = path.split('/');
    const source = this.#sources.find((one) => one.name === name);
    // JSON cannot carry a name that is not UTF-8, so such a file would seem to be gone.
    if (source === undefined || inner.length === 0 || path.includes('\ufffd')) return false;
    const stats = await unlessGone(lstat(join(source.path, ...inner)));
    return stats === undefined || stats.birthtimeMs >= this.#sinceMs;
  }

  /** Call this after the read. The size counts a file with several hard links once, as a restore writes it. */
  async survey(signal: AbortSignal): Promise<{ bytes: number; changes: Changes }> {
    const linked = new Set<string>();
    const examples = { files: [] as string[], directories: [] as string[] };
    let [bytes, count] = [0, 0];
    const visit = async (path: Buffer, shown: string, stats: Stats | undefined): Promise<void> => {
      signal.throwIfAborted();
      if (stats === undefined || stats.isSocket()) return;
      if (stats.ctimeMs >= this.#sinceMs) {
        count++;
        const list = stats.isDirectory() ? examples.directories : examples.files;
        if (list.length < CHANGE_LIMITS.examples)
          list.push(printable(shown).slice(0, CHANGE_LIMITS.pathChars));
      }
      const key = `${stats.dev}-${stats.ino}`;
      if (stats.isFile() && !linked.has(key)) {
        bytes += stats.size;
        if (stats.nlink > 1) linked.add(key);
      }
      // restic cannot open a longer path either. This bounds the open directories.
      if (!stats.isDirectory() || shown.length > PATH_CHARS_MAX) return;
      await enter(path, async (stable) => {
        for (const name of (await unlessGone(readdir(stable, 'buffer'))) ?? []) {
          const child = Buffer.concat([Buffer.from(stable), name]);
          await visit(child, `${shown}/${name}`, await unlessGone(lstat(child)));
        }
      });
    };
    /** Resolves to whether the names lead to a file. */
    const visitBelow = async (
      path: string,
      [name, ...rest]: string[],
      shown: string,
    ): Promise<boolean | undefined> => {
      if (name) return enter(Buffer.from(path), (stable) => visitBelow(stable + name, rest, shown));
      const stats = await unlessGone(lstat(path));
      await visit(Buffer.from(path), shown, stats);
      return stats !== undefined;
    };
    for (const { path, source, target = source, paths = [''] } of this.#sources)
      for (const inner of paths)
        if (!(await visitBelow(await realpath(path), inner.split('/'), join(target, inner))))
          throw new Error(`${join(target, inner)} was removed during the backup: repeat it`);
    const shown = [...examples.files, ...examples.directories].slice(0, CHANGE_LIMITS.examples);
    return { bytes, changes: { count, examples: shown } };
  }
}
