import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { chmod, chown, mkdir, readdir, realpath, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { isBelow } from '../../../../base/paths.ts';
import { isEmptyFolder, type VolumeStore } from '../../../volumes/storage/stores.ts';
import { loadSys } from '../../../volumes/storage/sys.ts';
import { DUMP_FILE } from '../../wire/manifest.ts';
import { isBind, nameStaged, nameWorkspace, trimSlashes } from '../core/staging.ts';
import type { RestoreJob } from '../wire/requests.ts';
import {
  type Assembly,
  assembleSites,
  type Destination,
  locateDestinations,
  nameScratch,
} from './destinations.ts';
import type { Place } from './journal.ts';
import { findDumpCopies, hasData, rewriteDumpCopies } from './loaded-files.ts';
import { keepReserve } from './reserve.ts';
import { addSavedPaths } from './saved-paths.ts';
import { inspect, moveTree } from './sites.ts';
import { Swaps } from './swaps.ts';

/** Leaves room for a suffix within a file name's 255 bytes. */
const NAME_CHARS_MAX = 200;
const BY_HAND = 'restore with --scratch, and copy the files into place';

const run = promisify(execFile);
const explainMissing = (source: string) =>
  new Error(`the backup lacks ${source}: choose another with --backup`);

type Writer = (path: string, signal: AbortSignal) => Promise<void>;
/** With `names`, it writes only those top-level entries of the backup. */
export type Extractor = (
  path: string,
  signal: AbortSignal,
  names?: readonly string[],
) => Promise<void>;
type Job = Omit<RestoreJob, 'access' | 'dataSnapshot'>;

/** The files of one restore on this node. Only `install` and `undo` touch live data, and they delete none. */
export class Workspace {
  readonly #store: VolumeStore;
  readonly #job: Job;
  readonly #suffix: string;
  readonly #swaps: Swaps;
  #assembly: Assembly | undefined;

  constructor(store: VolumeStore, job: Job) {
    this.#store = store;
    this.#job = job;
    this.#swaps = new Swaps(store);
    this.#suffix = `${new Date().toISOString().replace(/[-:]|\.\d+Z$/g, '')}-${job.attempt.slice(0, 4)}`;
  }

  /** The download is a volume, so that it is on the volumes' filesystem. */
  #openDownload(): Promise<string> {
    return this.#store.create(nameStaged(this.#job, ''), {});
  }

  async #locateDestinations(): Promise<Destination[]> {
    return locateDestinations(this.#job, await this.#store.list());
  }

  async #locateDump(): Promise<string> {
    return join(await this.#openDownload(), DUMP_FILE);
  }

  /**
   * A bind mount on another disk may be larger than the volumes' disk, so it is downloaded beside its source.
   *
   * @returns Those directories, by the source's name.
   */
  async #openOtherDisks(
    download: string,
    sources: readonly Destination[],
  ): Promise<Map<string, string>> {
    const job = this.#job;
    const directories = new Map<string, string>();
    for (const { name, staged, isCopied } of sources) {
      if (!isBind(staged)) continue;
      await mkdir(dirname(staged), { recursive: true });
      const isSameDisk = (await stat(dirname(staged))).dev === (await stat(download)).dev;
      if (isSameDisk || (job.isDump && !isCopied)) continue;
      await mkdir(`${staged}.part`, 0o700);
      directories.set(name, `${staged}.part`);
    }
    return directories;
  }

  #download(extract: Extractor, path: string, signal: AbortSignal, names?: readonly string[]) {
    const writing = { isRecovery: !this.#job.isDrill, bytesMax: this.#job.bytes };
    return keepReserve([path], signal, (limited) => extract(path, limited, names), writing);
  }

  /** @param extract Fills the given directory. */
  async stage(extract: Extractor, signal: AbortSignal): Promise<void> {
    const job = this.#job;
    if (!job.isDrill) await this.checkReplaceable(() => true);
    await this.discard(nameWorkspace(job));
    const download = await this.#openDownload();
    const all = await this.#locateDestinations();
    for (const path of job.excludedMounts ?? [])
      if (!all.some(({ site }) => site?.mounts.has(path)))
        throw new Error(`--exclude ${path} is no mount point of the restore: name a whole mount`);
    const sources = all.filter(({ isDeferred }) => !isDeferred);
    const elsewhere = await this.#openOtherDisks(download, sources);
    const fill = (path: string, names?: readonly string[]) =>
      this.#download(extract, path, signal, names);
    const rest = sources.flatMap(({ name }) => (elsewhere.has(name) ? [] : name));
    const isPartial = job.isPartial || rest.length < job.sources.length;
    await fill(download, isPartial ? [DUMP_FILE, ...rest] : undefined);
    for (const [name, path] of elsewhere) await fill(path, [name]);
    for (const { name, source, staged, site, isCopied } of sources) {
      if (job.isDump && !isCopied) {
        if (isBind(staged)) await prepareBind(site?.path ?? source, staged);
        continue;
      }
      const from = join(elsewhere.get(name) ?? download, name);
      const kind = inspect(from);
      if (kind === undefined) throw explainMissing(source);
      if (isBind(staged)) await moveTree(from, staged, signal);
      else
        await rename(
          from,
          join(await this.#store.create(staged, {}), kind.isDirectory() ? '' : name),
        );
    }
    for (const path of elsewhere.values()) await rm(path, { recursive: true });
  }

  /**
   * Returns the containers that still have to stop.
   *
   * @param willStop Whether the restore stops that task. Any other container on the data is an obstacle.
   */
  async checkReplaceable(willStop: (taskId: string) => boolean): Promise<string[]> {
    const volumes = await this.#store.list();
    const all = await locateDestinations(this.#job, volumes);
    for (const { source, site, outer } of all) {
      if (this.#job.isDump && outer)
        throw new Error(`${outer} contains another bind mount of the service: ${BY_HAND}`);
      if (site?.mounts.get(site.path) === false)
        throw new Error(`${site.path} is mounted read-only: remount it`);
      const volume = volumes.find(({ name }) => name === source);
      if (site || !volume) continue;
      if (volume.isForeign)
        throw new Error(`volume ${source} has a driver or mount options: ${BY_HAND}`);
      const found = inspect(volume.folder);
      if (!found) continue;
      const parent = await stat(dirname(dirname(volume.folder)));
      if (found.isSymbolicLink() || found.dev !== parent.dev)
        throw new Error(
          `${volume.folder} is a mount point or a symbolic link, so it cannot be swapped: ${BY_HAND}`,
        );
    }
    const replaced = volumes.filter(({ name }) =>
      this.#job.sources.some(({ source }) => source === name),
    );
    return replaced.flatMap(({ name, containers }) => {
      const user = containers.find(({ taskId }) => !(taskId && willStop(taskId)));
      if (user) throw new Error(`container ${user.name} uses volume ${name}: stop it`);
      return containers.map((one) => one.name);
    });
  }

  /** Returns those bind mounts and bound volumes whose files the restore replaces. */
  async selectAffected(sources: Iterable<string>): Promise<string[]> {
    const volumes = await this.#store.list();
    const find = (source: string) => volumes.find(({ name }) => name === source);
    const resolve = async (path?: string) => path && realpath(path).catch(() => trimSlashes(path));
    const all = await locateDestinations(this.#job, volumes);
    const roots = await Promise.all(
      all.map(({ source, site }) => site?.path ?? resolve(find(source)?.folder)),
    );
    const affected = [];
    for (const source of sources) {
      const path = await resolve(isBind(source) ? source : find(source)?.boundTo);
      if (path && roots.some((root) => root && isBelow(path, root))) affected.push(source);
    }
    return affected;
  }

  /** Runs `load` with the path of the dump. Returns the files that then equal the dump. */
  async load(load: Writer, signal: AbortSignal): Promise<string[]> {
    const [dump, loaded] = [await this.#locateDump(), await this.#locateLoaded()];
    await keepReserve(loaded, signal, (limited) => load(dump, limited), {
      isRecovery: !this.#job.isDrill,
    });
    return findDumpCopies(dump, loaded);
  }

  /** Completes a load after the loader has stopped. Returns the sources that the dump did not fill. */
  async settle(dumpCopies: readonly string[]): Promise<string[]> {
    await rewriteDumpCopies(await this.#locateDump(), await this.#locateLoaded(), dumpCopies);
    const staged = await this.listStaged();
    for (const { name, path, paths } of staged)
      if (paths) await addSavedPaths(join(await this.#openDownload(), name), path, paths);
    return staged.flatMap(({ source, paths, isUnfilled }) => (isUnfilled && !paths ? source : []));
  }

  async #locateLoaded(): Promise<string[]> {
    return (await this.#locateStaged()).flatMap(({ path, isCopied }) => (isCopied ? [] : path));
  }

  async #locateStaged() {
    const volumes = await this.#store.list();
    const all = await locateDestinations(this.#job, volumes);
    return all
      .filter(({ isDeferred }) => !isDeferred)
      .map((one) => {
        const name = one.staged;
        const path = isBind(name) ? name : volumes.find((volume) => volume.name === name)?.folder;
        if (path !== undefined && existsSync(path)) return { ...one, path };
        throw new Error(
          `the restored copy of ${one.source} was removed by a prune or another restore: repeat the restore`,
        );
      });
  }

  /** Checks that all sources are staged, and flushes them. */
  async listStaged() {
    const { isDump } = this.#job;
    const staged = [];
    for (const one of await this.#locateStaged())
      staged.push({ ...one, isUnfilled: isDump && !one.isCopied && !(await hasData(one.path)) });
    const isLoaded = staged.some(
      ({ path, isCopied, isUnfilled }) => !isCopied && !isUnfilled && inspect(path)?.isDirectory(),
    );
    if (isDump && !isLoaded)
      throw new Error(
        "the command in shoal.backup.restore wrote nothing to the service's mounts: check that it loads the dump from standard input",
      );
    for (const { path } of staged) await (await loadSys()).syncFileSystem(dirname(path));
    return staged;
  }

  /** Does the slow work that has to wait until the tasks have stopped. It leaves only renames for `install`. */
  async assemble(extract?: Extractor, signal = new AbortController().signal): Promise<Assembly> {
    const ready = [];
    for (const one of await this.listStaged())
      if (!(one.isUnfilled && (await this.#hasLiveFiles(one)))) ready.push(one);
    for (const one of await this.#locateDestinations()) {
      if (!one.site || !one.isDeferred) continue;
      assert(extract, 'a mount point needs a download');
      const scratch = join(one.site.path, nameScratch(this.#job));
      await mkdir(scratch, 0o700);
      await this.#download(extract, scratch, signal, [one.name]);
      await (await loadSys()).syncFileSystem(scratch);
      const path = join(scratch, one.name);
      if (!inspect(path)) throw explainMissing(one.source);
      ready.push({ ...one, path });
    }
    this.#assembly = await assembleSites(this.#job, ready, `-replaced-${this.#suffix}`, signal);
    return this.#assembly;
  }

  /** Returns where the replaced data is. A failure undoes the changes, if it can. */
  async install(beforeRenames?: (places: Place[]) => Promise<void>): Promise<string[]> {
    await this.checkReplaceable(() => false);
    const swaps = this.#swaps;
    const suffix = `-replaced-${this.#suffix}`;
    try {
      const { renames, entrySwaps, volumes } = this.#assembly ?? (await this.assemble());
      for (const { staged, target } of renames) swaps.addBind(staged, target, target + suffix);
      for (const swap of entrySwaps) await swaps.addEntries(swap);
      for (const { source, labels = {}, path } of volumes)
        await swaps.addVolume(path, source, labels, source.slice(0, NAME_CHARS_MAX) + suffix);
      await beforeRenames?.(swaps.places);
      return await swaps.apply();
    } catch (error) {
      await swaps.undo().catch(() => {});
      throw error;
    }
  }

  /** Whether `install` has changed anything that is not undone. */
  get hasChanges(): boolean {
    return this.#swaps.hasChanges;
  }

  undo(): Promise<void> {
    return this.#swaps.undo();
  }

  async #hasLiveFiles({ source, site }: Destination): Promise<boolean> {
    if (site) return existsSync(site.path);
    const folder = (await this.#store.list()).find(({ name }) => name === source)?.folder;
    return folder !== undefined && existsSync(folder) && !(await isEmptyFolder(folder));
  }

  /** Ends a drill, and returns its scratch volumes. */
  async keep(): Promise<string[]> {
    const kept = [];
    for (const { name, path } of await this.listStaged()) {
      const volume = `${name.replace(/^_/, 'bind_').slice(0, NAME_CHARS_MAX)}-scratch-${this.#suffix}`;
      await rename(path, await this.#store.create(volume, {}));
      await mkdir(path);
      kept.push(volume);
    }
    return kept;
  }

  async discard(prefix = `${nameWorkspace(this.#job)}-${this.#job.attempt}`): Promise<void> {
    for (const { name } of await this.#store.list())
      if (name.startsWith(prefix)) await this.#store.remove(name);
    for (const { source, site } of await this.#locateDestinations()) {
      if (site === undefined) continue;
      for (const path of new Set([site.path, ...(isBind(source) ? [trimSlashes(source)] : [])]))
        await removeEntries(dirname(path), `${basename(path)}.${prefix}`);
      for (const path of site.mounts.keys()) await removeEntries(path, `.${prefix}`);
    }
  }
}

async function removeEntries(directory: string, prefix: string): Promise<void> {
  // A running task may see the directory. Unlike Node, rm(1) follows no link that replaces a subdirectory meanwhile.
  for (const name of await readdir(directory).catch(() => []))
    if (name.startsWith(prefix)) await run('rm', ['-rf', '--', join(directory, name)]);
}

/** A dump is loaded into an empty directory with the original's owner and mode. A mounted file keeps its contents. */
async function prepareBind(source: string, staged: string): Promise<void> {
  const original = inspect(source);
  if (original?.isDirectory() === false)
    return void (await run('cp', ['-a', '--', source, staged]));
  await mkdir(staged);
  if (original === undefined) return;
  await chown(staged, original.uid, original.gid);
  await chmod(staged, original.mode & 0o7777);
}
