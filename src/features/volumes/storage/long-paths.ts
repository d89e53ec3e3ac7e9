/**
 * Tar packs a path of any length, but unpacks none beyond PATH_MAX. So such a path reaches it through symbolic links to
 * its folders. These links are relative and have no `..`, like those that tar itself creates before the last file.
 */

import { randomUUID } from 'node:crypto';
import { rm, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { decodeTarHeader, TAR_BLOCK_BYTES, tarPaddingBytes } from '../../../base/tar-header.ts';

/** The target of a symbolic link is a `linkpath` too. It has at most 4,095 bytes, and must stay as it is. */
const BYTES_MAX = new Map([
  ['path', 4_000],
  ['GNU.sparse.name', 4_000],
  ['linkpath', 4_095],
]);
const TARGET_BYTES_MAX = 2_048;
const LINKS_MAX = 16_384;
const RECORDS_BYTES_MAX = 1 << 20;

/** A pax record begins with its own length (POSIX.1-2008, pax). */
function formatRecord(key: string, value: string): string {
  const { length } = ` ${key}=${value}\n`;
  return `${length + `${length + `${length}`.length}`.length} ${key}=${value}\n`;
}

/** Strings are Latin-1 here, because a file's name need not be UTF-8. */
export class PathShortener {
  readonly #folder: string;
  /** The name of the link to each target. */
  readonly #links = new Map<string, string>();

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** Passes on a POSIX archive with shorter paths. What follows its end, or a damaged header, passes unchanged. */
  async *filter(source: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    let held: Buffer = Buffer.alloc(0);
    let passBytes = 0;
    let statedBytes: number | undefined;
    for await (const chunk of source) {
      held = held.length === 0 ? chunk : Buffer.concat([held, chunk]);
      while (passBytes + TAR_BLOCK_BYTES <= held.length) {
        const start = passBytes + TAR_BLOCK_BYTES;
        const header = decodeTarHeader(held.subarray(passBytes, start));
        const hasRecords = header?.type === 'x';
        if (header === undefined || (hasRecords && header.bytes > RECORDS_BYTES_MAX)) {
          passBytes = Number.POSITIVE_INFINITY;
          break;
        }
        const bytes = hasRecords ? header.bytes : (statedBytes ?? header.bytes);
        if (hasRecords && start + bytes > held.length) break;
        statedBytes = hasRecords
          ? await this.#edit(held.subarray(start, start + bytes))
          : undefined;
        passBytes = start + bytes + tarPaddingBytes(bytes);
      }
      const ready = held.subarray(0, Math.min(passBytes, held.length));
      held = held.subarray(ready.length);
      passBytes -= ready.length;
      if (ready.length > 0) yield ready;
    }
    if (held.length > 0) yield held;
  }

  async removeLinks(): Promise<void> {
    for (const link of this.#links.values()) await rm(join(this.#folder, link));
  }

  /** Changes the records in place, and fills what that frees with a comment. Returns the file's size if they state it. */
  async #edit(records: Buffer): Promise<number | undefined> {
    const text = records.toString('latin1');
    let size: number | undefined;
    for (let at = 0; at < text.length;) {
      const [start, digits, key = ''] =
        /^(\d{1,7}) ([^=]*)=/.exec(text.slice(at, at + 1_024)) ?? [];
      const length = Number(digits);
      if (start === undefined || length <= start.length || at + length > text.length) break;
      const value = text.slice(at + start.length, at + length - 1);
      if (key === 'size' && /^\d{1,15}$/.test(value)) size = Number(value);
      const isLong = value.length > (BYTES_MAX.get(key) ?? value.length);
      const short = isLong ? await this.#shorten(value) : value;
      if (short !== value) {
        const record = formatRecord(key, short);
        const filler = `${length - record.length} comment=`.padEnd(length - record.length - 1, '-');
        records.write(`${record}${filler}\n`, at, 'latin1');
      }
      at += length;
    }
    return size;
  }

  /** Returns a path that tar must refuse as it is. */
  async #shorten(path: string): Promise<string> {
    if (path.startsWith('/') || path.split('/').includes('..')) return path;
    let short = path;
    while (short.length > 1.5 * TARGET_BYTES_MAX) {
      const end = short.lastIndexOf('/', TARGET_BYTES_MAX);
      if (end < TARGET_BYTES_MAX / 2) return path;
      short = (await this.#link(short.slice(0, end))) + short.slice(end);
    }
    return short;
  }

  async #link(target: string): Promise<string> {
    const known = this.#links.get(target);
    if (known !== undefined) return known;
    if (this.#links.size >= LINKS_MAX)
      throw new Error(
        `the archive has very long paths in more than ${LINKS_MAX} directories: shorten the paths, or extract it with tar`,
      );
    const link = `.shoal-${randomUUID()}`;
    await symlink(Buffer.from(target, 'latin1'), join(this.#folder, link));
    this.#links.set(target, link);
    return link;
  }
}
