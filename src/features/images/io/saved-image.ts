/** This file reads and writes the archives of `docker save` and `docker load`. It needs nothing of Linux. */

import { createHash } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { readFile, rename, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import * as z from 'zod';
import { noteStreamed } from '../../../base/io/stream-garbage.ts';
import { parseJson } from '../../../base/json.ts';
import {
  decodeTarHeader,
  encodeTar,
  encodeTarHeader,
  TAR_BLOCK_BYTES,
  tarPaddingBytes,
} from '../../../base/tar.ts';
import {
  CONFIG_BYTES_MAX,
  digestHex,
  digestSchema,
  type ImageConfig,
  LAYERS_MAX,
  parseImageConfig,
} from '../../../model/images.ts';

/** Docker writes up to four entries for a layer. */
const ENTRIES_MAX = 8 * LAYERS_MAX;
const PAX_BYTES_MAX = 1 << 16;
/** The uncompressed size of a layer is unknown in advance, so the free space is checked in these steps. */
const ROOM_CHECK_BYTES = 16 << 20;
const GZIP_MAGIC = Buffer.from([0x1f, 0x8b]);
const ZSTD_FRAME_MAGIC = 0xfd2fb528;
/** The lowest four bits of a skippable frame's number may have any value (RFC 8878). */
const ZSTD_SKIPPABLE_MAGIC = 0x184d2a50;
const ZSTD_MAGIC_BYTES = 4;
export const FILE_CHUNK_BYTES = 1 << 18;

const manifestJson = z.array(z.object({ Config: z.string() }));
const descriptorJson = z.object({ mediaType: z.string(), digest: digestSchema, size: z.number() });
export const ociManifestJson = z.object({
  config: descriptorJson,
  layers: z.array(descriptorJson).max(LAYERS_MAX),
});
export type Manifest = z.infer<typeof ociManifestJson>;

export interface BlobFile {
  readonly path: string;
  readonly bytes: number;
}

export interface SavedImage extends ImageConfig {
  readonly configDigest: string;
  /** The configuration and each uncompressed layer, by their digests. */
  readonly blobs: ReadonlyMap<string, BlobFile>;
}

const damaged = (why: string) => new Error(`the engine's archive of the image ${why}`);

/** The engine has saved only the manifest of an image, because it lacks one of its blobs. */
export class IncompleteImage extends Error {
  readonly manifest: Manifest;

  constructor(manifest: Manifest) {
    super(
      "its pull skipped layers that other images had unpacked, as Docker up to 29.7 does with containerd's store: remove it and the images with the same base, and pull it again",
    );
    this.manifest = manifest;
  }
}

/**
 * Unpacks an archive into an empty folder, which the caller removes. Files are named by their digests, so the layouts of all
 * engines give the same result, and no name in the archive reaches the disk.
 *
 * @param onFile Called with the size of each file before it is written. It may reject.
 * @returns The files by their digests, and the digests by the names in the archive.
 */
export async function unpackFiles(
  archive: AsyncIterable<Buffer>,
  folder: string,
  onFile?: (bytes: number) => Promise<void>,
) {
  const blobs = new Map<string, BlobFile>();
  const digests = new Map<string, string>();
  for await (const { name, bytes, start, rest } of readFiles(new ByteReader(archive))) {
    await onFile?.(bytes);
    const [digest, file] = await writeBlob(folder, start, rest);
    blobs.set(digest, file);
    digests.set(name, digest);
  }
  return { blobs, digests };
}

/** Decompresses one layer, as a registry has sent it, into an empty folder. */
export async function unpackLayer(
  ...[compressed, folder, onBytes]: Parameters<typeof unpackFiles>
): Promise<Pick<SavedImage, 'blobs'>> {
  const reader = new ByteReader(compressed);
  try {
    const start = await reader.read(ZSTD_MAGIC_BYTES);
    return { blobs: new Map([await writeBlob(folder, start, reader.rest(), onBytes)]) };
  } finally {
    await reader.close();
  }
}

/** Unpacks the archive of one image. @throws IncompleteImage, or Error if the archive is damaged. */
export async function unpackSavedImage(
  ...source: Parameters<typeof unpackFiles>
): Promise<SavedImage> {
  const { blobs: files, digests } = await unpackFiles(...source);
  const readText = async (name: string) => {
    const file = files.get(digests.get(name) ?? '');
    return file && file.bytes <= CONFIG_BYTES_MAX ? await readFile(file.path, 'utf8') : '';
  };
  const [entry] = manifestJson.safeParse(parseJson(await readText('manifest.json'))).data ?? [];
  const configDigest = entry && digests.get(entry.Config);
  const config = entry && parseImageConfig(await readText(entry.Config));
  if (configDigest === undefined || config === undefined) {
    for (const name of digests.keys()) {
      const { data } = ociManifestJson.safeParse(parseJson(await readText(name)));
      if (data && entry?.Config.endsWith(digestHex(data.config.digest)))
        throw new IncompleteImage(data);
    }
    throw damaged('has no configuration');
  }
  const blobs = new Map<string, BlobFile>();
  for (const digest of [configDigest, ...config.layers]) {
    const file = files.get(digest);
    if (file === undefined) throw damaged(`lacks the layer ${digest}`);
    blobs.set(digest, file);
  }
  return { ...config, configDigest, blobs };
}

/**
 * Writes an archive that gives the image exactly one tag.
 *
 * @param paths A layer without a path is left out. Docker's classic store accepts that if it has the layer and all below it.
 * @param read Reads a blob. If it throws, the archive has no manifest, and an engine stores no image.
 */
export async function* packImage(
  { configDigest, layers }: Pick<SavedImage, 'configDigest' | 'layers'>,
  tag: string,
  paths: ReadonlyMap<string, string>,
  read: (digest: string) => AsyncIterable<Buffer>,
): AsyncGenerator<Buffer> {
  const nameOf = (digest: string) =>
    `${digestHex(digest)}.${digest === configDigest ? 'json' : 'tar'}`;
  for (const [digest, path] of paths) {
    const { size } = await stat(path);
    yield encodeTarHeader(nameOf(digest), 0o644, size);
    yield* read(digest);
    yield Buffer.alloc(tarPaddingBytes(size));
  }
  const manifest = [{ Config: nameOf(configDigest), RepoTags: [tag], Layers: layers.map(nameOf) }];
  const content = Buffer.from(JSON.stringify(manifest));
  yield encodeTar([{ name: 'manifest.json', mode: 0o644, content }]);
}

function isZstd(start: Buffer): boolean {
  const magic = start.length < ZSTD_MAGIC_BYTES ? 0 : start.readUInt32LE();
  return magic === ZSTD_FRAME_MAGIC || (magic & ~0xf) === ZSTD_SKIPPABLE_MAGIC;
}

/** With containerd's store, the engine saves layers as the registry has sent them, which is compressed. */
async function writeBlob(
  folder: string,
  start: Buffer,
  rest: AsyncIterable<Buffer>,
  requireRoom?: (bytes: number) => Promise<void>,
): Promise<[string, BlobFile]> {
  const hash = createHash('sha256');
  let bytes = 0;
  async function* whole() {
    yield start;
    yield* rest;
  }
  async function* measure(chunks: AsyncIterable<Uint8Array>) {
    for await (const chunk of chunks) {
      noteStreamed(chunk.length);
      hash.update(chunk);
      bytes += chunk.length;
      if (bytes % ROOM_CHECK_BYTES < chunk.length) await requireRoom?.(chunk.length);
      yield chunk;
    }
  }
  const incoming = join(folder, 'incoming');
  const sink = createWriteStream(incoming, { mode: 0o600, highWaterMark: FILE_CHUNK_BYTES });
  if (start.indexOf(GZIP_MAGIC) === 0) await pipeline(whole, createGunzip(), measure, sink);
  else if (isZstd(start)) await pipeline(whole, createZstdDecompress(), measure, sink);
  else await pipeline(whole, measure, sink);
  const hex = hash.digest('hex');
  const path = join(folder, hex);
  await rename(incoming, path);
  return [`sha256:${hex}`, { path, bytes }];
}

/** Yields the regular files, each with its first four bytes apart. The caller reads one to its end before the next. */
async function* readFiles(reader: ByteReader) {
  let paxBytes: number | undefined;
  try {
    for (let count = 0; count < ENTRIES_MAX; count++) {
      const block = await reader.read(TAR_BLOCK_BYTES);
      if (block.every((byte) => byte === 0)) return await reader.drain();
      const header = decodeTarHeader(block);
      if (header === undefined) throw damaged('is not a tar archive');
      const bytes = paxBytes ?? header.bytes;
      paxBytes = undefined;
      if (header.type === '0') {
        const start = await reader.read(Math.min(bytes, ZSTD_MAGIC_BYTES));
        yield { name: header.name, bytes, start, rest: reader.stream(bytes - start.length) };
      } else {
        if (bytes > PAX_BYTES_MAX) throw damaged('has an unknown kind of entry');
        // Go's writer gives the size of a file of 8 GiB or more in a pax record.
        const size = /^\d+ size=(\d{1,15})$/m.exec((await reader.read(bytes)).toString())?.[1];
        if (header.type === 'x' && size !== undefined) paxBytes = Number(size);
      }
      await reader.read(tarPaddingBytes(bytes));
    }
    throw damaged('has too many files');
  } finally {
    await reader.close();
  }
}

class ByteReader {
  readonly #chunks: AsyncIterator<Buffer>;
  #rest: Buffer = Buffer.alloc(0);

  constructor(source: AsyncIterable<Buffer>) {
    this.#chunks = source[Symbol.asyncIterator]();
  }

  async *stream(bytes: number): AsyncGenerator<Buffer> {
    for (let left = bytes; left > 0;) {
      if (this.#rest.length === 0) {
        const next = await this.#chunks.next();
        if (next.done) throw damaged('is truncated');
        this.#rest = next.value;
      }
      const part = this.#rest.subarray(0, Math.min(left, this.#rest.length));
      this.#rest = this.#rest.subarray(part.length);
      left -= part.length;
      yield part;
    }
  }

  async *rest(): AsyncGenerator<Buffer> {
    yield this.#rest;
    for (let next = await this.#chunks.next(); !next.done; next = await this.#chunks.next())
      yield next.value;
  }

  async read(bytes: number): Promise<Buffer> {
    const parts: Buffer[] = [];
    for await (const part of this.stream(bytes)) parts.push(part);
    return Buffer.concat(parts);
  }

  /** A program that writes the archive fails if its output is closed before the last padding. */
  async drain(): Promise<void> {
    while (!(await this.#chunks.next()).done);
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }
}
