import { mkdir, rename } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { ApiError, conflict } from '../../../api/index.ts';
import { errorCode, errorMessage } from '../../../base/error.ts';
import { syncFolder } from '../../../base/io/durable-files.ts';
import { newId } from '../../../base/io/ids.ts';
import { peek } from '../../../base/io/peek.ts';
import { untilAborted } from '../../../base/io/until-aborted.ts';
import type { VolumeRuntime } from '../../../model/data-identity.ts';
import { describeWait } from '../../../model/data-identity.ts';
import { findReserveBreach } from '../../../model/disk-space.ts';
import { measureSpace } from '../../../model/io/measure-space.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import {
  ARCHIVE_HEAD_BYTES,
  type DigestFormat,
  formatArchiveHead,
  type ImportResult,
  INCOMING_PREFIX,
  type NodeVolume,
  type NodeVolumes,
  parseArchiveHead,
  type TreeSummary,
} from '../../../model/volumes.ts';
import { VOLUME_LIST_FIELDS } from '../../../previous/feature-fields.ts';
import type { DiskRecords } from './disk-records.ts';
import { PathShortener } from './long-paths.ts';
import { type MarkAnswer, type MarkRequest, Marks, readStoredMark } from './marks.ts';
import type { MountDisks } from './mount-disks.ts';
import { resolveMount } from './resolve-mount.ts';
import { isEmptyFolder, type StoredVolume, type VolumeStore } from './stores.ts';
import { loadSys } from './sys.ts';
import { pack, unpack } from './tar.ts';
import { stampTree, summarizeTree, syncTree } from './tree.ts';

export type VolumeId = Pick<NodeVolume, 'name' | 'runtime'>;

export interface LocalVolumesOptions {
  /** Returns the stores that answer now. */
  stores(): readonly VolumeStore[];
  /** Returns the names of this node's tasks that mount the volume and have not ended. */
  findTasks(volume: VolumeId): readonly string[];
  /** Without it, no volume is reported as deleted. */
  readonly disks?: Pick<DiskRecords, 'record' | 'listDeleted'>;
  /** Without it, a volume's disk may be unmounted unnoticed. */
  readonly mountDisks?: Pick<MountDisks, 'listLost' | 'record'>;
}

export interface ImportOptions {
  readonly labels: Labels;
  /** Existing data goes into another volume, and is not deleted. */
  readonly replace: boolean;
  /** An archive without a digest is accepted. */
  readonly unverified: boolean;
}

/** A name of a file has at most 255 bytes, and the names of the incoming and the kept volume are longer than this one. */
const NAME_CHARS_MAX = 224;

/** Lists, reads and writes this node's volumes. Only `remove` deletes data of a user. */
export class LocalVolumes {
  readonly marks: Marks;
  readonly #options: LocalVolumesOptions;
  readonly #imports = new Map<string, { readonly stop: AbortController; done: Promise<unknown> }>();

  constructor(options: LocalVolumesOptions, marks = new Marks()) {
    this.marks = marks;
    this.#options = options;
  }

