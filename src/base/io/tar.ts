/** Reads and writes tar archives. The library is loaded on first use, because an idle agent and most commands need none. */
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import type { Header } from 'tar-stream';
import { errorMessage } from '../error.ts';

export interface TarFile {
  readonly name: string;
  readonly mode: number;
  readonly content: Uint8Array;
}

/** A file whose content need not fit in memory. */
export interface StreamedFile {
  readonly name: string;
  readonly mode: number;
  readonly bytes: number;
  readonly chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

export interface TarEntry {
  /** Its name and size include what pax records say. */
  readonly header: Header;
  readonly chunks: AsyncIterable<Buffer>;
}

/** The bytes are not a tar archive, or end within an entry. */
export class MalformedTar extends Error {}

/** It is a CommonJS package, so in the bundle it has only a default export. */
const loadLibrary = async () => (await import('tar-stream')).default;

/** Writes regular files that root owns. If reading one fails, the archive fails before any later file. */
export async function* streamTar(
  files: AsyncIterable<StreamedFile> | Iterable<StreamedFile>,
  modifiedAtMs = 0,
): AsyncGenerator<Buffer> {
  const archive = (await loadLibrary()).pack();
  const mtime = new Date(modifiedAtMs);
  const fill = async () => {
    for await (const { name, mode, bytes: size, chunks } of files)
      await pipeline(
        chunks,
        archive.entry({ name, mode, size, mtime }) as unknown as NodeJS.WritableStream,
      );
    archive.finalize();
  };
  fill().catch((error) => archive.destroy(error));
  yield* archive as AsyncIterable<Buffer>;
}

export const inMemory = ({ name, mode, content }: TarFile): StreamedFile => ({
  name,
  mode,
  bytes: content.length,
  chunks: [content],
});

export const packTar = (files: readonly TarFile[], modifiedAtMs = 0): Promise<Buffer> =>
  buffer(streamTar(files.map(inMemory), modifiedAtMs));

/**
 * Yields the entries, and reads the source to its end. The caller reads an entry whole or not at all, before the next.
 *
 * @throws MalformedTar, or the source's own error. So do an entry's chunks.
 */
export async function* readTar(
  source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): AsyncGenerator<TarEntry> {
  const archive = (await loadLibrary()).extract();
  let sourceError: unknown;
  const explain = (error: unknown) => sourceError ?? new MalformedTar(errorMessage(error));
  async function* feed() {
    try {
      yield* source;
    } catch (error) {
      sourceError = error;
      throw error;
    }
  }
  async function* read(entry: AsyncIterable<unknown>) {
    try {
      yield* entry as AsyncIterable<Buffer>;
    } catch (error) {
      throw explain(error);
    }
  }
  // A failure destroys the archive, whose iterator then throws it.
  pipeline(feed, archive as unknown as NodeJS.WritableStream).catch(() => {});
  try {
    for await (const entry of archive) {
      // The library would wait forever for the end of an entry whose size it cannot decode.
      if (!Number.isSafeInteger(entry.header.size)) throw new Error('an entry has an invalid size');
      yield { header: entry.header, chunks: read(entry) };
      entry.resume();
    }
  } catch (error) {
    throw explain(error);
  }
}
