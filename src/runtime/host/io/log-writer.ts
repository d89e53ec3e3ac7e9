import { closeSync, fstatSync, ftruncateSync, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { LogOptions } from '../core/log-options.ts';

/** Longer lines are split, as in Docker. */
const PART_BYTES_MAX = 16_384;
const NEWLINE = 10;

/** Portable counterpart of `native/log-writer.h`. */
export class LogWriter {
  /** Counts the bytes of all files, including deleted ones. */
  written = 0;
  /** Lines are dropped while there is no room for them. */
  isFull = false;
  #folder: string;
  readonly #options: NonNullable<LogOptions>;
  #number = 0;
  #fd: number | undefined;
  #size = 0;

  constructor(folder: string, options: NonNullable<LogOptions>) {
    this.#folder = folder;
    this.#options = options;
    this.#nextFile();
  }

  /** Goes on in a folder that has copies of the files. */
  open(folder: string): void {
    const fd = openSync(join(folder, `log.${this.#number}`), 'a', 0o600);
    if (this.#fd !== undefined) closeSync(this.#fd);
    [this.#folder, this.#fd, this.#size] = [folder, fd, fstatSync(fd).size];
  }

  #nextFile(): void {
    this.#number += 1;
    this.open(this.#folder);
    const oldest = this.#number - this.#options.filesMax;
    if (oldest > 0) rmSync(join(this.#folder, `log.${oldest}`), { force: true });
  }

  line(stream: string, text: Uint8Array, isWhole: boolean): void {
    if (this.isFull) return;
    const now = performance.timeOrigin + performance.now();
    const second = new Date(now).toISOString().slice(0, 19);
    const fraction = `${Math.floor((now % 1000) * 1e6)}`.padStart(9, '0');
    const record = Buffer.concat([
      Buffer.from(`${second}.${fraction}Z ${stream} ${isWhole ? 'F' : 'P'} `),
      text,
      Buffer.from('\n'),
    ]);
    if (this.#size > 0 && this.#size + record.length > this.#options.fileBytesMax) this.#nextFile();
    if (this.#fd === undefined) return;
    try {
      writeSync(this.#fd, record);
      this.#size += record.length;
      this.written += record.length;
    } catch {
      // On a full disk lines are lost, but the task continues.
      ftruncateSync(this.#fd, this.#size);
    }
  }
}

/** Splits an output stream of a task into lines. */
export class LineCutter {
  readonly #write: (text: Uint8Array, isWhole: boolean) => void;
  #held: Buffer = Buffer.alloc(0);

  constructor(write: (text: Uint8Array, isWhole: boolean) => void) {
    this.#write = write;
  }

  push(chunk: Buffer): void {
    const text = this.#held.length > 0 ? Buffer.concat([this.#held, chunk]) : chunk;
    let at = 0;
    for (;;) {
      const end = text.indexOf(NEWLINE, at);
      const size = (end < 0 ? text.length : end) - at;
      if (size >= PART_BYTES_MAX) {
        this.#write(text.subarray(at, at + PART_BYTES_MAX), false);
        at += PART_BYTES_MAX;
      } else if (end >= 0) {
        this.#write(text.subarray(at, end), true);
        at = end + 1;
      } else break;
    }
    this.#held = Buffer.from(text.subarray(at));
  }

  finish(): void {
    if (this.#held.length > 0) this.#write(this.#held, false);
    this.#held = Buffer.alloc(0);
  }
}
