/** The renames that put staged data in the place of live data, and their undo log. */

import { existsSync } from 'node:fs';
import { chmod, chown, mkdir, readdir, rename, rmdir, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncFolder } from '../../../../base/io/durable-files.ts';
import type { Labels } from '../../../../model/swarm-model.ts';
import { Marks, readStoredMark } from '../../../volumes/storage/marks.ts';
import { isEmptyFolder, type VolumeStore } from '../../../volumes/storage/stores.ts';
import { captureAttributes } from './attributes.ts';
import { type Place, readInode, within } from './journal.ts';

type Action = () => Promise<unknown>;

/** Exchanges the entries of a directory that must stay where it is. All three paths are on one mount. */
export interface EntrySwap {
  readonly staged: string;
  readonly target: string;
  readonly kept: string;
  stays(name: string): boolean;
}

async function readOwner(path: string) {
  const { uid, gid, mode } = await stat(path);
  return { uid, gid, mode };
}

/** The old data never has a staged name, under which it would be discarded. */
export class Swaps {
  /** Describes the planned swaps for the journal. */
  readonly places: Place[] = [];
  readonly #store: VolumeStore;
  readonly #planned: Action[] = [];
  readonly #kept: string[] = [];
  readonly #undoLog: Action[] = [];

  constructor(store: VolumeStore) {
    this.#store = store;
  }

  get hasChanges(): boolean {
    return this.#undoLog.length > 0;
  }

  addBind(staged: string, target: string, kept: string): void {
    const [restored = '', previous] = [readInode(staged), readInode(target)];
    this.places.push({ kind: 'whole', target, kept, restored, previous });
    if (existsSync(target)) {
      this.#kept.push(kept);
      this.#planned.push(() => this.#move(target, kept));
    }
    this.#planned.push(() => this.#move(staged, target));
  }

  async addEntries({ staged, target, kept, stays }: EntrySwap): Promise<void> {
    const names = await readdir(target, 'buffer');
    this.places.push({
      kind: 'entries',
      target,
      kept,
      owner: await readOwner(target),
      previous: names.flatMap((name) =>
        stays(name.toString()) ? [] : (readInode(within(target, name)) ?? []),
      ),
      staying: names.map(String).filter(stays),
    });
    this.#planned.push(async () => {
      const [previous, restored] = [
        await captureAttributes(target),
        await captureAttributes(staged),
      ];
      const list = async (path: string) =>
        (await readdir(path, 'buffer')).filter((name) => !stays(name.toString()));
      const old = await list(target);
      this.#undoLog.push(() => previous(target));
      if (old.length > 0) {
        await this.#createKept(kept);
        await this.#moveEntries(old, target, kept);
      }
      await this.#moveEntries(await list(staged), staged, target);
      await restored(target);
    });
  }

  async #createKept(path: string): Promise<void> {
    if (!existsSync(dirname(path))) await this.#createKept(dirname(path));
    await mkdir(path, 0o700);
    this.#undoLog.push(() => rmdir(path));
    if (!this.#kept.some((one) => path.startsWith(`${one}/`))) this.#kept.push(path);
  }

  async #moveEntries(names: readonly Buffer[], from: string, to: string): Promise<void> {
    this.#undoLog.push(() => syncFolder(from));
    for (const name of names) {
      await rename(within(from, name), within(to, name));
      this.#undoLog.push(() => rename(within(to, name), within(from, name)));
    }
    await syncFolder(to);
  }

  /**
   * Creates the volumes now, so that `apply` does not depend on the engine. The volume keeps its mark, so a replica that
   * could start on it still can, whether or not the manager gets to change the pin.
   */
  async addVolume(staged: string, name: string, labels: Labels, kept: string): Promise<void> {
    const existed = (await this.#store.list()).some((volume) => volume.name === name);
    const target = await this.#store.create(name, labels);
    // A replica that waits for a missing volume could start on an empty one.
    if (!existed) this.#undoLog.push(() => this.#removeEmpty(name, target));
    await mkdir(target, { recursive: true });
    const volume = { name, keptName: kept, hadFiles: await this.#rememberMark(target) };
    const place = { kind: 'whole', target, restored: readInode(staged) ?? '', volume } as const;
    if (await isEmptyFolder(target)) {
      const owner = await readOwner(target);
      const { uid, gid, mode } = owner;
      this.places.push({
        ...place,
        kept: target,
        volume: { ...volume, ...(existed && { owner }) },
      });
      this.#undoLog.push(async () => {
        await mkdir(target, { recursive: true });
        await chown(target, uid, gid);
        await chmod(target, mode & 0o7777);
      });
    } else {
      const keptPath = await this.#store.create(kept, {});
      this.#undoLog.push(() => this.#removeEmpty(kept, keptPath).catch(() => {}));
      this.places.push({ ...place, kept: keptPath, previous: readInode(target) });
      this.#kept.push(kept);
      this.#planned.push(() => this.#move(target, keptPath));
    }
    await syncFolder(dirname(dirname(target)));
    this.#planned.push(
      () => this.#move(staged, target),
      () => mkdir(staged),
    );
  }

  /** Returns where the replaced data is. */
  async apply(): Promise<string[]> {
    for (const action of this.#planned) await action();
    return this.#kept;
  }

  /** After a failure, the next call continues with the action that failed. */
  async undo(): Promise<void> {
    for (const action of this.#undoLog.toReversed()) {
      await action();
      this.#undoLog.pop();
    }
  }

  async #move(from: string, to: string): Promise<void> {
    await rename(from, to);
    this.#undoLog.push(
      () => syncFolder(dirname(from)),
      () => rename(to, from),
    );
    await syncFolder(dirname(to));
  }

  /** The change of the pin records in the mark whether the restored volume has files. Returns what it says now. */
  async #rememberMark(folder: string): Promise<boolean | undefined> {
    const marks = new Marks();
    const read = () => marks.read({ folder, isForeign: false });
    const before = await read();
    const mark = readStoredMark(before);
    this.#undoLog.push(async () => {
      if (before.mark === undefined) await marks.remove(folder);
      else if (mark && mark.hasFiles !== readStoredMark(await read())?.hasFiles)
        await marks.write(folder, mark);
    });
    return mark?.hasFiles;
  }

  async #removeEmpty(name: string, folder: string): Promise<void> {
    await mkdir(folder, { recursive: true });
    if (await isEmptyFolder(folder)) await this.#store.remove(name);
  }
}
