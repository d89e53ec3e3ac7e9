import { fstatSync, ftruncateSync, readSync, writeSync } from 'node:fs';
import { type DataRowChange, ROWS_FORMAT, Rows } from './rows.ts';

/** The changes may outgrow the snapshot by this much. */
const SLACK_BYTES = 64 << 10;

interface Snapshot {
  readonly format: number;
  /** The file with the higher one is the current. */
  readonly generation: number;
  readonly rows: readonly DataRowChange[];
}

/**
 * Keeps a copy of the rows for the process that follows a crash. It has keys, so the files must be in memory.
 *
 * A file has one line of JSON with all rows, and one more for each update. A new snapshot goes to the other file, so one
 * is whole wherever the writer is killed.
 */
export class Journal {
  readonly #files: readonly [number, number];
  #generation: number;
  #bytes = 0;
  #bytesMax = 0;

  /** @param files Two descriptors, whose files are empty or were written by this class. */
  constructor(files: readonly [number, number]) {
    this.#files = files;
    this.#generation = this.#latest()?.snapshot.generation ?? 0;
  }

  /** `undefined` if nothing was written, or if it was written in another format. */
  read(): Rows | undefined {
    const latest = this.#latest();
    if (latest?.snapshot.format !== ROWS_FORMAT) return undefined;
    return new Rows([...latest.snapshot.rows, ...latest.lines.flatMap((line) => JSON.parse(line))]);
  }

  /** @param rows With the changes applied. */
  write(changes: readonly DataRowChange[], rows: Rows): void {
    if (this.#bytes < this.#bytesMax) {
      this.#append(changes);
      return;
    }
    const former = this.#file;
    const generation = this.#generation + 1;
    this.#generation = generation;
    this.#bytes = 0;
    ftruncateSync(this.#file);
    this.#append({ format: ROWS_FORMAT, generation, rows: rows.changesFrom() } satisfies Snapshot);
    this.#bytesMax = 2 * this.#bytes + SLACK_BYTES;
    ftruncateSync(former);
  }

  get #file(): number {
    return this.#files[this.#generation % 2] as number;
  }

  #append(value: unknown): void {
    const line = Buffer.from(`${JSON.stringify(value)}\n`);
    for (let at = 0; at < line.length;)
      at += writeSync(this.#file, line, at, line.length - at, this.#bytes + at);
    this.#bytes += line.length;
  }

  #latest(): { snapshot: Snapshot; lines: string[] } | undefined {
    const contents = this.#files.flatMap((fd) => {
      const bytes = Buffer.alloc(fstatSync(fd).size);
      readSync(fd, bytes, 0, bytes.length, 0);
      // The last line is empty or unfinished.
      const [first, ...lines] = bytes.toString().split('\n').slice(0, -1);
      return first === undefined ? [] : { snapshot: JSON.parse(first) as Snapshot, lines };
    });
    return contents.sort((a, b) => b.snapshot.generation - a.snapshot.generation)[0];
  }
}