  async list(): Promise<NodeVolumes> {
    const stores = this.#options.stores();
    const volumes: NodeVolume[] = [];
    let error: string | undefined;
    for (const store of stores)
      try {
        for (const volume of await store.list()) {
          const { name, labels, isForeign, device } = volume;
          const users = this.#findUsers(store, volume);
          const copy = await this.marks.read(volume);
          volumes.push({
            name,
            runtime: store.runtime,
            labels,
            isForeign,
            ...(device && { device }),
            users,
            ...copy,
          });
        }
      } catch (cause) {
        error = errorMessage(cause);
      }
    const deleted = (await this.#options.disks?.listDeleted(volumes)) ?? [];
    return {
      volumes,
      ...(deleted.length > 0 && { deleted }),
      runtimes: stores.map(({ runtime }) => runtime),
      ...VOLUME_LIST_FIELDS,
      error,
    };
  }

  listStored(runtime: VolumeRuntime): Promise<StoredVolume[]> {
    return this.#storeOf({ runtime }).list();
  }

  /** Best effort: without the record, a redeployment after the volume's deletion waits for the user. */
  async recordDisk(id: VolumeId, folder: string): Promise<void> {
    const { disks, mountDisks } = this.#options;
    await Promise.allSettled([
      disks?.record(id, folder),
      mountDisks?.record(id.name, folder, true),
    ]);
  }

  isImporting({ runtime, name }: VolumeId): boolean {
    return this.#imports.has(`${runtime} ${name}`);
  }

  /** An empty request gives the volume an identity unless it has one, and accepts its present files. */
  async mark(id: VolumeId, { copyOf, supersede }: MarkRequest): Promise<MarkAnswer> {
    const volume = (await this.listStored(id.runtime)).find(({ name }) => name === id.name);
    if (volume === undefined) return { exists: false };
    return this.marks.lock(volume.folder, async () => {
      const copy = await this.marks.read(volume);
      if (copy.mark === 'unreadable') return { exists: true };
      const old = readStoredMark(copy);
      if (supersede !== undefined) {
        const { id, ...superseded } = supersede;
        const newest = Math.max(old?.generation ?? 0, old?.superseded?.generation ?? 0);
        if (old?.id === id && newest < superseded.generation)
          await this.marks.write(volume.folder, { ...old, superseded });
        return { exists: true };
      }
      if (copyOf?.hasFiles && copy.isEmpty) return { exists: false };
      const known = copyOf ? { ...copyOf, superseded: undefined } : old;
      const mark = { id: newId(), generation: 0, starts: 0, ...known, hasFiles: !copy.isEmpty };
      await this.marks.write(volume.folder, mark);
      await this.recordDisk(id, volume.folder);
      return { exists: true, mark };
    });
  }

  async summarize(id: VolumeId, signal: AbortSignal, format?: DigestFormat): Promise<TreeSummary> {
    const { folder } = await this.#requireIdle(id, true);
    return summarizeTree(folder, signal, format).catch(async (error) => {
      throw await explainRemoval(this.#storeOf(id), id.name, error, `volume ${id.name}`);
    });
  }

  /** Rejects if the files have changed since the summary, also after it has written the whole archive. */
  async export(
    id: VolumeId,
    { stamp, ...head }: Omit<TreeSummary, 'files'>,
    sink: Writable,
    signal: AbortSignal,
  ): Promise<void> {
    const { folder } = await this.#requireIdle(id, true);
    await pack(folder, formatArchiveHead({ ...head, runtime: id.runtime }), sink, signal);
    if ((await stampTree(folder, signal)) !== stamp)
      throw conflict(
        `volume ${id.name} changed while it was being read: stop whatever writes to it, and try again`,
      );
  }

  /** A later import of the volume ends an earlier one, whose client may be gone without a trace. */
  import(
    id: VolumeId,
    source: Readable,
    options: ImportOptions,
    signal: AbortSignal,
  ): Promise<ImportResult> {
    const key = `${id.runtime} ${id.name}`;
    const earlier = this.#imports.get(key);
    earlier?.stop.abort(
      conflict(`another import of volume ${id.name} has started: wait for it to finish`),
    );
    const stop = new AbortController();
    const result = Promise.resolve(earlier?.done).then(() =>
      this.#import(id, source, options, AbortSignal.any([signal, stop.signal])),
    );
    const forget = () => this.#imports.get(key)?.stop === stop && this.#imports.delete(key);
    this.#imports.set(key, { stop, done: result.then(forget, forget) });
    return result;
  }

  async remove(id: VolumeId): Promise<void> {
    const target = id.name.startsWith(INCOMING_PREFIX) && id.name.slice(INCOMING_PREFIX.length);
    if (this.#imports.has(`${id.runtime} ${target}`))
      throw conflict(`volume ${target} is being imported: interrupt that command first`);
    await this.#requireIdle(id);
    await this.#storeOf(id).remove(id.name);
  }

  async #import(id: VolumeId, source: Readable, options: ImportOptions, signal: AbortSignal) {
    if (id.name.length > NAME_CHARS_MAX || id.name.startsWith(INCOMING_PREFIX))
      throw conflict(
        `use a volume name of at most ${NAME_CHARS_MAX} characters that does not begin with ${INCOMING_PREFIX}`,
      );
    const store = this.#storeOf(id);
    await this.#checkTarget(id, options);
    const { start, whole } = await untilAborted(peek(source, ARCHIVE_HEAD_BYTES), signal);
    const head = parseArchiveHead(start);
    if (start.length === 0)
      throw conflict('the archive is empty: check the file, or export the volume again');
    if (head === undefined && !options.unverified)
      throw conflict(
        "the archive has no digest, so it is damaged or not from 'shoal volume export': pass --unverified for a tar archive from another program",
      );
    const incoming = INCOMING_PREFIX + id.name;
    const discard = async () => {
      if ((await store.list()).some(({ name }) => name === incoming)) await store.remove(incoming);
    };
    await discard();
    const folder = await store.create(incoming, {});
    try {
      await checkSpace(folder, head?.bytes ?? 0);
      const shortener = new PathShortener(folder);
      await unpack(folder, head === undefined ? whole : shortener.filter(whole), signal);
      await shortener.removeLinks();
      const { digest, files, bytes } = await summarizeTree(
        folder,
        signal,
        head?.format ?? (head ? 1 : 2),
      );
      if (head !== undefined && head.digest !== digest)
        throw conflict(
          "the unpacked files do not match the archive's digest: the archive is damaged, or this file system lacks a feature that they need",
        );
      await syncTree(folder, files, signal);
      signal.throwIfAborted();
      const kept = await this.#install(id, folder, options);
      return { digest, files, bytes, isVerified: head !== undefined, ...(kept && { kept }) };
    } catch (error) {
      throw await explainRemoval(store, incoming, error, `the copy of volume ${id.name}`);
    } finally {
      // The next import removes what is left.
      await discard().catch(() => {});
    }
  }

  /** Gives the verified folder the volume's name in one step, so that a crash leaves either the old or the new data there. */
  async #install(id: VolumeId, folder: string, options: ImportOptions) {
    const store = this.#storeOf(id);
    const hasData = await this.#checkTarget(id, options);
    const target = await store.create(id.name, options.labels);
    const time = new Date().toISOString().replace(/[-:]|\.\d+Z$/g, '');
    const kept = hasData ? `${id.name}-replaced-${time}` : undefined;
    // The old data never has the incoming volume's name, whose contents may be discarded.
    const destination = kept === undefined ? target : await store.create(kept, {});
    // The imported files are not the data that the mark describes.
    await this.marks.lock(target, () => this.marks.remove(target));
    // The call fails unless the destination is empty.
    await rename(folder, destination);
    await mkdir(folder);
    if (kept !== undefined) (await loadSys()).exchange(destination, target);
    for (const path of new Set([destination, target])) await syncFolder(dirname(path));
    // The volumes may be new.
    await syncFolder(dirname(dirname(target)));
    return kept;
  }

  /** Returns whether the volume has data, which may then be replaced. */
  async #checkTarget(id: VolumeId, { replace }: ImportOptions): Promise<boolean> {
    const volume = await this.#findIdle(id);
    if (!replace) await this.#requireDisk(id, volume, '; if it is gone for good, pass --replace');
    const hasData = volume !== undefined && !(await isEmptyFolder(volume.folder));
    if (hasData && !replace)
      throw conflict(
        `volume ${id.name} has data: pass --replace, which keeps that data under another name`,
      );
    return hasData;
  }

