/** Holds the contents of regular files, one file for each source inode, so renames and hard links need no copying. */
import {
  type BigIntStats,
  closeSync,
  constants,
  fstatSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readSync,
  rmSync,
  writeSync,
} from 'node:fs';
import { measureSpaceSync } from '../../../../model/io/measure-space.ts';
import { findShortage } from '../core/limits.ts';
import { findData, reflink, writeBack } from './sys.ts';

/** Two chunks fit into a CPU's level 2 cache. */
const CHUNK_BYTES = 128 * 1024;
const BLOCK_BYTES = 4096;
const SPACE_CHECK_BYTES = 256 * 1024;
/** Bounds the copy's dirty pages, which would otherwise make the kernel throttle the tasks' writes. */
const DIRTY_BYTES_MAX = 64 * 1024 * 1024;

export interface Pace {
  /** The writers are waiting, so nothing is written back. */
  readonly isFinal: boolean;
  /** Throws if the time is up. */
  checkDeadline(): void;
}

/** Pads with zeros if the file has become shorter. */
function readFully(fd: number, buffer: Buffer, length: number, position: number): void {
  let done = 0;
  for (let count = 1; count > 0 && done < length; done += count)
    count = readSync(fd, buffer, done, length - done, position + done);
  buffer.fill(0, done, length);
}

export class ContentPool {
  readonly #directory: string;
  readonly #wanted = Buffer.alloc(CHUNK_BYTES);
  readonly #present = Buffer.alloc(CHUNK_BYTES);
  #uncheckedBytes = SPACE_CHECK_BYTES;

  constructor(directory: string) {
    this.#directory = directory;
    mkdirSync(directory);
  }

  pathOf(key: string): string {
    return `${this.#directory}/${key}`;
  }

  remove(key: string): void {
    rmSync(this.pathOf(key), { force: true });
  }

  /** Throws unless the disk has room for that many more bytes. The default stands for one directory entry. */
  requireSpace(bytes = BLOCK_BYTES): void {
    this.#uncheckedBytes += bytes;
    if (this.#uncheckedBytes < SPACE_CHECK_BYTES) return;
    this.#uncheckedBytes = 0;
    const shortage = findShortage(measureSpaceSync(this.#directory), bytes);
    if (shortage !== undefined) throw new Error(shortage);
  }

  /** Makes the pool's file equal to `source`. @returns Whether it is a reflink. */
  update(key: string, source: number, stats: BigIntStats, pace: Pace): boolean {
    this.requireSpace();
    const size = Number(stats.size);
    const copy = openSync(this.pathOf(key), constants.O_RDWR | constants.O_CREAT, 0o600);
    try {
      const oldSize = fstatSync(copy).size;
      if (oldSize > size) ftruncateSync(copy, size);
      if (size === 0) return false;
      if (reflink(source, copy)) return true;
      if (oldSize === 0) this.requireSpace(Math.min(size, Number(stats.blocks) * 512));
      ftruncateSync(copy, size);
      this.#copyChanges(source, copy, size, oldSize, pace);
      return false;
    } finally {
      closeSync(copy);
    }
  }

  #copyChanges(source: number, copy: number, size: number, oldSize: number, pace: Pace): void {
    let dirtyBytes = 0;
    for (let offset = 0; offset < size; offset += CHUNK_BYTES) {
      pace.checkDeadline();
      // Only a hole in both files is skipped, because the source may have punched one since the last pass.
      const next = findData(source, offset);
      if (next > offset) offset = Math.min(next, findData(copy, offset));
      if (offset >= size) return;
      const length = Math.min(CHUNK_BYTES, size - offset);
      readFully(source, this.#wanted, length, offset);
      if (offset < oldSize) readFully(copy, this.#present, length, offset);
      else this.#present.fill(0, 0, length);
      dirtyBytes += this.#writeChangedBlocks(copy, offset, length);
      if (pace.isFinal || dirtyBytes < DIRTY_BYTES_MAX) continue;
      writeBack(copy);
      dirtyBytes = 0;
    }
  }

  /** Blocks of zeros equal the holes of a new file, so a sparse file stays sparse. @returns The bytes written. */
  #writeChangedBlocks(copy: number, offset: number, length: number): number {
    const differs = (from: number, bytes: number) => {
      const to = Math.min(from + bytes, length);
      return this.#wanted.compare(this.#present, from, to, from, to) !== 0;
    };
    if (!differs(0, length)) return 0;
    let written = 0;
    for (let at = 0; at < length; at += BLOCK_BYTES) {
      let end = at;
      while (end < length && differs(end, BLOCK_BYTES)) end = Math.min(end + BLOCK_BYTES, length);
      this.requireSpace(end - at);
      written += end - at;
      while (at < end) at += writeSync(copy, this.#wanted, at, end - at, offset + at);
    }
    return written;
  }
}
