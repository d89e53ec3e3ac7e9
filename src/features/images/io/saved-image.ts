/** This file reads and writes the archives of `docker save` and `docker load`. It needs nothing of Linux. */

import { createHash } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { readFile, rename, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import * as z from 'zod';
import { noteStreamed } from '../../../base/io/stream-garbage.ts';
import {
  inMemory,
  MalformedTar,
  readTar,
  type StreamedFile,
  streamTar,
} from '../../../base/io/tar.ts';
import { parseJson } from '../../../base/json.ts';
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
  let entries = 0;
  try {
    for await (const { header, chunks } of readTar(archive)) {
      if (++entries > ENTRIES_MAX) throw damaged('has too many files');
      if (header.type !== 'file') continue;
      await onFile?.(header.size);
      const [digest, file] = await writeBlob(folder, chunks);
      blobs.set(digest, file);
      digests.set(header.name, digest);
    }
  } catch (error) {
    throw error instanceof MalformedTar ? damaged('is truncated, or is not a tar archive') : error;
  }
  return { blobs, digests };
}

/** Decompresses one layer, as a registry has sent it, into an empty folder. */
export async function unpackLayer(
  ...[compressed, folder, onBytes]: Parameters<typeof unpackFiles>
): Promise<Pick<SavedImage, 'blobs'>> {
  return { blobs: new Map([await writeBlob(folder, compressed, onBytes)]) };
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
export function packImage(
  { configDigest, layers }: Pick<SavedImage, 'configDigest' | 'layers'>,
  tag: string,
  paths: ReadonlyMap<string, string>,
  read: (digest: string) => AsyncIterable<Buffer>,
): AsyncGenerator<Buffer> {
  const nameOf = (digest: string) =>
    `${digestHex(digest)}.${digest === configDigest ? 'json' : 'tar'}`;
  const manifest = [{ Config: nameOf(configDigest), RepoTags: [tag], Layers: layers.map(nameOf) }];
  async function* listFiles(): AsyncGenerator<StreamedFile> {
    for (const [digest, path] of paths)
      yield {
        name: nameOf(digest),
        mode: 0o644,
        bytes: (await stat(path)).size,
        chunks: read(digest),
      };
    const content = Buffer.from(JSON.stringify(manifest));
    yield inMemory({ name: 'manifest.json', mode: 0o644, content });
  }
  return streamTar(listFiles());
}

function isZstd(start: Buffer): boolean {
  const magic = start.length < ZSTD_MAGIC_BYTES ? 0 : start.readUInt32LE();
  return magic === ZSTD_FRAME_MAGIC || (magic & ~0xf) === ZSTD_SKIPPABLE_MAGIC;
}

/** With containerd's store, the engine saves layers as the registry has sent them, which is compressed. */
async function writeBlob(
  folder: string,
  content: AsyncIterable<Buffer>,
  requireRoom?: (bytes: number) => Promise<void>,
): Promise<[string, BlobFile]> {
  const hash = createHash('sha256');
  let bytes = 0;
  await using rest = (async function* () {
    yield* content;
  })();
  const start = await readAtLeast(rest, ZSTD_MAGIC_BYTES);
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

/** Returns fewer bytes only if the chunks end. */
async function readAtLeast(chunks: AsyncIterator<Buffer>, bytes: number): Promise<Buffer> {
  let start = Buffer.alloc(0);
  while (start.length < bytes) {
    const { done, value } = await chunks.next();
    if (done) break;
    start = Buffer.concat([start, value]);
  }
  return start;
}
