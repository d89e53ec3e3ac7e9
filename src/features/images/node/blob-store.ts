import { createHash, type Hash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import * as fs from 'node:fs/promises';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { noteStreamed } from '../../../base/io/stream-garbage.ts';
import { countUsableBytes } from '../../../model/disk-space.ts';
import {
  CONFIG_BYTES_MAX,
  digestHex,
  type ImageConfig,
  parseImageConfig,
} from '../../../model/images.ts';
import { measureSpace } from '../../../model/io/measure-space.ts';
import { FILE_CHUNK_BYTES, type SavedImage, type unpackFiles } from '../io/saved-image.ts';
import { MARK_SUFFIX } from './download-marks.ts';

/** A blob that no service needs stays this long after its last use. */
export const UNUSED_MS = 3_600_000;
/** An interrupted transfer can be resumed for this long. */
const PARTIAL_MS = 24 * UNUSED_MS;
/** A full disk shortens both times to this one. */
const PRESSED_MS = 600_000;
const PARTIAL = '.part';
const SAVING = 'saving-';

/** The sender's bytes are not the blob. */
export class WrongContent extends Error {
  /** Nothing was there from an earlier transfer, so this sender is at fault. */
  readonly isSendersFault: boolean;

  constructor(digest: string, isSendersFault: boolean) {
    super(`the content of ${digest} does not match its digest`);
    this.isSendersFault = isSendersFault;
  }
}

/** The disk has too little free space to store an image. */
export class DiskFull extends Error {}

export interface Incoming {
  /** The blob has this size, and `chunks` has its bytes from `offset` on. */
  readonly bytes: number;
  readonly offset: number;
  readonly chunks: AsyncIterable<Buffer>;
}

export type Unpack<Saved> = (...source: Parameters<typeof unpackFiles>) => Promise<Saved>;

export interface BlobStoreOptions {
  readonly folder: string;
  /** Resolves to the configurations of the images that must stay. While it rejects, nothing is deleted. */
  keptConfigs(): Promise<readonly string[]>;
  readonly measure?: typeof measureSpace;
}

const ignoreMissing = (error: NodeJS.ErrnoException): undefined => {
  if (error.code !== 'ENOENT') throw error;
};
const sizeOf = async (path: string) => (await fs.stat(path).catch(ignoreMissing))?.size;
const readChunks = (path: string, start = 0): AsyncIterable<Buffer> =>
  createReadStream(path, { start, highWaterMark: FILE_CHUNK_BYTES });
const matches = (hash: Hash, digest: string) => hash.digest('hex') === digestHex(digest);

/**
 * Keeps configurations and uncompressed layers in files that are named by their digests. A file gets that name only after
 * it was verified. Its modification time is that of its last use.
 */
export class BlobStore {
  readonly #options: BlobStoreOptions;
  /** Each blob has one writer at a time, and this is the last one in its queue. */
  readonly #writers = new Map<string, Promise<unknown>>();
  /** Running transfers will still write this much. */
  #promisedBytes = 0;

  constructor(options: BlobStoreOptions) {
    this.#options = options;
  }

  pathOf(digest: string): string {
    return join(this.#options.folder, digestHex(digest));
  }

  size(digest: string): Promise<number | undefined> {
    return sizeOf(this.pathOf(digest));
  }

  async partialBytes(digest: string): Promise<number> {
    return (await sizeOf(this.pathOf(digest) + PARTIAL)) ?? 0;
  }

  /** Returns the blobs that are missing, and counts as a use of the others. */
  async findMissing(digests: readonly string[]): Promise<string[]> {
    const now = new Date();
    const found = [...new Set(digests)].map((digest) =>
      fs.utimes(this.pathOf(digest), now, now).then(
        () => [],
        (error) => ignoreMissing(error) ?? [digest],
      ),
    );
    return (await Promise.all(found)).flat();
  }

  /** Returns `undefined` if the blob is missing, or is no configuration. */
  async readConfig(digest: string): Promise<ImageConfig | undefined> {
    if (((await this.size(digest)) ?? Infinity) > CONFIG_BYTES_MAX) return undefined;
    const bytes = await buffer(this.read(digest)).catch((error) =>
      error instanceof WrongContent ? undefined : ignoreMissing(error),
    );
    return bytes && parseImageConfig(bytes.toString());
  }

  async hasImage(configDigest: string): Promise<boolean> {
    const config = await this.readConfig(configDigest);
    if (config === undefined) return false;
    return (await this.findMissing([configDigest, ...config.layers])).length === 0;
  }

  /** A read from the start deletes a file that the disk has damaged, so that it is fetched again. @throws WrongContent */
  async *read(digest: string, offset = 0): AsyncGenerator<Buffer> {
    const hash = offset === 0 ? createHash('sha256') : undefined;
    for await (const chunk of readChunks(this.pathOf(digest), offset)) {
      noteStreamed(chunk.length);
      hash?.update(chunk);
      yield chunk;
    }
    if (hash === undefined || matches(hash, digest)) return;
    await fs.rm(this.pathOf(digest), { force: true });
    throw new WrongContent(digest, false);
  }

  /**
   * Receives a blob unless it is there. What has arrived stays if the transfer fails.
   *
   * @param open Called with the number of bytes that are there already.
   * @throws WrongContent, the errors of the sender and those of the disk.
   */
  receive(digest: string, open: (offset: number) => Promise<Incoming>): Promise<void> {
    return this.#write(digest, async () => {
      if ((await this.size(digest)) !== undefined) return;
      const path = this.pathOf(digest) + PARTIAL;
      const presentBytes = await this.partialBytes(digest);
      const incoming = await open(presentBytes);
      if (incoming.offset > presentBytes)
        throw new Error(
          `only ${presentBytes} bytes of ${digest} were received: send the image again`,
        );
      if (await this.#append(path, digest, incoming)) return fs.rename(path, this.pathOf(digest));
      await fs.rm(path, { force: true });
      throw new WrongContent(digest, incoming.offset === 0);
    });
  }

  async remove(digest: string): Promise<void> {
    await fs.rm(this.pathOf(digest), { force: true });
  }

  /** Adds the blobs that `unpack` finds in an engine's archive. */
  addSaved<Saved extends Pick<SavedImage, 'blobs'>>(
    archive: AsyncIterable<Buffer>,
    unpack: Unpack<Saved>,
  ): Promise<Saved> {
    return this.#write(SAVING, async () => {
      await using folder = await fs.mkdtempDisposable(join(this.#options.folder, SAVING));
      const saved = await unpack(archive, folder.path, (bytes) => this.#makeRoom(bytes));
      for (const [digest, { path }] of saved.blobs) await fs.rename(path, this.pathOf(digest));
      return saved;
    });
  }

  /** Deletes what is neither kept nor was used lately. The first layers of a long transfer stay until its end. */
  async sweep(nowMs: number): Promise<void> {
    if (this.#writers.size > 0 || (await this.#isDownloadWaiting(nowMs))) return;
    await this.#delete(nowMs, (name) => (name.endsWith(PARTIAL) ? PARTIAL_MS : UNUSED_MS));
  }

  /** An interrupted download renews its mark with each attempt. */
  async #isDownloadWaiting(nowMs: number): Promise<boolean> {
    const { folder } = this.#options;
    const names = (await fs.readdir(folder).catch(ignoreMissing)) ?? [];
    for (const name of names.filter((one) => one.endsWith(MARK_SUFFIX))) {
      const stat = await fs.stat(join(folder, name)).catch(ignoreMissing);
      if (stat !== undefined && Math.abs(nowMs - stat.mtimeMs) < UNUSED_MS) return true;
    }
    return false;
  }

  #write<Result>(key: string, work: () => Promise<Result>): Promise<Result> {
    const result = (this.#writers.get(key) ?? Promise.resolve())
      .then(() => fs.mkdir(this.#options.folder, { recursive: true, mode: 0o700 }))
      .then(work);
    const settled = result.catch(() => {});
    this.#writers.set(key, settled);
    void settled.then(() => this.#writers.get(key) === settled && this.#writers.delete(key));
    return result;
  }

  /** @returns Whether the file is the blob now. */
  async #append(path: string, digest: string, { bytes, offset, chunks }: Incoming) {
    let leftBytes = bytes - offset;
    if (leftBytes < 0) return false;
    await this.#makeRoom(leftBytes);
    const file = await fs.open(path, 'a', 0o600);
    this.#promisedBytes += leftBytes;
    try {
      await file.truncate(offset);
      const hash = createHash('sha256');
      if (offset > 0) for await (const chunk of readChunks(path)) hash.update(chunk);
      for await (const chunk of chunks) {
        if (chunk.length > leftBytes) return false;
        noteStreamed(chunk.length);
        hash.update(chunk);
        await file.appendFile(chunk);
        leftBytes -= chunk.length;
        this.#promisedBytes -= chunk.length;
      }
      if (leftBytes > 0) throw new Error(`the transfer of ${digest} ended early`);
      await file.datasync();
      return matches(hash, digest);
    } finally {
      this.#promisedBytes -= leftBytes;
      await file.close();
    }
  }

  async #makeRoom(bytes: number): Promise<void> {
    const { folder, measure = measureSpace } = this.#options;
    const lackingBytes = async () => {
      const usableBytes = countUsableBytes(await measure(folder), 'blob');
      return bytes + this.#promisedBytes - usableBytes;
    };
    if ((await lackingBytes()) <= 0) return;
    await this.#delete(Date.now(), () => PRESSED_MS).catch(() => {});
    const megabytes = Math.ceil((await lackingBytes()) / 1e6);
    if (megabytes > 0)
      throw new DiskFull(`the disk of ${folder} is too full for the image: free ${megabytes} MB`);
  }

  /** @param limitMsOf Returns how long a file must be unused. A use that far in the future predates a clock step. */
  async #delete(nowMs: number, limitMsOf: (name: string) => number): Promise<void> {
    const { folder, keptConfigs } = this.#options;
    const isOld = async (name: string) => {
      const key = name.startsWith(SAVING) ? SAVING : `sha256:${name.replace(PARTIAL, '')}`;
      const stat = await fs.stat(join(folder, name)).catch(ignoreMissing);
      return (
        stat !== undefined &&
        Math.abs(nowMs - stat.mtimeMs) > limitMsOf(name) &&
        !this.#writers.has(key)
      );
    };
    const names = (await fs.readdir(folder).catch(ignoreMissing)) ?? [];
    if (!(await Promise.all(names.map(isOld))).includes(true)) return;
    const kept = new Set<string>();
    for (const config of await keptConfigs())
      for (const digest of [config, ...((await this.readConfig(config))?.layers ?? [])])
        kept.add(digestHex(digest));
    for (const name of names)
      if (!kept.has(name) && (await isOld(name)))
        await fs.rm(join(folder, name), { recursive: true, force: true });
  }
}
