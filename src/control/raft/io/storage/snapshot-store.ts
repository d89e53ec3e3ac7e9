import { join } from 'node:path';
import type { Logger } from '../../../../base/logger.ts';
import { RaftStorageError } from '../../core/errors.ts';
import type { LogIndex, SnapshotMeta } from '../../core/types.ts';
import { NO_SNAPSHOT } from '../../core/wal-recovery.ts';
import type { SnapshotDescription } from '../../wire/snapshot-file.ts';
import type { KeySource } from './encryption.ts';
import { type FileLayer, orDiskFull } from './files.ts';
import { SnapshotFileReader, SnapshotFileWriter } from './snapshot-file.ts';
import type { SnapshotReader, SnapshotWriter } from './storage.ts';

export interface SnapshotStoreConfig {
  readonly folder: string;
  readonly files: FileLayer;
  readonly keys: KeySource;
  readonly log: Logger;
  /** Number of snapshots to keep, at least 1. Older ones are a fallback if the newest is damaged. */
  readonly keep: () => number;
}

interface StoredSnapshot {
  readonly path: string;
  readonly index: LogIndex;
  readonly term: number;
  readonly sizeBytes: number;
  readonly keyId: string;
}

const PARTIAL = 'received.part';

function nameOf(meta: SnapshotMeta): string {
  const hex = (value: number) => value.toString(16).padStart(14, '0');
  return `${hex(meta.index)}-${hex(meta.term)}.snap`;
}

function parseName(name: string): { index: number; term: number } | undefined {
  const parts = /^([0-9a-f]{14})-([0-9a-f]{14})\.snap$/.exec(name);
  if (parts === null) return undefined;
  return {
    index: Number.parseInt(parts[1] ?? '', 16),
    term: Number.parseInt(parts[2] ?? '', 16),
  };
}

/** Snapshot files of one manager. A snapshot appears under its name only when it is complete and durable. */
export class SnapshotStore {
  readonly #config: SnapshotStoreConfig;
  /** Oldest first. */
  #stored: StoredSnapshot[] = [];
  #newest: SnapshotMeta = NO_SNAPSHOT;
  #receiving: SnapshotWriter | undefined;
  #temporaries = 0;
  /** Keys of snapshots being written. */
  readonly #writing = new Set<{ readonly keyId: string }>();
  /** Damaged files, removed after the next snapshot. */
  readonly #broken: string[] = [];
  /** Set if the newest snapshot is damaged and an older one is used. */
  #damage: RaftStorageError | undefined;

  private constructor(config: SnapshotStoreConfig) {
    this.#config = config;
  }

  /**
   * Verifies the newest snapshot, and falls back to an older one if it is damaged. The caller must check that the log
   * reaches back to it.
   * @throws RaftStorageError
   */
  static async open(config: SnapshotStoreConfig): Promise<SnapshotStore> {
    const store = new SnapshotStore(config);
    await store.#open();
    return store;
  }

  /** Newest valid snapshot; index 0 if there is none. */
  get newest(): SnapshotMeta {
    return this.#newest;
  }