  async #requireDisk({ name }: VolumeId, volume: StoredVolume | undefined, otherwise = '') {
    const guards = { marks: this.marks, disks: this.#options.mountDisks };
    const { wait } = await resolveMount(guards, { source: name, volume });
    if (wait !== undefined) throw conflict(`${describeWait(wait)}: mount it${otherwise}`);
  }

  async #requireIdle(id: VolumeId, isRead = false): Promise<StoredVolume> {
    const volume = await this.#findIdle(id);
    if (isRead) await this.#requireDisk(id, volume);
    if (volume !== undefined) return volume;
    throw new ApiError(
      { code: 'API_NOT_FOUND' },
      `there is no volume ${id.name}: see 'shoal volume ls'`,
    );
  }

  async #findIdle(id: VolumeId): Promise<StoredVolume | undefined> {
    const store = this.#storeOf(id);
    const volume = (await store.list()).find(({ name }) => name === id.name);
    if (volume?.isForeign)
      throw conflict(
        `volume ${id.name} has a driver or mount options: use the tools of the storage behind it`,
      );
    const users = this.#findUsers(store, volume ?? { name: id.name, containers: [] });
    if (users.length === 0) return volume;
    throw conflict(
      `volume ${id.name} is in use by ${users.join(', ')}: stop that first, with 'shoal service scale SERVICE=0' or by draining the node`,
    );
  }

  #findUsers({ runtime }: VolumeStore, volume: Pick<StoredVolume, 'name' | 'containers'>) {
    const tasks = this.#options.findTasks({ name: volume.name, runtime });
    return [...new Set([...tasks, ...volume.containers.map(({ name }) => name)])];
  }

  #storeOf({ runtime }: { readonly runtime: VolumeRuntime }): VolumeStore {
    const store = this.#options.stores().find((one) => one.runtime === runtime);
    if (store !== undefined) return store;
    throw conflict(
      runtime === 'engine'
        ? 'no container engine is responding: start it, or pass --runtime host for a volume of host tasks'
        : "the node cannot run host tasks: read the agent's log",
    );
  }
}

/** An engine prunes a volume that no container has, also while the agent works on its files. */
async function explainRemoval(store: VolumeStore, name: string, error: unknown, subject: string) {
  const volumes = await store.list().catch(() => undefined);
  const isGone = volumes?.every((one) => one.name !== name) || errorCode(error) === 'ENOENT';
  return isGone
    ? conflict(
        `files of ${subject} were removed during the import, possibly by a prune: repeat the command`,
      )
    : error;
}

async function checkSpace(folder: string, bytes: number): Promise<void> {
  const disk = await measureSpace(folder);
  const megabytes = (count: number) => `${Math.ceil(count / 1e6)} MB`;
  if (findReserveBreach(disk, 'volume', bytes))
    throw conflict(
      `the data needs ${megabytes(bytes)}, and the disk has ${megabytes(disk.freeBytes)} free: free some space`,
    );
}