  /** Index of the snapshot before the newest, or of the only one. */
  get fallbackIndex(): LogIndex {
    return (this.#stored.at(-2) ?? this.#stored[0])?.index ?? 0;
  }

  get damage(): RaftStorageError | undefined {
    return this.#damage;
  }

  get bytes(): number {
    return this.#stored.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  }

  /** Keys of stored snapshots, and of those being written. */
  keyIds(): string[] {
    return [...this.#stored, ...this.#writing].map(({ keyId }) => keyId);
  }

  async save(
    meta: SnapshotMeta,
    data: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): Promise<void> {
    const { folder, files, keys } = this.#config;
    const path = join(folder, `${nameOf(meta)}.${this.#temporaries++}.tmp`);
    const key = keys.currentKey();
    const use = { keyId: key.id };
    this.#writing.add(use);
    try {
      const description = { meta, sizeBytes: 0, digest: new Uint8Array(0) };
      const writer = await SnapshotFileWriter.create(files, path, key, description);
      try {
        for await (const chunk of data) await writer.append(chunk);
        await writer.finish();
      } finally {
        await writer.close();
      }
      await this.#install(path, meta, writer.keyId);
    } catch (error) {
      await files.remove(path);
      throw orDiskFull(path, error);
    } finally {
      this.#writing.delete(use);
    }
  }

  async openNewest(): Promise<SnapshotReader | undefined> {
    const newest = this.#stored[this.#stored.length - 1];
    if (newest === undefined) return undefined;
    const { files, keys } = this.#config;
    return SnapshotFileReader.open(files, newest.path, newest.sizeBytes, keys);
  }

  async receive(
    meta: SnapshotMeta,
    sizeBytes: number,
    digest: Uint8Array | undefined,
  ): Promise<SnapshotWriter> {
    await this.#receiving?.abandon();
    const { folder, files, keys } = this.#config;
    const path = join(folder, PARTIAL);
    const description = { meta, sizeBytes, digest: digest ?? new Uint8Array(0) };
    const listed = await files.list(folder);
    const resumed =
      digest !== undefined && listed.some(({ name }) => name === PARTIAL)
        ? await SnapshotFileWriter.resume(files, path, keys, description)
        : undefined;
    try {
      const writer =
        resumed ?? (await SnapshotFileWriter.create(files, path, keys.currentKey(), description));
      this.#receiving = this.#receiveInto(writer, description);
      return this.#receiving;
    } catch (error) {
      throw orDiskFull(path, error);
    }
  }

  async close(): Promise<void> {
    await this.#receiving?.abandon();
  }

  #receiveInto(writer: SnapshotFileWriter, announced: SnapshotDescription): SnapshotWriter {
    const { path, keyId } = writer;
    let isOpen = true;
    /** No file of this snapshot is open or will be installed. */
    const release = () => void this.#writing.delete(writer);
    /** A failure removes the file: its content is wrong, or it fills the disk. */
    const step = async (work: () => Promise<void>) => {
      if (!isOpen) throw new Error('snapshot writer is closed');
      try {
        await work();
      } catch (error) {
        isOpen = false;
        await writer.close();
        await this.#config.files.remove(path);
        release();
        throw orDiskFull(path, error);
      }
    };
    this.#writing.add(writer);
    return {
      offsetBytes: writer.sizeBytes,
      write: (chunk) =>
        step(async () => {
          if (writer.sizeBytes + chunk.length > announced.sizeBytes)
            throw new Error('snapshot is larger than announced');
          await writer.append(chunk);
        }),
      finish: () =>
        step(async () => {
          if (writer.sizeBytes !== announced.sizeBytes)
            throw new Error('snapshot is smaller than announced');
          const digest = await writer.finish();
          if (announced.digest.length > 0 && !digest.equals(announced.digest))
            throw new Error('snapshot digest differs from the announced one');
          isOpen = false;
          await this.#install(path, announced.meta, keyId);
          release();
        }),
      async abandon() {
        if (!isOpen) return;
        isOpen = false;
        await writer.close();
        release();
      },
    };
  }

  async #open(): Promise<void> {
    const { folder, files, keys, log } = this.#config;
    await files.makeFolder(folder);
    // If the process ended right after a rename, the new name is not durable yet.
    await files.syncFolder(folder);
    const found: Omit<StoredSnapshot, 'keyId'>[] = [];
    for (const { name, sizeBytes } of await files.list(folder)) {
      const path = join(folder, name);
      if (name.endsWith('.tmp')) await files.remove(path);
      const parsed = parseName(name);
      if (parsed !== undefined) found.push({ path, sizeBytes, ...parsed });
    }
    found.sort((a, b) => b.index - a.index || b.term - a.term);
    for (const snapshot of found) {
      try {
        const { path, sizeBytes } = snapshot;
        const reader = await SnapshotFileReader.open(files, path, sizeBytes, keys);
        try {
          if (this.#newest === NO_SNAPSHOT) {
            await reader.verify();
            this.#newest = reader.meta;
          }
          this.#stored.unshift({ ...snapshot, keyId: reader.keyId });
        } finally {
          await reader.close();
        }
      } catch (error) {
        if (!(error instanceof RaftStorageError)) throw error;
        const { code } = error.detail;
        const canSkip = this.#newest !== NO_SNAPSHOT || code === 'RAFT_STORAGE_CORRUPT';
        if (!canSkip) throw error;
        log.warn({ path: snapshot.path, error }, 'unreadable snapshot skipped');
        this.#broken.push(snapshot.path);
        if (this.#newest === NO_SNAPSHOT) this.#damage ??= error;
      }
    }
  }

  async #install(temporary: string, meta: SnapshotMeta, keyId: string): Promise<void> {
    const { folder, files } = this.#config;
    if (meta.index < this.#newest.index) {
      // A newer snapshot was received from the leader meanwhile.
      await files.remove(temporary);
      return;
    }
    const path = join(folder, nameOf(meta));
    await files.rename(temporary, path);
    await files.syncFolder(folder);
    const listed = await files.list(folder);
    const sizeBytes = listed.find(({ name }) => name === nameOf(meta))?.sizeBytes ?? 0;
    this.#stored = this.#stored.filter((stored) => stored.path !== path);
    this.#stored.push({ path, index: meta.index, term: meta.term, sizeBytes, keyId });
    this.#newest = meta;
    this.#damage = undefined;
    await this.#dropOld(keyId);
  }

  /** Removes snapshots beyond `keep`, and those with an older key, so that the key can be removed. */
  async #dropOld(keyId: string): Promise<void> {
    const { files, keep } = this.#config;
    const first = this.#stored.length - Math.max(1, keep());
    const dropped = this.#stored.filter((stored, i) => i < first || stored.keyId !== keyId);
    this.#stored = this.#stored.filter((stored) => !dropped.includes(stored));
    for (const path of [...this.#broken.splice(0), ...dropped.map((stored) => stored.path)])
      if (!this.#stored.some((stored) => stored.path === path)) await files.remove(path);
  }
}
